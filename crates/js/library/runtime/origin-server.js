// The server behind a Worker. On Cloudflare, it gets what the Worker fetches from its own host.

import { URL } from "../web/url.js";
import { settings } from "./settings.js";

/** Such as `http://10.0.0.5:3000`. Empty without the variable `WORKER_ORIGIN`. */
export let originServer = "";

/** Of the call's request, in an instance that has one call at a time. */
let ownUrl = "";

export function readOriginServer() {
  const text = settings.variables.WORKER_ORIGIN;
  if (!text) return;
  if (!/^https?:\/\/[^/?#@]+\/?$/i.test(text)) {
    throw new TypeError("invalid WORKER_ORIGIN: expected a URL without a path, such as http://10.0.0.5:3000");
  }
  originServer = new URL(text).origin;
}

/** @param {string} url */
export function setOwnUrl(url) {
  ownUrl = url;
}

/**
 * The URL to which `fetch` sends a request.
 * @param {string} url
 * @param {string} callUrl
 */
export function routeToOrigin(url, callUrl = ownUrl) {
  if (originServer === "" || callUrl === "") return url;
  const ownOrigin = `${new URL(callUrl).origin}/`;
  return url.startsWith(ownOrigin) ? `${originServer}/${url.slice(ownOrigin.length)}` : url;
}
