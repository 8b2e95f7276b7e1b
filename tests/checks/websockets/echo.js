// Returns each message of a WebSocket to its sender.
export default {
  async fetch(request, env) {
    const event = await env.LIVE.receive(request);
    if (!event) return env.LIVE.subscribe(null, request, { messages: true });
    return event.type === "message" ? env.LIVE.reply(event.data) : env.LIVE.reply();
  },
};
