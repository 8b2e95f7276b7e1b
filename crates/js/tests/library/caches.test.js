import { equal, fails, suite } from "./harness.js";

const ADDRESS = "https://shop.example/items?page=1";

/**
 * @param {Cache} cache
 * @param {RequestInfo | URL} request
 */
async function textOf(cache, request) {
  return (await cache.match(request))?.text();
}

export default suite({
  async "a response is stored with its status, headers and body"() {
    const cache = await caches.open("whole");
    const headers = { "cache-control": "max-age=600", etag: '"1"', "x-request-id": "é" };
    const bytes = new Uint8Array(300_000).map((_, index) => index);
    const response = new Response(new Blob([bytes]).stream(), { status: 504, headers });
    equal(await cache.put(new Request(`${ADDRESS}#top`), response), undefined);
    equal(response.bodyUsed, true);

    const found = await cache.match(new URL(ADDRESS));
    equal([found?.status, found?.headers.get("x-request-id")], [504, "é"]);
    equal(found?.headers.has("x-onrush-status"), false);
    equal((await found?.bytes())?.toBase64() === bytes.toBase64(), true);
    await cache.put(ADDRESS, new Response(null, { status: 204 }));
    equal((await cache.match(ADDRESS))?.body, null);
  },

  async "each cache and each URL has its own entry"() {
    const named = await caches.open("default");
    await caches.default.put(ADDRESS, new Response("first"));
    await caches.default.put(ADDRESS, new Response("second"));
    equal(await textOf(caches.default, ADDRESS), "second");
    equal([await textOf(named, ADDRESS), await textOf(caches.default, `${ADDRESS}0`)], [undefined, undefined]);

    equal([await named.delete(ADDRESS), await caches.default.delete(ADDRESS)], [false, true]);
    equal(await textOf(caches.default, ADDRESS), undefined);
  },

  async "the request's method, conditions and varying headers count"() {
    const cache = await caches.open("requests");
    const request = (/** @type {Record<string, string>} */ headers) => new Request(ADDRESS, { headers });
    const german = { "accept-language": "de" };
    await cache.put(request(german), new Response("hallo", { headers: { vary: "Accept-Language", etag: '"1"' } }));
    equal([await textOf(cache, request(german)), await textOf(cache, ADDRESS)], ["hallo", undefined]);
    equal((await cache.match(request({ ...german, "if-none-match": '"1"' })))?.status, 304);

    const post = new Request(ADDRESS, { method: "POST", body: "a", headers: { ...german, "content-length": "1" } });
    equal([await cache.match(post), await cache.delete(post)], [undefined, false]);
    equal([(await cache.match(post, { ignoreMethod: true }))?.status, post.bodyUsed], [200, false]);
  },

  async "personal and large responses are not stored"() {
    const cache = await caches.open("skipped");
    for (const response of [
      new Response("a", { headers: { "cache-control": "private" } }),
      new Response(new Uint8Array(1 << 20), { headers: { "set-cookie": "id=1" } }),
      new Response(new Uint8Array((8 << 20) + 1)),
    ]) {
      await cache.put(ADDRESS, new Response("earlier"));
      await cache.put(ADDRESS, response);
      equal(await cache.match(ADDRESS), undefined);
    }
  },

  async "what a cache cannot do is refused"() {
    const cache = caches.default;
    await fails(() => cache.put(new Request(ADDRESS, { method: "POST" }), new Response()), "expected GET");
    await fails(() => cache.put(ADDRESS, new Response("a", { status: 206 })), "status 206");
    await fails(() => cache.put(ADDRESS, new Response("a", { headers: { vary: "*" } })), "vary: *");
    await fails(() => cache.match(ADDRESS, { ignoreSearch: true }), "ignoreSearch");
    await fails(() => cache.match("/relative"), "TypeError");
    await fails(() => new Cache(), "Illegal constructor");
  },
});
