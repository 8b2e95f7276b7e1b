// Decoding of compressed responses to `fetch`, by the rules of `web/fetch/content-coding.js`, and with Brotli.

import { streamChunks } from "../web/blob/bytes.js";
import { readStream } from "./bodies.js";

/** @typedef {import("../web/blob/bytes.js").ChunkReader} ChunkReader */

/** The formats of `DecompressionStream`. */
export const FORMATS = new Map(Object.entries({ gzip: "gzip", "x-gzip": "gzip", deflate: "deflate", br: "brotli" }));

/** Each further layer multiplies what a small response can expand to. */
const MAX_LAYERS = 2;

/**
 * Undefined if a coding is not known. Reads nothing before its result is read, so that the end of the call can close an
 * unread source.
 * @param {ReadableStream} source
 * @param {string} header The response's `content-encoding`.
 */
export function decodeStream(source, header) {
  const formats = header.split(",").map((coding) => FORMATS.get(coding.trim().toLowerCase()) ?? "");
  if (formats.length > MAX_LAYERS || formats.includes("")) return undefined;
  const encoded = readStream(() => source);
  return /** @type {ReadableStream} */ (streamChunks(() => formats.reduceRight(createDecoder, encoded)));
}

/**
 * @param {ChunkReader} reader
 * @param {string} format
 * @returns {ChunkReader}
 */
function createDecoder(reader, format) {
  const open = async () => {
    let first = await reader.read();
    while (first?.length === 0) first = await reader.read();
    // An empty body is not valid in any format, but servers send it.
    if (first === null) return reader;

    // Some servers omit zlib's header, whose first byte names the method 8.
    const actual = format === "deflate" && (first[0] & 0x0f) !== 8 ? "deflate-raw" : format;
    const unread = [first];
    const all = { read: async () => unread.pop() ?? (await reader.read()), cancel: reader.cancel };
    if (format === "gzip") return gunzip(all);
    const encoded = /** @type {ReadableStream} */ (streamChunks(() => all));
    return readStream(() => encoded.pipeThrough(new DecompressionStream(/** @type {CompressionFormat} */ (actual))));
  };
  /** @type {Promise<ChunkReader> | undefined} */
  let decoded;
  return {
    async read() {
      decoded ??= open();
      return await (await decoded).read();
    },
    cancel: (reason) => reader.cancel(reason),
  };
}

/**
 * A body may have several members, which `DecompressionStream` must refuse.
 * @param {ChunkReader} reader
 * @returns {ChunkReader}
 */
function gunzip(reader) {
  const process = Reflect.get(globalThis, "process");
  const decoder = process.getBuiltinModule("node:zlib").createGunzip();
  async function* readAll() {
    for (let chunk = await reader.read(); chunk !== null; chunk = await reader.read()) yield chunk;
  }
  // A failure of either side reaches the reader of `decoded`.
  process.getBuiltinModule("node:stream").pipeline(readAll, decoder, () => {});
  const decoded = decoder[Symbol.asyncIterator]();
  return {
    async read() {
      try {
        const { done, value } = await decoded.next();
        // Node's buffers share their memory.
        return done ? null : new Uint8Array(value);
      } catch (error) {
        const isOfZlib = error instanceof Error && `${Reflect.get(error, "code")}`.startsWith("Z_");
        throw isOfZlib ? new TypeError(`invalid gzip data: ${error.message}`) : error;
      }
    },
    cancel(reason) {
      reader.cancel(reason);
      decoder.destroy();
    },
  };
}
