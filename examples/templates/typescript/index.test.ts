// The environment `test` deploys this file in place of index.ts, with the same `env` but its own data.
import app, { type Env } from "./index.ts";

function expect(actual: unknown, expected: unknown): void {
  const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (got !== wanted) throw new Error(`expected ${wanted}, got ${got}`);
}

export default {
  async fetch(request, env) {
    const get = async (path: string) => app.fetch(new Request(new URL(path, request.url)), env);

    expect((await get("/")).status, 200);

    await env.VISITS.put("total", "41");
    expect(await (await get("/visits")).json(), { visits: 42 });
    expect(await env.VISITS.get("total"), "42");

    return new Response("ok\n");
  },
} satisfies ExportedHandler<Env>;
