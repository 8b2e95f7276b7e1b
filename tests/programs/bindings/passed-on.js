// Responses with the body of a large file or object. Their client has the assertions.

/**
 * @param {string} name
 * @param {Request} request
 * @param {import("./support.js").Env} env
 * @param {ExecutionContext} ctx
 */
export async function passOn(name, request, env, ctx) {
  if (name === "file") return env.ASSETS.fetch("/large.txt", request);
  if (name === "compressed") return env.ASSETS.fetch("/large.txt", { headers: { "accept-encoding": "br, gzip" } });
  if (name === "clone") return (await env.ASSETS.fetch("/large.txt")).clone();

  const read = async () => /** @type {R2ObjectBody} */ (await env.MY_DATA_BUCKET.get("passed"));
  const object = await read();
  const withLength = (/** @type {number} */ length) => ({ headers: { "content-length": `${length}` } });
  switch (name) {
    case "declared":
      return new Response(object.body, withLength(object.size));
    case "too-long":
      return new Response(object.body, withLength(object.size + 1));
    case "piped":
      return new Response(object.body.pipeThrough(new TransformStream()));
    case "last":
      // More than the snapshot engine leaves unopened.
      await Promise.all(Array.from({ length: 20 }, read));
      return new Response((await read()).body);
    case "later": {
      const turn = new Promise((resolve) => setTimeout(resolve));
      ctx.waitUntil(turn.then(() => object.text()).then((text) => env.MY_DATA.put("read-later", `${text.length}`)));
      return new Response("accepted");
    }
    case "forged":
      return new Response(null, { headers: { "x-onrush-held": "1" } });
    default:
      return new Response(object.body);
  }
}
