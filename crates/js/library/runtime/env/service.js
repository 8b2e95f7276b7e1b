// A function of `calls`, in the shape of a service binding.

import { fetch } from "../../web/fetch.js";
import { createRequestState, FROM_STATE, optionsOf, Request } from "../../web/fetch/request.js";
import { URL } from "../../web/url.js";
import { unsupportedError } from "./input.js";
import { platformUrl, readError } from "./platform.js";

/** @param {string} name */
export function createService(name) {
  return { fetch: callFunction.bind(undefined, name) };
}

/**
 * Returns the function's response, whatever its status, and throws if there is none. Of the URL, only the path and the
 * query count.
 * @param {string} name
 * @param {RequestInfo | globalThis.URL} input
 * @param {RequestInit} [init]
 */
async function callFunction(name, input, init) {
  // A redirect would be resolved against the state URL, so a callee could point its caller at the caller's own stores.
  if (init?.redirect === "follow" && !(init instanceof Request)) {
    throw unsupportedError('redirect: "follow" between functions', "read the response's location");
  }
  // Not `new Request(url, request)`, which would turn each body into a stream without a length.
  const state = createRequestState(toAbsolute(input), init);
  const request = new Request(FROM_STATE, { ...state, url: platformUrl(`functions/${name}${readTarget(state.url)}`) });

  const response = await fetch(request, { redirect: optionsOf(state).redirect === "error" ? "error" : "manual" });
  // Only responses of functions name the node that ran them, so a function's own 404 is not taken for an error.
  if (!response.headers.has("x-onrush-node")) throw await readError(response);
  return response;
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
