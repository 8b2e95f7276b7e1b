/// <reference path="../../templates/typescript/onrush.d.ts" />

// What onrush.toml lists, in upper case.
interface Env {
  SALES: KVNamespace;
  LIVE: Channel;
}

const SEATS = 200;

export default {
  async fetch(request, env) {
    // The waiting room sets this header, and clients cannot.
    const ticket = request.headers.get("x-onrush-ticket");
    if (!ticket) return refuse(403, "Enter through the waiting room.");

    const { pathname } = new URL(request.url);
    if (pathname === "/api/live") return env.LIVE.subscribe("seats", request);
    if (pathname === "/api/seats") return describeSeats(env, ticket);
    const seat = Number(pathname.match(/^\/api\/seats\/(\d+)$/)?.[1]);
    if (request.method === "POST" && seat >= 1 && seat <= SEATS) return buy(env, ticket, seat);
    return refuse(404, "There is nothing at this address.");
  },
} satisfies ExportedHandler<Env>;

async function describeSeats(env: Env, ticket: string): Promise<Response> {
  const { keys } = await env.SALES.list({ prefix: "seat/", values: "text" });
  const numberOf = (key: { name: string }) => Number(key.name.slice("seat/".length));
  const own = keys.find((key) => key.value === ticket);
  const seats = { total: SEATS, sold: keys.map(numberOf), own: own ? numberOf(own) : null };
  return Response.json(seats, { headers: { "cache-control": "no-store" } });
}

/** One seat for each ticket, and one ticket for each seat. After a failure, the same request can be sent again. */
async function buy(env: Env, ticket: string, wanted: number): Promise<Response> {
  const orderKey = `order/${ticket}`;
  const isBought = await env.SALES.atomic([
    { put: orderKey, value: wanted, ifAbsent: true },
    { put: `seat/${wanted}`, value: ticket, ifAbsent: true },
  ]);
  const seat = isBought ? wanted : await env.SALES.get<number>(orderKey, "json");
  if (seat === null) return refuse(409, `Seat ${wanted} has just been sold. Please choose another one.`);

  await env.LIVE.publish("seats", { seat });
  return Response.json({ seat });
}

function refuse(status: number, message: string): Response {
  return Response.json({ message }, { status });
}
