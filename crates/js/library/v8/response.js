// Completes a response for the node: says whether its call goes on, and holds a stream to its `content-length`.

import { wrongLength } from "../web/fetch/wrong-length.js";
import { isStreamed, keepRequestOpen } from "./internals.js";
import { DECLARED_LENGTH, Response, TransformStream } from "./web.js";

/** @typedef {import("./work.js").CallWork} CallWork */

/** The node then asks when the call has ended. */
const PENDING_HEADER = "x-onrush-pending";

/**
 * @param {globalThis.Response} response
 * @param {globalThis.Request} request
 * @param {CallWork} work
 * @param {{ completed: Promise<void> }} exchange
 * @returns {globalThis.Response | Promise<globalThis.Response>}
 */
export function completeResponse(response, request, work, exchange) {
  const hasStream = isStreamed(response);
  if (hasStream) work.waitForStream(exchange.completed);
  if (!work.isPending) return response;

  keepRequestOpen(request);
  const marked = markPending(hasStream && request.method !== "HEAD" ? guardStream(response, work) : response);
  return !hasStream && work.upload?.hasEnded === false ? work.receiveUpload().then(() => marked) : marked;
}

/** @param {globalThis.Response} response */
function markPending(response) {
  try {
    response.headers.set(PENDING_HEADER, "1");
    return response;
  } catch {
    // The headers of a fetched response or a redirect cannot be changed.
    const copy = new Response(response.body, response);
    copy.headers.set(PENDING_HEADER, "1");
    return copy;
  }
}

/**
 * Deno would cut a stream at its `content-length`. This one fails instead, and its end waits for the upload.
 * @param {globalThis.Response} response
 * @param {CallWork} work
 * @returns {globalThis.Response}
 */
function guardStream(response, work) {
  const body = /** @type {ReadableStream} */ (response.body);
  const declared = response.headers.get("content-length");
  const isLengthRight = declared === null || declared === Reflect.get(body, DECLARED_LENGTH);
  if (isLengthRight && work.upload?.hasEnded !== false) return response;
  if (!isLengthRight && declared === "0") {
    // The head alone would be a complete response, so a longer stream could not fail.
    const chunked = new Response(body, response);
    chunked.headers.delete("content-length");
    return guardStream(chunked, work);
  }

  let remaining = declared === null ? Number.NaN : Number(declared);
  /** @type {Uint8Array | undefined} */
  let last;
  const guard = new TransformStream({
    transform(chunk, controller) {
      remaining -= chunk.byteLength;
      if (remaining < 0) throw wrongLength("longer", declared);
      // With the last byte, the client would take the response for complete.
      if (remaining === 0) last ??= new Uint8Array(chunk);
      else controller.enqueue(chunk);
    },
    async flush(controller) {
      if (remaining > 0) throw wrongLength("shorter", declared);
      await work.receiveUpload();
      if (last) controller.enqueue(last);
    },
  });
  return new Response(body.pipeThrough(guard), response);
}
