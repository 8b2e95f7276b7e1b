// Decoding of compressed responses to `fetch`.

import { host } from "../../host.js";
import { deleteHeader, getHeader, setHeader } from "./header-list.js";

/** @typedef {import("../../host-api").HeaderList} HeaderList */
/** @typedef {import("../blob/bytes.js").ChunkReader} ChunkReader */

const CODINGS = ["gzip", "x-gzip", "deflate"];
/** Each further layer multiplies what a small response can expand to. */
const MAX_LAYERS = 2;
/** Deflate expands by up to 1,032 times, so this keeps a decoded chunk near 4 MiB. */
const MAX_INPUT_BYTES = 4 << 10;

/** The first bytes of each member of a gzip body. */
const GZIP_MAGIC = [0x1f, 0x8b];

/**
 * Offers only codings that can be decoded, also if the headers come from a browser's request.
 * @param {HeaderList} list
 */
export function offerCodings(list) {
  // A range of compressed bytes cannot be decoded.
  const wanted = getHeader(list, "range") === null ? (getHeader(list, "accept-encoding") ?? "gzip, deflate") : "";
  const offered = splitList(wanted).filter((item) => CODINGS.includes(item.split(";")[0].trim()));
  setHeader(list, "accept-encoding", offered.join(", ") || "identity");
}

/**
 * If it decodes, removes the headers that describe the encoded bytes, so that the response can be passed on.
 * @param {ChunkReader} reader
 * @param {HeaderList} list
 * @returns {ChunkReader}
 */
export function decodeContent(reader, list) {
  const header = getHeader(list, "content-encoding");
  if (header === null) return reader;
  const codings = splitList(header);
  if (codings.length > MAX_LAYERS || !codings.every((coding) => CODINGS.includes(coding))) return reader;

  deleteHeader(list, "content-encoding");
  deleteHeader(list, "content-length");
  return codings.reduceRight(createDecoder, reader);
}

/**
 * @param {ChunkReader} reader
 * @param {string} coding
 * @returns {ChunkReader}
 */
function createDecoder(reader, coding) {
  /** @type {ReturnType<typeof host.newCodec> | undefined} */
  let decode;
  /** @type {Uint8Array | null} */
  let input = new Uint8Array(0);

  return {
    async read() {
      while (input?.length === 0) {
        input = await reader.read();
        if (input === null && decode) return decode(new Uint8Array(0), true);
      }
      if (input === null) return null;

      decode ??= coding === "deflate" ? createInflater(input[0]) : createGunzipper();
      const slice = cutAtMember(input.subarray(0, MAX_INPUT_BYTES));
      input = input.subarray(slice.length);
      return decode(slice, false);
    },
    cancel: (reason) => reader.cancel(reason),
  };
}

/** @param {number} firstByte */
function createInflater(firstByte) {
  // Some servers omit zlib's header, whose first byte names the method 8.
  return host.newCodec((firstByte & 0x0f) === 8 ? "deflate" : "deflate-raw", false);
}

/**
 * A body may have several members, but a codec refuses any byte after its first one, as `DecompressionStream` must.
 * @returns {ReturnType<typeof host.newCodec>} Takes the slices of `cutAtMember`.
 */
function createGunzipper() {
  let decode = host.newCodec("gzip", false);
  return (slice, isLast) => {
    try {
      return decode(slice, isLast);
    } catch (error) {
      if (slice.length !== 1) throw error;
      // This throws unless the member is complete and has the right checksum.
      const rest = decode(new Uint8Array(0), true);
      decode = host.newCodec("gzip", false);
      decode(slice, false);
      return rest;
    }
  };
}

/**
 * The start of the input, such that a byte that may begin a member of gzip is a slice of its own.
 * @param {Uint8Array} input
 */
function cutAtMember(input) {
  const [first, second] = GZIP_MAGIC;
  let at = input.indexOf(first);
  while (at >= 0 && (input[at + 1] ?? second) !== second) at = input.indexOf(first, at + 1);
  return at < 0 ? input : input.subarray(0, Math.max(at, 1));
}

/** @param {string} header */
function splitList(header) {
  return header.split(",").map((item) => item.trim().toLowerCase());
}
