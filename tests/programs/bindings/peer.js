// The target of calls, messages, workflow steps and schedules.

/** @type {ExportedHandler<{ PEER: KVNamespace }>} */
export default {
  async fetch(request, env) {
    const { pathname, search } = new URL(request.url);
    if (pathname === "/missing") return Response.json({ code: "not_found", message: "mine" }, { status: 404 });
    if (pathname === "/redirect") return new Response(null, { status: 302, headers: { location: "/v1/keys/my-data" } });
    if (pathname === "/zip") return new Response("12345");
    if (pathname === "/throw") throw new Error("on purpose");

    const seen = {
      request: `${request.method} ${pathname}${search}`,
      type: request.headers.get("content-type"),
      body: await request.text(),
    };
    if (pathname.startsWith("/record")) await env.PEER.put(pathname, JSON.stringify(seen));
    return Response.json(seen);
  },

  async queue({ queue, messages: [{ id, body, attempts, timestamp }] }, env) {
    const isRecent = Math.abs(Date.now() - timestamp.getTime()) < 600_000;
    await env.PEER.put(id, JSON.stringify({ queue, body, attempts, isRecent }));
  },

  async scheduled(controller, env) {
    if ((await controller.request.text()) === "fail") {
      controller.noRetry();
      throw new Error("on purpose");
    }
    await env.PEER.put("scheduled", JSON.stringify(controller, ["name", "cron", "scheduledTime"]));
  },
};
