// `fetch`, and the exports of `runtime/transport.js`. All requests go to the node as to a proxy, which applies `egress`
// and its limits as on the other engine. Its side of the headers is `script/headers.rs` in `onrush-process`.

import { HeldBody } from "../runtime/env/download.js";
import { toPairs } from "../runtime/env/small-request.js";
import { originServer, routeToOrigin } from "../runtime/origin-server.js";
import { STATE_URL } from "../runtime/settings.js";
import { asBytes, concatenate } from "../web/blob/bytes.js";
import { deleteHeader, findHeader, getHeader, setHeader } from "../web/fetch/header-list.js";
import { noteOwnStream, readStream, streamDecoded, streamSource } from "./bodies.js";
import { currentCall } from "./call.js";
import { decodeStream, FORMATS } from "./content-coding.js";
import { Deno, nodePort } from "./deno.js";
import { MAX_IDLE_CONNECTIONS, sendToNode } from "./node-client.js";
import { DECLARED_LENGTH, ReadableStream, Request, Response } from "./web.js";

/** @typedef {import("../host-api").Bytes} Bytes */
/** @typedef {import("../host-api").HeaderList} HeaderList */

export const CALL_HEADER = "x-onrush-call";
const FOR_NODE_HEADER = "x-onrush-for-node";
const LENGTH_HEADER = "x-onrush-content-length";
const CODING_HEADER = "x-onrush-content-encoding";
const ERROR_HEADER = "x-onrush-fetch-error";

/** Deno adds these headers, unless they have this value, which the node removes. */
const DEFAULT_HEADERS = ["accept", "accept-encoding", "accept-language", "user-agent"];
const ABSENT = "x-onrush-absent";

const STATE_ORIGIN = "http://state.onrush.internal/";
/** Where Neon's driver sends the statements for the `connectionString` of a database. */
const SQL_URL = /^https?:\/\/api\.sql\.onrush\.internal\/sql$/;

/** A larger object is read in chunks even if the script wants all of it. */
const MAX_WHOLE_BYTES = 16 << 20;

const NULL_BODY_STATUSES = [204, 205, 304];

const denoFetch = globalThis.fetch;

/**
 * Created for the first request, because that takes some milliseconds.
 * @type {unknown}
 */
let client;

/**
 * @param {RequestInfo | URL} input
 * @param {RequestInit} [init]
 */
export async function fetch(input, init = undefined) {
  let request = new Request(input, init);
  if (!/^https?:/.test(request.url)) return await denoFetch(request);
  if (init?.integrity) throw new TypeError("fetch does not support integrity; check the body with crypto.subtle");
  const url = SQL_URL.test(request.url) ? `${STATE_URL}/sql` : routeToOrigin(request.url, ownUrl());
  if (url !== request.url) request = new Request(url, request);

  const { headers } = request;
  if (!headers.has("accept")) headers.set("accept", "*/*");
  if (!headers.has("user-agent")) headers.set("user-agent", "Onrush");
  if (/^(?:no-cache|no-store|reload)$/.test(init?.cache ?? "") && !headers.has("cache-control")) {
    headers.set("cache-control", init?.cache === "no-store" ? "no-cache, no-store" : "no-cache");
  }
  headers.set("accept-encoding", chooseCodings(headers.get("accept-encoding"), headers.has("range")));
  declareLength(headers, init?.body);
  return await own(transmit(request, request.redirect).then(decode));
}

function ownUrl() {
  return originServer === "" ? "" : (currentCall()?.url ?? "");
}

/**
 * Offers only codings that can be decoded, also if the headers come from a browser's request.
 * @param {string | null} accepted
 * @param {boolean} hasRange A range of compressed bytes cannot be decoded.
 */
function chooseCodings(accepted, hasRange) {
  const wanted = hasRange ? "" : (accepted ?? "gzip, deflate");
  const offered = wanted.split(/\s*,\s*/).filter((item) => FORMATS.has(item.split(";")[0].trim().toLowerCase()));
  return offered.join(", ") || "identity";
}

/** @param {HeaderList} list */
export function offerCodings(list) {
  const hasRange = getHeader(list, "range") !== null;
  setHeader(list, "accept-encoding", chooseCodings(getHeader(list, "accept-encoding"), hasRange));
}

