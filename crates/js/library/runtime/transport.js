// What the bindings need beyond the Web APIs. The engine `v8` has `v8/transport.js` instead, with the same exports.

import { concatenate } from "../web/blob/bytes.js";
import { Body, toReader } from "../web/fetch/body.js";
import { decodeContent } from "../web/fetch/content-coding.js";
import { getHeader, setDefaultHeader } from "../web/fetch/header-list.js";
import { bodyOf, usableBodyOf } from "../web/fetch/message.js";
import { createRequestState, FROM_STATE, findState, headerListOf, optionsOf, Request } from "../web/fetch/request.js";
import { toRequestUrl } from "../web/fetch/request-init.js";
import { createResponse, isNullBodyStatus, isResponse, stateOf } from "../web/fetch/response.js";
import { STATUS_TEXTS } from "../web/fetch/status-text.js";
import { transmit } from "../web/fetch/transport.js";

/** @typedef {import("../host-api").Bytes} Bytes */
/** @typedef {import("../host-api").HeaderList} HeaderList */

/**
 * Unlike `fetch`, it follows no redirect, and does not decode a body with a `content-encoding`.
 * @param {string} method
 * @param {string} url
 * @param {[string, string][]} headers
 * @param {BodyInit | null | undefined} body
 * @returns {Promise<Response>}
 */
export async function sendRequest(method, url, headers, body) {
  const state = createRequestState(url, { method, headers, body });
  const outgoing = { method, url, list: headerListOf(state), source: bodyOf(state)?.take() ?? null, signal: undefined };
  const { status, list, reader } = await transmit(outgoing);

  const hasBody = method !== "HEAD" && !isNullBodyStatus(status);
  if (!hasBody) reader.cancel();
  // Responses inside a node have no `content-length`, but objects are read as a range.
  const [first, last] = getHeader(list, "content-range")?.match(/\d+/g) ?? [];
  if (status === 206) reader.contentLength = String(Number(last) + 1 - Number(first));
  return /** @type {never} */ (createResponse({ status, list, body: hasBody ? new Body(reader) : null }));
}

/**
 * The program reads the file decoded. If it only passes the body on, its client gets the compressed file.
 * @param {string} url
 * @param {unknown} request Has the method, headers and signal.
 */
export async function requestFile(url, request) {
  const state = createRequestState(request, undefined);
  const { method, followedSignal: signal } = state;
  const requestList = headerListOf(state);
  setDefaultHeader(requestList, "accept-encoding", "identity");

  signal?.throwIfAborted();
  const { status, list, reader } = await transmit({ method, url, list: requestList, source: null, signal });
  if (method === "HEAD" || isNullBodyStatus(status)) {
    reader.cancel();
    return createResponse({ status, list, body: null });
  }

  const coding = getHeader(list, "content-encoding");
  const decoded = decodeContent(reader, list);
  if (coding !== null && decoded !== reader) decoded.encoded = { coding, reader };
  return createResponse({ status, list, body: new Body(decoded) });
}

/**
 * The arguments of `fetch` as a request for another URL. A body keeps its length.
 * @param {unknown} input
 * @param {unknown} init
 * @param {(url: string) => string} convertUrl
 */
export function retarget(input, init, convertUrl) {
  const state = createRequestState(input, init);
  const request = new Request(FROM_STATE, { ...state, url: convertUrl(state.url) });
  return { request, url: state.url, redirect: optionsOf(state).redirect };
}

/**
 * Leaves its body unused.
 * @param {unknown} request A `Request` or a URL.
 * @returns {{ method: string, url: string, list: HeaderList }}
 */
export function describeRequest(request) {
  const state = findState(request);
  if (!state) return { method: "GET", url: toRequestUrl(request), list: [] };
  return { method: state.method, url: state.url, list: headerListOf(state) };
}

/**
 * Undefined for any other value. `read` uses up the body, and gives undefined if that is larger than its argument.
 * @param {unknown} response
 * @returns {{ status: number, list: HeaderList, read(maxBytes: number): Promise<Bytes | undefined> } | undefined}
 */
export function describeResponse(response) {
  if (!isResponse(response)) return undefined;
  const state = stateOf(response);
  const read = async (/** @type {number} */ maxBytes) => {
    const reader = toReader(usableBodyOf(state)?.take() ?? "");
    const chunks = [];
    let size = 0;
    for (let chunk = await reader.read(); chunk !== null; chunk = await reader.read()) {
      chunks.push(chunk);
      size += chunk.length;
      if (size > maxBytes) return void reader.cancel();
    }
    return concatenate(chunks);
  };
  return { status: state.status, list: state.list, read };
}

/**
 * @param {number} status
 * @param {HeaderList} list
 * @param {Bytes} content
 */
export function createStoredResponse(status, list, content) {
  const body = isNullBodyStatus(status) ? null : new Body(content);
  return createResponse({ status, statusText: STATUS_TEXTS[status], list, body, isImmutable: true });
}

/** @param {Bytes | string} content */
export function toStream(content) {
  return new Body(content).stream;
}
