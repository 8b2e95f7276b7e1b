// What onrush.toml lists, in upper case.
export interface Env {
  VISITS: KVNamespace;
}

export default {
  async fetch(request, env) {
    const { pathname } = new URL(request.url);
    if (pathname === "/visits") {
      // Each call starts with fresh module variables, so a counter needs a store.
      return Response.json({ visits: await env.VISITS.increment("total") });
    }
    return new Response(`Hello from {{name}} at ${pathname}!\n`);
  },
} satisfies ExportedHandler<Env>;
