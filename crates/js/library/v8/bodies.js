// The streams of the library's own responses. If a script returns one unread, its source takes its place, because Deno
// sends a stream of JavaScript slowly.

import { acceptsCoding, HELD_HEADER, HeldBody, MAX_WHOLE_BYTES } from "../runtime/env/download.js";
import { readOnce, streamChunks } from "../web/blob/bytes.js";
import { currentCall } from "./call.js";
import { DECLARED_LENGTH, ReadableStream, Response } from "./web.js";

/** @typedef {import("../host-api").Bytes} Bytes */
/** @typedef {import("../web/blob/bytes.js").ChunkReader} ChunkReader */
/** @typedef {{ source: Bytes | ChunkReader, coding?: string }} Origin With `coding`, the stream is decoded. */

/** @type {WeakMap<globalThis.ReadableStream, Origin>} */
const origins = new WeakMap();

/**
 * Says that the call's response may need `restoreBody`.
 * @returns {() => void} Takes that back.
 */
export function noteOwnStream() {
  const call = currentCall() ?? { ownStreams: 0 };
  call.ownStreams += 1;
  return () => {
    call.ownStreams -= 1;
  };
}

/**
 * @param {Bytes | ChunkReader} source
 * @returns {globalThis.ReadableStream}
 */
export function streamSource(source) {
  const stream = streamOrigin({ source }, () => toReader(source));
  const length = lengthOf(source);
  return length ? Object.defineProperty(stream, DECLARED_LENGTH, { value: length }) : stream;
}

/**
 * @param {Bytes | ChunkReader} source
 * @param {string} coding
 * @param {string} format Of `DecompressionStream`.
 */
export function streamDecoded(source, coding, format) {
  const open = () => {
    const encoded = /** @type {globalThis.ReadableStream} */ (streamChunks(() => toReader(source)));
    return readStream(() => encoded.pipeThrough(new DecompressionStream(/** @type {CompressionFormat} */ (format))));
  };
  return streamOrigin({ source, coding }, open);
}

/**
 * @param {Origin} origin
 * @param {() => ChunkReader} open
 */
function streamOrigin(origin, open) {
  const forget = noteOwnStream();
  const stream = /** @type {globalThis.ReadableStream} */ (
    streamChunks(() => {
      forget();
      return open();
    })
  );
  origins.set(stream, origin);
  return stream;
}

/**
 * Reads that are pending when it is cancelled fail, and so do later ones.
 * @param {() => globalThis.ReadableStream | null} open Called at the first use.
 * @returns {ChunkReader}
 */
export function readStream(open) {
  /** @type {ReadableStreamDefaultReader | undefined} */
  let reader;
  /** @type {{ reason: unknown } | undefined} */
  let cancellation;
  const acquire = async () => (reader ??= (open() ?? new ReadableStream({ start: (it) => it.close() })).getReader());
  return {
    async read() {
      const { value } = await (reader ?? (await acquire())).read();
      if (cancellation) throw cancellation.reason;
      return value ?? null;
    },
    cancel(reason) {
      cancellation ??= { reason };
      acquire()
        .then((acquired) => acquired.cancel(reason))
        .catch(() => {});
    },
  };
}

/**
 * @param {Bytes | ChunkReader} source
 * @returns {ChunkReader}
 */
function toReader(source) {
  if (source instanceof HeldBody) source.maxWholeBytes ||= MAX_WHOLE_BYTES;
  return source instanceof Uint8Array ? readOnce(source) : source;
}

/** @param {Bytes | ChunkReader} source */
function lengthOf(source) {
  return source instanceof Uint8Array ? `${source.length}` : source.contentLength;
}

/**
 * The response for a client: a file that was not read is compressed again if the client accepts that, and a stream has
 * its declared length.
 * @param {globalThis.Response} response
 * @param {globalThis.Request} request
 */
export function restoreBody(response, request) {
  const { body, headers } = response;
  if (body === null || body.locked) return response;
  const declared = headers.get("content-length");
  const origin = origins.get(body);
  const isAccepted = !origin?.coding || acceptsCoding(request.headers.get("accept-encoding"), origin.coding);
  if (origin && isAccepted && fits(origin, declared, headers)) {
    body.getReader();
    const restored = respondWith(origin.source, response, request.method);
    if (origin.coding) restored.headers.set("content-encoding", origin.coding);
    return restored;
  }
  const length = Reflect.get(body, DECLARED_LENGTH);
  return declared === null && length ? withLength(new Response(body, response), length) : response;
}

/**
 * Whether the headers that the script has set are true of the source.
 * @type {(origin: Origin, declared: string | null, headers: globalThis.Headers) => boolean}
 */
function fits({ source, coding }, declared, headers) {
  if (coding) return declared === null && !headers.has("content-encoding");
  return declared === null || declared === lengthOf(source);
}

/** @type {(source: Bytes | ChunkReader, head: globalThis.Response, method: string) => globalThis.Response} */
function respondWith(source, head, method) {
  if (source instanceof Uint8Array) return new Response(source, head);
  const id = source instanceof HeldBody && method !== "HEAD" && source.takeId();
  if (!id) return withLength(new Response(streamSource(source), head), source.contentLength);

  const response = new Response(null, head);
  response.headers.delete("content-length");
  response.headers.set(HELD_HEADER, id);
  return response;
}

/** @type {(response: globalThis.Response, length: string | null | undefined) => globalThis.Response} */
function withLength(response, length) {
  if (length) response.headers.set("content-length", length);
  return response;
}
