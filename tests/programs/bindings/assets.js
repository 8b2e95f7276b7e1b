// The function's own files.

import { equal, fails } from "./support.js";

/** @param {import("./support.js").Env} env */
export const assetTests = ({ ASSETS: assets }) => ({
  async "a file is readable whatever the client accepts"() {
    const headers = { "accept-encoding": "br, gzip" };
    const response = await assets.fetch(new Request("https://any.example/about?a=b", { headers }));
    equal([response.status, response.headers.get("content-encoding")], [200, null]);
    equal(await response.text(), await (await assets.fetch("/about")).text());
  },

  async "the method and the headers of the request count"() {
    const head = await assets.fetch(new URL("https://any.example/about"), { method: "HEAD" });
    equal([head.status, head.body], [200, null]);
    equal((await assets.fetch("/about", { headers: { "if-none-match": `${head.headers.get("etag")}` } })).status, 304);

    const post = new Request("https://any.example/about", { method: "POST", body: "kept" });
    equal([(await assets.fetch(post)).status, await post.text()], [405, "kept"]);
  },

  async "a large file is readable, until its request is aborted"() {
    const headers = { "accept-encoding": "gzip" };
    const plain = await (await assets.fetch("/large.txt")).text();
    const decoded = await (await assets.fetch("/large.txt", { headers })).text();
    equal([plain.length > 100_000, plain === decoded], [true, true]);

    const controller = new AbortController();
    const response = await assets.fetch("/large.txt", { signal: controller.signal });
    controller.abort(new Error("enough"));
    await fails(() => response.text(), "enough");
    await fails(() => assets.fetch("/about", { signal: controller.signal }), "enough");
  },

  async "neither a path nor a redirect leaves the files"() {
    equal((await assets.fetch("/../keys/my-data")).status, 404);
    equal((await assets.fetch("/about/")).headers.get("location"), "/about");
    await fails(() => assets.fetch("/about/", { redirect: "follow" }), "does not support");
  },
});
