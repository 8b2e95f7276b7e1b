// The options of a bucket's reads and writes, as request headers.

import { Headers } from "../../web/fetch.js";
import { readOptions, unsupportedError } from "./input.js";
import { fromHeaders } from "./r2-object.js";

/** @typedef {import("./platform.js").Fields} Fields */
/** @typedef {import("./r2-object.js").HttpMetadata} HttpMetadata */
/** @typedef {{ offset?: number, length?: number, suffix?: number }} Range */
/** @typedef {Partial<Record<keyof typeof CHECKSUMS, string | ArrayBuffer | ArrayBufferView>>} Checksums */

/**
 * @typedef {object} Conditional
 * @property {string} [etagMatches]
 * @property {string} [etagDoesNotMatch]
 * @property {Date} [uploadedBefore]
 * @property {Date} [uploadedAfter]
 * @property {boolean} [secondsGranularity] Dates are always compared in whole seconds.
 */

const CONDITION_HEADERS = ["if-match", "if-none-match", "if-modified-since", "if-unmodified-since"];

/** The algorithms by their options, with their names in `content-digest`. */
const CHECKSUMS = { md5: "md5", sha1: "sha", sha256: "sha-256", sha512: "sha-512" };

const HEX = /^(?:[0-9a-f]{2})+$/i;

const NOT_STORED = "objects keep only contentType, contentDisposition, contentEncoding and cacheControl";

/**
 * @param {Conditional | globalThis.Headers | undefined} onlyIf
 * @param {"read" | "write"} access
 * @returns {Fields}
 */
export function conditionHeaders(onlyIf, access) {
  if (isHeaders(onlyIf)) return pickHeaders(onlyIf, CONDITION_HEADERS);

  const { etagMatches, etagDoesNotMatch, uploadedBefore, uploadedAfter } = readOptions(onlyIf, [
    "etagMatches",
    "etagDoesNotMatch",
    "uploadedBefore",
    "uploadedAfter",
    "secondsGranularity",
  ]);
  if (uploadedAfter && access === "write") throw unsupportedError("uploadedAfter for put()", "use etagMatches");
  return {
    "if-match": quoteEtag(etagMatches),
    "if-none-match": quoteEtag(etagDoesNotMatch),
    "if-unmodified-since": formatDate("uploadedBefore", uploadedBefore),
    "if-modified-since": formatDate("uploadedAfter", uploadedAfter),
  };
}

/**
 * `range` has no value if the whole object is requested.
 * @param {Range | globalThis.Headers | undefined} range
 * @returns {Fields}
 */
export function rangeHeaders(range) {
  if (isHeaders(range)) return range.has("range") ? pickHeaders(range, ["range", "if-range"]) : {};

  const { offset, length, suffix } = readOptions(range, ["offset", "length", "suffix"]);
  checkPosition("offset", offset, 0);
  checkPosition("length", length, 1);
  checkPosition("suffix", suffix, 1);
  if (suffix !== undefined) {
    if (offset === undefined && length === undefined) return { range: `bytes=-${suffix}` };
    throw new TypeError("invalid range: expected either suffix, or offset and length");
  }
  const first = offset ?? 0;
  if (length === undefined) return first > 0 ? { range: `bytes=${first}-` } : {};
  return { range: `bytes=${first}-${first + length - 1}` };
}

/**
 * @param {HttpMetadata | globalThis.Headers | undefined} metadata
 * @returns {HttpMetadata}
 */
export function readHttpMetadata(metadata) {
  if (!isHeaders(metadata)) {
    const unsupported = { contentLanguage: NOT_STORED, cacheExpiry: NOT_STORED };
    return readOptions(metadata, ["contentType", "contentDisposition", "contentEncoding", "cacheControl"], unsupported);
  }
  // Other headers are ignored: they are usually a request's, and a client must not make the upload fail.
  return fromHeaders(metadata);
}

/**
 * The value of `content-digest`, if there is a checksum.
 * @param {Record<string, unknown>} options
 */
export function formatChecksums(options) {
  const given = Object.entries(CHECKSUMS).filter(([name]) => options[name] !== undefined);
  return given.map(([name, algorithm]) => `${algorithm}=:${toBase64(name, options[name])}:`).join(", ") || undefined;
}

/**
 * @param {string} name
 * @param {unknown} checksum
 */
function toBase64(name, checksum) {
  if (typeof checksum === "string" && HEX.test(checksum)) return Uint8Array.fromHex(checksum).toBase64();
  if (checksum instanceof ArrayBuffer) return new Uint8Array(checksum).toBase64();
  if (!ArrayBuffer.isView(checksum)) throw new TypeError(`invalid ${name}: expected bytes or hexadecimal text`);
  return new Uint8Array(checksum.buffer, checksum.byteOffset, checksum.byteLength).toBase64();
}

/**
 * @param {unknown} value
 * @returns {value is globalThis.Headers}
 */
function isHeaders(value) {
  return value instanceof Headers;
}

/**
 * @param {globalThis.Headers} headers
 * @param {string[]} names
 */
function pickHeaders(headers, names) {
  return Object.fromEntries(names.map((name) => [name, headers.get(name)]));
}

/**
 * Accepts `etag` and `httpEtag` alike.
 * @param {string | undefined} etag
 */
function quoteEtag(etag) {
  return etag === undefined || etag === "*" || /^(?:W\/)?"/.test(etag) ? etag : `"${etag}"`;
}

/**
 * HTTP ignores an invalid date, which would make a write unconditional.
 * @param {string} name
 * @param {Date | undefined} date
 */
function formatDate(name, date) {
  if (date === undefined) return undefined;
  if (date instanceof Date && date.getTime() >= 0 && date.getUTCFullYear() <= 9999) return date.toUTCString();
  throw new TypeError(`invalid ${name}: expected a Date in the years 1970 to 9999`);
}

/**
 * @param {string} name
 * @param {number | undefined} value
 * @param {number} minimum
 */
function checkPosition(name, value, minimum) {
  if (value === undefined || (Number.isSafeInteger(value) && value >= minimum)) return;
  throw new RangeError(`invalid range: expected a whole number of at least ${minimum} as ${name}, not ${value}`);
}
