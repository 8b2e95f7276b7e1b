// The server behind a Worker. On Cloudflare, it gets what the Worker fetches from its own host.

import { ORIGIN } from "../web/url/parts.js";
import { parseOrThrow } from "../web/url/url.js";
import { settings } from "./settings.js";

/** Such as `http://10.0.0.5:3000`. Empty without the variable `WORKER_ORIGIN`. */
export let originServer = "";

/** The scheme and host of the call's request, with a final slash. */
let ownOrigin = "";

export function readOriginServer() {
  const text = settings.variables.WORKER_ORIGIN;
  if (!text) return;
  if (!/^https?:\/\/[^/?#@]+\/?$/i.test(text)) {
    throw new TypeError("invalid WORKER_ORIGIN: expected a URL without a path, such as http://10.0.0.5:3000");
  }
  originServer = parseOrThrow(text, undefined)[ORIGIN];
}

/** @param {string} url Of the call's request. */
export function setOwnOrigin(url) {
  ownOrigin = `${parseOrThrow(url, undefined)[ORIGIN]}/`;
}

/**
 * The URL to which `fetch` sends a request.
 * @param {string} url
 */
export function routeToOrigin(url) {
  return ownOrigin !== "" && url.startsWith(ownOrigin) ? `${originServer}/${url.slice(ownOrigin.length)}` : url;
}
