// What the bindings need beyond the Web APIs. The engine `v8` has `v8/transport.js` instead, with the same exports.

import { concatenate } from "../web/blob/bytes.js";
import { Body, toReader } from "../web/fetch/body.js";
import { decodeContent } from "../web/fetch/content-coding.js";
import { getHeader } from "../web/fetch/header-list.js";
import { bodyOf, usableBodyOf } from "../web/fetch/message.js";
import { createRequestState, FROM_STATE, findState, headerListOf, optionsOf, Request } from "../web/fetch/request.js";
import { toRequestUrl } from "../web/fetch/request-init.js";
import { requestLimit } from "../web/fetch/request-limit.js";
import { createResponse, isNullBodyStatus, isResponse, stateOf } from "../web/fetch/response.js";
import { STATUS_TEXTS } from "../web/fetch/status-text.js";
import { transmit } from "../web/fetch/transport.js";
import { HeldBody, MAX_WHOLE_BYTES } from "./env/download.js";

export { offerCodings } from "../web/fetch/content-coding.js";

/** @typedef {import("./env/download.js").Download} Download */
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
  return /** @type {never} */ (createResponse({ status, list, body: hasBody ? new Body(reader) : null }));
}

/**
 * The same for a request without a body.
 * @param {string} method
 * @param {string} url
 * @param {HeaderList} list
 * @param {boolean} isLate Whether it opens a body that `mayLeaveUnopened` has accepted.
 */
export async function openRequest(method, url, list, isLate) {
  const response = await transmit({ method, url, list, source: null, signal: undefined, usesSpare: isLate });
  return { status: response.status, list: response.list, source: response.reader };
}

/**
 * If not, the body is opened before the script gets it.
 * @type {(body: HeldBody) => boolean}
 */
export const mayLeaveUnopened = () => requestLimit().reserveSpare();

/**
 * Of the headers, only the type is certain to be kept.
 * @param {Download} download
 * @param {boolean} isReadWhole
 * @returns {Response}
 */
export function toResponse({ status, list, source }, isReadWhole) {
  if (isReadWhole && source instanceof HeldBody) source.maxWholeBytes = MAX_WHOLE_BYTES;
  return /** @type {never} */ (createResponse({ status, list, body: new Body(source) }));
}

/**
 * The program reads the file decoded. If it only passes the body on, a client that can decode it gets it compressed.
 * @param {Download} file
 * @param {boolean} hasBody
 * @returns {unknown}
 */
export function toFileResponse({ status, list, source }, hasBody) {
  const coding = getHeader(list, "content-encoding");
  if (!hasBody || coding === null) return createResponse({ status, list, body: hasBody ? new Body(source) : null });

  const reader = toReader(source);
  const decoded = decodeContent(reader, list);
  if (decoded !== reader) decoded.encoded = { coding, source };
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