/**
 * Deno would send a stream in chunks, which some servers refuse.
 * @param {globalThis.Headers} headers
 * @param {unknown} body
 */
function declareLength(headers, body) {
  const length = headers.get("content-length") ?? (body instanceof ReadableStream && Reflect.get(body, DECLARED_LENGTH));
  if (length) headers.set(LENGTH_HEADER, length);
}

/**
 * The response still has its `content-encoding` under another name.
 * @param {globalThis.Request} request
 * @param {RequestRedirect} redirect
 */
async function transmit(request, redirect) {
  const { headers, url } = request;
  for (const name of DEFAULT_HEADERS) if (!headers.has(name)) headers.set(name, ABSENT);
  const token = currentCall()?.token;
  if (token) headers.set(CALL_HEADER, token);
  const isForNode = url.startsWith(STATE_ORIGIN);
  if (isForNode) headers.set(FOR_NODE_HEADER, "1");
  else headers.delete(FOR_NODE_HEADER);

  const proxy = { transport: "tcp", hostname: "127.0.0.1", port: nodePort };
  client ??= Deno.createHttpClient({ proxy, http2: false, poolMaxIdlePerHost: MAX_IDLE_CONNECTIONS });
  const options = { client, redirect: isForNode && redirect === "follow" ? "manual" : redirect };
  let response;
  try {
    response = await denoFetch(request, options);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotCapable)) throw error;
    const host = /"(.*)"/.exec(/** @type {Error} */ (error).message)?.[1];
    throw networkError(url, `the function's 'egress' does not list ${host}`);
  }
  if (response.headers.has(ERROR_HEADER)) throw networkError(response.url, await response.text());
  return response;
}

/**
 * Only the origin is shown, because the other parts may contain credentials.
 * @param {string} url
 * @param {string} reason
 */
function networkError(url, reason) {
  return new TypeError(`fetch failed for ${URL.parse(url)?.origin ?? url}: ${reason}`);
}

/** @param {Promise<globalThis.Response>} pending */
function own(pending) {
  currentCall()?.own(pending);
  return pending;
}

/**
 * If it decodes, removes the headers that describe the encoded bytes, so that the response can be passed on.
 * @param {globalThis.Response} response
 */
function decode(response) {
  const coding = response.headers.get(CODING_HEADER);
  const body = coding !== null && response.body && decodeStream(response.body, coding);
  if (!body) return showCoding(response);

  const decoded = copyResponse(response, body);
  decoded.headers.delete(CODING_HEADER);
  decoded.headers.delete("content-length");
  return decoded;
}

/** @param {globalThis.Response} response */
function showCoding(response) {
  const coding = response.headers.get(CODING_HEADER);
  if (coding === null) return keepLength(response);
  const copy = copyResponse(response, response.body);
  copy.headers.delete(CODING_HEADER);
  copy.headers.set("content-encoding", coding);
  return keepLength(copy);
}

/**
 * Gives the body its length when the script takes it, so that it is not sent in chunks if it is passed on.
 * @param {globalThis.Response} response
 */
function keepLength(response) {
  const get = () => {
    const body = Reflect.get(Response.prototype, "body", response);
    const length = response.headers.get("content-length");
    if (body && length && !(DECLARED_LENGTH in body)) {
      Object.defineProperty(body, DECLARED_LENGTH, { value: length });
      noteOwnStream();
    }
    return body;
  };
  return Object.defineProperty(response, "body", { get, configurable: true });
}

/**
 * @param {globalThis.Response} response
 * @param {BodyInit | null} body
 */
function copyResponse(response, body) {
  const { url, redirected } = response;
  const copy = new Response(body, response);
  return Object.defineProperties(copy, { url: { value: url }, redirected: { value: redirected } });
}

/** @type {typeof import("../runtime/transport.js").sendRequest} */
export async function sendRequest(method, url, headers, body) {
  const request = new Request(url, { method, headers, body });
  declareLength(request.headers, body);
  return await own(transmit(request, "manual").then(showCoding));
}

