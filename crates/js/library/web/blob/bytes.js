// Conversions between text, bytes, chunks and streams.

import { host } from "../../host.js";
import { createByteStream } from "../streams/internal.js";

/** @typedef {import("../../host-api").Bytes} Bytes */

/**
 * A source of chunks. The caller owns each chunk and its whole buffer. A chunk may be empty, and null is the end.
 * @typedef {object} ChunkReader
 * @property {() => Promise<Bytes | null>} read
 * @property {(reason?: unknown) => void} cancel
 * @property {string | null} [contentLength] Of all chunks, if it is known.
 * @property {boolean} [runsProgram] Whether reading and cancelling may run the code of the function.
 * @property {{ coding: string, source: Bytes | ChunkReader }} [encoded] A compressed form that the client accepts.
 */

const CHUNK_BYTES = 64 << 10;

/**
 * Always returns a new array.
 * @param {Uint8Array[]} chunks
 * @returns {Bytes}
 */
export function concatenate(chunks) {
  const bytes = new Uint8Array(chunks.reduce((length, chunk) => length + chunk.length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    if (chunk.length > 0) bytes.set(chunk, offset);
    offset += chunk.length;
  }
  return bytes;
}

/**
 * @param {Bytes} bytes
 * @returns {ChunkReader}
 */
export function readInChunks(bytes) {
  let offset = 0;
  return {
    async read() {
      if (offset >= bytes.length) return null;
      offset += CHUNK_BYTES;
      return bytes.slice(offset - CHUNK_BYTES, offset);
    },
    cancel() {},
  };
}

/**
 * Without a copy, so the reader's caller becomes the owner of the bytes.
 * @param {Bytes} bytes
 * @returns {ChunkReader}
 */
export function readOnce(bytes) {
  const chunks = [bytes];
  return { read: async () => chunks.pop() ?? null, cancel() {} };
}

/** @param {() => ChunkReader} open Called once, when the stream is first read or cancelled. */
export function streamChunks(open) {
  /** @type {ChunkReader | undefined} */
  let reader;
  return createByteStream({
    async pull(controller) {
      reader ??= open();
      let chunk = await reader.read();
      while (chunk?.length === 0) chunk = await reader.read();
      if (chunk) return controller.enqueue(chunk);
      controller.close();
      controller.byobRequest?.respond(0);
    },
    cancel: (reason) => (reader ?? open()).cancel(reason),
  });
}

/**
 * Decodes UTF-8, and removes a byte order mark.
 * @param {Uint8Array | string} content
 */
export function toText(content) {
  return withoutByteOrderMark(typeof content === "string" ? content.toWellFormed() : host.decodeText(content));
}

/** @param {string} text */
export function withoutByteOrderMark(text) {
  return text.charCodeAt(0) === 0xfeff ? text.slice(1) : text;
}

/**
 * @param {Bytes | string} content
 * @returns {Bytes}
 */
export function asBytes(content) {
  return typeof content === "string" ? host.encodeText(content) : content;
}

/**
 * Whether Web IDL takes a value as a `BufferSource`.
 * @param {object} value
 * @returns {value is ArrayBuffer | ArrayBufferView}
 */
export function isBufferSource(value) {
  return ArrayBuffer.isView(value) || value instanceof ArrayBuffer;
}
