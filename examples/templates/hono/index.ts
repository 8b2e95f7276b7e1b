import { Hono } from "hono";

// What onrush.toml lists, in upper case.
export interface Env {
  VISITS: KVNamespace;
}

const app = new Hono<{ Bindings: Env }>();

app.get("/", (c) => c.text("Hello from {{name}}!\n"));

app.get("/hello/:name", (c) => c.json({ message: `Hello, ${c.req.param("name")}!` }));

// Each call starts with fresh module variables, so a counter needs a store.
app.get("/visits", async (c) => c.json({ visits: await c.env.VISITS.increment("total") }));

export default app;
