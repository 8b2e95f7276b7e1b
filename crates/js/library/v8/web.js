// Deno's Web APIs, in the place of the modules of `web`. They are taken before a script can replace them.

export { fetch } from "./transport.js";

export const { Blob, FormData, Headers, ReadableStream, Request, Response, TransformStream, URL } = globalThis;

/** The property of a stream that has its `content-length`. */
export const DECLARED_LENGTH = Symbol("length");

/** @param {Omit<UnderlyingByteSource, "type">} source */
export function createByteStream(source) {
  return new ReadableStream({ ...source, type: "bytes" });
}

// An extension of Workers, which OpenNext uses to recognise pictures.
Object.defineProperty(ReadableStreamBYOBReader.prototype, "readAtLeast", {
  /** @type {(this: ReadableStreamBYOBReader, min: number, view: Uint8Array<ArrayBuffer>) => unknown} */
  value(min, view) {
    return /** @type {Function} */ (this.read).call(this, view, { min });
  },
  writable: true,
  configurable: true,
});
