// The function of the tests of pictures: it stores photos, serves them in several ways, and uses `env.IMAGES`.

export default {
  /**
   * @param {Request} request
   * @param {any} env
   * @param {any} ctx
   */
  async fetch(request, env, ctx) {
    try {
      return await route(request, env, ctx);
    } catch (error) {
      const { code, status = 500, message } = /** @type {any} */ (error);
      return Response.json({ code, message }, { status });
    }
  },
};

/**
 * @param {Request} request
 * @param {any} env
 * @param {any} ctx
 */
async function route(request, env, ctx) {
  const { pathname, searchParams } = new URL(request.url);
  const [, kind, id] = pathname.split("/");
  const option = (/** @type {string} */ name) => JSON.parse(searchParams.get(name) ?? "null");
  switch (`${request.method} ${kind}`) {
    case "PUT photos":
      await env.PHOTOS_BUCKET.put(id, request.body);
      return new Response();
    case "DELETE photos":
      await env.PHOTOS_BUCKET.delete(id);
      return Response.json(await ctx.cache.purge({ tags: [`photo-${id}`] }));
    case "POST embed": {
      const { input, svg } = env.IMAGES;
      const document = svg`<svg xmlns="http://www.w3.org/2000/svg" width="240" height="240">
        <image href="${request.body}" width="240" height="240"/></svg>`;
      return (await input(document).output()).response();
    }
    case "POST poster": {
      const { input, svg, qr } = env.IMAGES;
      const document = svg`<svg xmlns="http://www.w3.org/2000/svg" width="300" height="400">
        <image href="${input(request.body).transform({ width: 200, height: 200, fit: "cover" })}" x="50" y="20"/>
        <text x="50" y="260">${crypto.randomUUID()}</text>
        <image href="${qr(request.url)}" x="180" y="280" width="100" height="100"/></svg>`;
      return (await input(document).output()).response({ headers: { "cache-control": "private" } });
    }
    case "GET photos":
      return photo(env, id, { "cache-control": "public, max-age=3600", "cache-tag": `photo-${id}` });
    case "GET secret":
      return photo(env, id, { "cache-control": "private" });
    case "GET avatar":
      // All users' rows are from one import.
      return photo(env, request.headers.get("cookie") ?? "none", {
        "cache-control": "private",
        vary: "cookie",
        etag: '"2027-01-06T05:50:00.000Z"',
      });
    case "GET hasty":
      return request.headers.has("if-none-match") ? new Response(null, { status: 304 }) : photo(env, id, {});
    case "GET moved":
      return new Response(null, {
        status: 302,
        headers: { location: searchParams.get("to") ?? pathname, "cache-control": "public, max-age=600" },
      });
    case "GET card":
      return card(env, id, searchParams.get("title"));
    case "POST info":
      return Response.json(await env.IMAGES.info(await sniff(request)));
    case "POST transform": {
      let picture = env.IMAGES.input(request.body);
      for (const transform of option("transforms") ?? []) picture = picture.transform(transform);
      return (await picture.output(option("output"))).response();
    }
    default:
      return new Response("no such page", { status: 404 });
  }
}

/**
 * @param {any} env
 * @param {string} id
 * @param {Record<string, string>} headers
 */
async function photo(env, id, headers) {
  const object = await env.PHOTOS_BUCKET.get(id);
  if (!object) return new Response("no such photo", { status: 404 });
  return new Response(object.body, { headers: { etag: object.httpEtag, ...headers } });
}

/**
 * @param {any} env
 * @param {string} id
 * @param {string | null} title
 */
async function card(env, id, title) {
  const object = await env.PHOTOS_BUCKET.get(id);
  if (!object) return new Response("no such photo", { status: 404 });
  const { input, svg } = env.IMAGES;
  const background = input(object.body).transform({ width: 1200, height: 630, fit: "cover" });
  const document = svg`<svg xmlns="http://www.w3.org/2000/svg" width="1200" height="630">
    <image href="${background}" width="1200" height="630"/>
    ${[title].map((line) => svg`<text x="60" y="560" font-size="64" fill="white">${line}</text>`)}</svg>`;
  return (await input(document).output({ format: "image/jpeg" })).response();
}

/**
 * Looks at the first bytes of a body with the method that OpenNext uses for that, and returns all of it.
 * @param {Request} request
 */
async function sniff(request) {
  const [start, whole] = /** @type {ReadableStream} */ (request.body).tee();
  const reader = /** @type {any} */ (start.getReader({ mode: "byob" }));
  const { value } = await reader.readAtLeast(32, new Uint8Array(32));
  if (value.length !== 32) throw new Error(`readAtLeast returned ${value.length} bytes`);
  return whole;
}
