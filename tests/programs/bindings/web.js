// Runs the tests of one binding in each call.

import { assetTests } from "./assets.js";
import { callTests } from "./calls.js";
import { keyTests } from "./keys.js";
import { objectTests } from "./objects.js";
import { passOn } from "./passed-on.js";
import { suite, until } from "./support.js";

const SUITES = { "/keys": keyTests, "/objects": objectTests, "/calls": callTests, "/files": assetTests };

/** @type {ExportedHandler<import("./support.js").Env>} */
export default {
  async fetch(request, env, ctx) {
    const { pathname } = new URL(request.url);
    if (pathname === "/variables") return new Response(`${env.GREETING} ${env.API_KEY} ${process.env.API_KEY}`);
    if (pathname === "/sign") return new Response((await env.MY_DATA_BUCKET.createSignedUrl("shared.txt")).url);
    if (pathname === "/page") return env.ASSETS.fetch("/about", request);
    if (pathname.startsWith("/pass/")) return passOn(pathname.slice("/pass/".length), request, env, ctx);
    if (pathname === "/later") {
      // The test sets `gate` once it has the response.
      ctx.waitUntil(until(() => env.MY_DATA.get("gate")).then((value) => env.MY_DATA.put("later", value)));
      return new Response("accepted");
    }
    return suite(SUITES[pathname](env)).fetch();
  },
};