/** @type {typeof import("../runtime/transport.js").openRequest} */
export async function openRequest(method, url, headers) {
  const response = await own(transmit(new Request(url, { method, headers: toPairs(headers) }), "manual"));
  const source = readStream(() => {
    if (response.bodyUsed) throw new TypeError("cannot read the body: its call has ended");
    return response.body;
  });
  source.contentLength = response.headers.get("content-length");
  return { status: response.status, list: renameCoding(toList(response.headers)), source };
}

/**
 * A request to the node whose two bodies are in memory.
 * @type {typeof sendToNode}
 */
export async function sendWhole(method, url, headers, body) {
  const list = [...headers, FOR_NODE_HEADER, "1"];
  const token = currentCall()?.token;
  if (token) setHeader(list, CALL_HEADER, token);
  try {
    const response = await sendToNode(method, url, list, body);
    renameCoding(response.list);
    return response;
  } catch (error) {
    throw networkError(url, /** @type {Error} */ (error).message);
  }
}

/** @param {HeaderList} list */
function renameCoding(list) {
  for (let at = findHeader(list, CODING_HEADER, 0); at >= 0; at = findHeader(list, CODING_HEADER, at)) {
    list[at] = "content-encoding";
  }
  return list;
}

/** @param {globalThis.Headers} headers */
function toList(headers) {
  const list = [];
  for (const [name, value] of headers) list.push(name, value);
  return list;
}

/** @type {typeof import("../runtime/transport.js").mayLeaveUnopened} */
export function mayLeaveUnopened(body) {
  return currentCall()?.keepUnopened(body) ?? false;
}

/** @type {typeof import("../runtime/transport.js").toResponse} */
export function toResponse({ status, list, source }, isReadWhole) {
  if (isReadWhole && source instanceof HeldBody) source.maxWholeBytes = MAX_WHOLE_BYTES;
  const body = isReadWhole && source instanceof Uint8Array ? source : streamSource(source);
  return new Response(body, { status, headers: { "content-type": getHeader(list, "content-type") ?? "" } });
}

/** @type {typeof import("../runtime/transport.js").toFileResponse} */
export function toFileResponse({ status, list, source }, hasBody) {
  const coding = hasBody ? getHeader(list, "content-encoding") : null;
  const format = FORMATS.get(coding?.toLowerCase() ?? "");
  /** @param {globalThis.ReadableStream | null} body */
  const respond = (body) => new Response(body, { status, headers: toPairs(list) });
  if (!coding || !format) return respond(hasBody ? streamSource(source) : null);

  deleteHeader(list, "content-encoding");
  deleteHeader(list, "content-length");
  return respond(streamDecoded(source, coding, format));
}

/**
 * @param {RequestInfo | URL} input
 * @param {RequestInit | undefined} init
 * @param {(url: string) => string} convertUrl
 */
export function retarget(input, init, convertUrl) {
  const given = new Request(input, init);
  return { request: new Request(convertUrl(given.url), given), url: given.url, redirect: given.redirect };
}

/** @type {typeof import("../runtime/transport.js").describeRequest} */
export function describeRequest(input) {
  const { method, url, headers } = input instanceof Request ? input : new Request(String(input));
  return { method, url, list: toList(headers) };
}

/** @type {typeof import("../runtime/transport.js").describeResponse} */
export function describeResponse(response) {
  if (!(response instanceof Response)) return undefined;
  const read = async (/** @type {number} */ maxBytes) => {
    if (response.bodyUsed) throw new TypeError("the body has already been read; read a clone()");
    const chunks = [];
    let size = 0;
    const reader = response.body?.getReader();
    for (let next = await reader?.read(); next?.value; next = await reader?.read()) {
      chunks.push(next.value);
      size += next.value.length;
      if (size > maxBytes) return void reader?.cancel();
    }
    return concatenate(chunks);
  };
  return { status: response.status, list: toList(response.headers), read };
}

/**
 * @param {number} status
 * @param {HeaderList} list
 * @param {Bytes} content
 */
export function createStoredResponse(status, list, content) {
  return new Response(NULL_BODY_STATUSES.includes(status) ? null : content, { status, headers: toPairs(list) });
}

/** @param {Bytes | string} content */
export function toStream(content) {
  return streamSource(asBytes(content));
}
