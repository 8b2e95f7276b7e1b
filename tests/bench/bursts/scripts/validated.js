import { Hono } from "hono";
import { z } from "zod";

const Order = z.object({
  customer: z.object({ name: z.string().min(1), email: z.email() }),
  items: z.array(z.object({ id: z.uuid(), title: z.string().max(80), count: z.int().positive(), price: z.number() })),
  note: z.string().optional(),
});

const app = new Hono();
app.post("/", async (context) => context.json(Order.parse(await context.req.json())));

export default app;
