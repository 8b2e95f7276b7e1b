export default {
  /**
   * @param {Request} _request
   * @param {{ DATA: KVNamespace }} env
   */
  async fetch(_request, env) {
    const value = await env.DATA.get("greeting");
    if (value === null) await env.DATA.put("greeting", "hello");
    return new Response(value);
  },
};
