// The call's request as a Request, and the handler's Response as the call's response.

import { host } from "../host.js";
import { asBytes } from "../web/blob/bytes.js";
import { Body, isContent, toReader } from "../web/fetch/body.js";
import { deleteHeader, getHeader, setDefaultHeader, setHeader } from "../web/fetch/header-list.js";
import { HostReader, writeBody } from "../web/fetch/host-body.js";
import { FROM_STATE, Request } from "../web/fetch/request.js";
import { stateOf } from "../web/fetch/response.js";
import { acceptsCoding, HELD_HEADER, HeldBody } from "./env/download.js";
import { currentRequest, noteStatus } from "./request-line.js";

export { isResponse } from "../web/fetch/response.js";

/** @typedef {import("../host-api").HeaderList} HeaderList */

/** The stream that the function has made for the response of the current call. */
export const responseStream = { isCancelled: false };

/**
 * @param {string} method
 * @param {string} url
 * @returns {globalThis.Request} The type that handlers see.
 */
export function receiveRequest(method, url) {
  const body = method === "GET" || method === "HEAD" ? null : new Body(new HostReader());
  return /** @type {never} */ (new Request(FROM_STATE, { method, url, body }));
}

/**
 * A body that is in memory is not used up, so that a function can return the same response from every call.
 * @param {import("../web/fetch/response.js").Response} response
 * @param {string} method
 * @returns {Promise<void> | undefined} A promise only if the body is streamed.
 */
export function sendResponse(response, method) {
  const { status, list, body } = stateOf(response);
  if (typeof body === "string") {
    sendContent(status, list, body, method);
  } else if (body === null) {
    if (status === 0) throw new TypeError("the handler returned Response.error(); expected a response with a status");
    // An empty string replaces a `content-length` that was copied from another response.
    host.respond(status, list, method === "HEAD" || status === 204 || status === 304 ? null : "");
  } else if (body.isUnusable) {
    throw new TypeError("the body of the handler's response has already been read, or is locked; read a clone()");
  } else if (body.content !== undefined) {
    sendContent(status, list, body.content, method);
  } else {
    const written = sendStream(status, list.slice(), toReader(body.take()), method);
    recordStatus(status);
    return written;
  }
  recordStatus(status);
  return undefined;
}

/** @param {number} status What the caller of the current call gets. */
export function recordStatus(status) {
  const line = noteStatus(currentRequest, status);
  if (line) host.print(line, true);
}

/**
 * @param {number} status
 * @param {HeaderList} list
 * @param {import("../web/blob/bytes.js").ChunkReader} source
 * @param {string} method
 */
function sendStream(status, list, source, method) {
  let reader = source.runsProgram ? noteCancellation(source) : source;
  if (
    source.encoded &&
    (getHeader(list, "content-encoding") ?? getHeader(list, "content-length")) === null &&
    acceptsCoding(getHeader(host.requestHeaders(), "accept-encoding"), source.encoded.coding)
  ) {
    list.push("content-encoding", source.encoded.coding);
    const encoded = source.encoded.source;
    if (isContent(encoded)) return void sendContent(status, list, encoded, method);
    reader = encoded;
  }
  if (reader.contentLength) setDefaultHeader(list, "content-length", reader.contentLength);

  if (method !== "HEAD") {
    // The head alone would be a complete response, so a longer stream could not fail.
    if (getHeader(list, "content-length") === "0" && reader.contentLength !== "0") deleteHeader(list, "content-length");
    const length = getHeader(list, "content-length");
    const id = reader instanceof HeldBody && length === reader.contentLength && reader.takeId();
    if (id) return void host.respond(status, [...list, HELD_HEADER, id], null);
    return writeBody(reader, host.startResponse(status, list), length);
  }
  reader.cancel();
  host.respond(status, list, null);
  return undefined;
}

/**
 * @param {import("../web/blob/bytes.js").ChunkReader} reader
 * @returns {import("../web/blob/bytes.js").ChunkReader}
 */
function noteCancellation(reader) {
  return {
    ...reader,
    cancel(reason) {
      responseStream.isCancelled = true;
      reader.cancel(reason);
    },
  };
}

/**
 * @param {number} status
 * @param {HeaderList} list
 * @param {import("../web/fetch/body.js").Content} content
 * @param {string} method
 */
function sendContent(status, list, content, method) {
  if (method !== "HEAD") return host.respond(status, list, content);

  // A handler that knows about HEAD may declare the length of a body that it leaves empty.
  const headers = list.slice();
  if (content.length > 0) setHeader(headers, "content-length", `${asBytes(content).length}`);
  return host.respond(status, headers, null);
}
