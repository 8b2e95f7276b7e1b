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

// An extension of Workers.
Object.defineProperty(SubtleCrypto.prototype, "timingSafeEqual", {
  /** @type {(left: BufferSource, right: BufferSource) => boolean} */
  value(left, right) {
    if (left.byteLength !== right.byteLength) throw new TypeError("the buffers must have the same length");
    return Reflect.get(globalThis, "process").getBuiltinModule("node:crypto").timingSafeEqual(left, right);
  },
  writable: true,
  configurable: true,
});

// As on Workers, the call's own request and its copies do not follow redirects. Deno gives them no such option.
const readRedirect = /** @type {Function} */ (Object.getOwnPropertyDescriptor(Request.prototype, "redirect")?.get);
Object.defineProperty(Request.prototype, "redirect", {
  get() {
    return readRedirect.call(this) ?? "manual";
  },
});
