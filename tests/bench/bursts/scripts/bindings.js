/** @typedef {{ ASSETS: Fetcher, DATA: KVNamespace, DATA_BUCKET: R2Bucket }} Env */

/** @type {Record<string, (env: Env, name: string, request: Request) => Promise<Response>>} */
const HANDLERS = {
  files: (env, _, request) => env.ASSETS.fetch(request),
  key: async (env, name) => new Response(await env.DATA.get(name)),
  list: async (env, name) => Response.json(await env.DATA.list({ prefix: name })),
  object: async (env, name) => new Response((await env.DATA_BUCKET.get(name))?.body),
  text: async (env, name) => new Response(await (await env.DATA_BUCKET.get(name))?.text()),
};

export default {
  /**
   * @param {Request} request
   * @param {Env} env
   */
  fetch(request, env) {
    const [kind, name] = request.url.split("/").slice(-2);
    return HANDLERS[kind](env, name, request);
  },
};
