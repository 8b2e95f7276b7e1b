// A function of `calls`, in the shape of a service binding.

import { fetch, Request } from "../../web/fetch.js";
import { URL } from "../../web/url.js";
import { settings } from "../settings.js";
import { retarget } from "../transport.js";
import { unsupportedError } from "./input.js";
import { platformUrl, readError } from "./platform.js";

/** Has the scheme and host of the URL that a Worker has passed to a service binding. */
export const ORIGIN_HEADER = "x-service-origin";

const ORIGIN = /^https?:\/\/[^/?#]+/;

/** @param {string} name */
export function createService(name) {
  return { fetch: callFunction.bind(undefined, name) };
}

/**
 * Returns the function's response, whatever its status, and throws if there is none. The URL's host does not choose
 * the function.
 * @param {string} name
 * @param {RequestInfo | globalThis.URL} input
 * @param {RequestInit} [init]
 */
async function callFunction(name, input, init) {
  // A redirect would be resolved against the state URL, so a callee could point its caller at the caller's own stores.
  if (init?.redirect === "follow" && !(init instanceof Request)) {
    throw unsupportedError('redirect: "follow" between functions', "read the response's location");
  }
  const toTarget = (/** @type {string} */ url) => platformUrl(`functions/${name}${readTarget(url)}`);
  const { request, url, redirect } = retarget(toAbsolute(input), init, toTarget);
  request.headers.delete(ORIGIN_HEADER);
  if (settings.isWorker) request.headers.set(ORIGIN_HEADER, new URL(url).origin);

  const response = await fetch(request, { redirect: redirect === "error" ? "error" : "manual" });
  // Only responses of functions name the node that ran them, so a function's own 404 is not taken for an error.
  if (!response.headers.has("x-onrush-node")) throw await readError(response);
  return response;
}

/**
 * The URL that the caller of a Worker has asked for, if another Worker is its caller. Only Onrush can set
 * `x-onrush-caller`, so the header has no effect if a client sends it.
 * @param {globalThis.Request} request
 */
export function findServiceUrl({ headers, url }) {
  const origin = headers.has("x-onrush-caller") ? headers.get(ORIGIN_HEADER)?.match(ORIGIN)?.[0] : undefined;
  return origin && url.replace(ORIGIN, () => origin);
}

/** @param {RequestInfo | globalThis.URL} input */
export function toAbsolute(input) {
  return typeof input === "string" && input.startsWith("/") ? `http://function${input}` : input;
}

/**
 * The path and query. Other schemes are refused, because their paths can keep a `..` that would leave the function.
 * @param {string} url
 */
export function readTarget(url) {
  const { protocol, pathname, search } = new URL(url);
  if (protocol === "http:" || protocol === "https:") return pathname + search;
  throw new TypeError(`invalid URL ${url}: expected http:, https: or a path such as /send`);
}
