// The little that the engine needs from inside Deno's `Request` and `Response`. Their public members can tell this only
// at a cost for every call. The tests of both engines fail if a release of Deno changes it.

import { ReadableStream } from "./web.js";

/** @type {Record<string, symbol | undefined>} */
const keys = {};

/** @type {(object: object, name: "request" | "response") => any} */
function findInner(object, name) {
  keys[name] ??= Object.getOwnPropertySymbols(object).find((symbol) => symbol.description === name);
  const key = keys[name];
  return key && Reflect.get(object, key);
}

/**
 * Whether the body is neither missing nor in memory.
 * @param {Response} response
 */
export function isStreamed(response) {
  const body = findInner(response, "response")?.body;
  return body?.streamOrStatic instanceof ReadableStream && body.source === null;
}

/**
 * Replaces the body of the call's request, unless it has arrived with the head.
 * @param {Request} request
 * @param {(source: globalThis.ReadableStream) => unknown} replace
 */
export function replaceBodyStream(request, replace) {
  const body = findInner(request, "request")?.body;
  if (body?.streamOrStatic instanceof ReadableStream) body.streamOrStatic = replace(body.streamOrStatic);
}

/**
 * Keeps the call's request usable after its response. Deno would throw "Request closed".
 * @param {Request} request
 */
export function keepRequestOpen(request) {
  const inner = findInner(request, "request");
  if (!inner) return;
  const { body, headerList } = inner;
  const header = (/** @type {string} */ wanted) => {
    const isWanted = (/** @type {string[]} */ [name]) => name.toLowerCase() === wanted.toLowerCase();
    const values = headerList.filter(isWanted).map((/** @type {string[]} */ [, value]) => value);
    return values.length > 0 ? values.join(", ") : null;
  };
  for (const [name, value] of Object.entries({ body, headerList, header })) {
    Object.defineProperty(inner, name, { value });
  }
}
