// Checks and converts the arguments that several bindings share.

import { Blob } from "../../web/blob.js";
import { ReadableStream } from "../../web/streams.js";
import { URL } from "../../web/url.js";

/** @typedef {string | ArrayBuffer | ArrayBufferView | globalThis.Blob | globalThis.ReadableStream} Content */

/** The largest page of keys or objects. */
const MAX_PAGE_SIZE = 1000;

/** A longer name might not fit into a URL. */
const MAX_SEGMENT_LENGTH = 7000;

/**
 * Returns the options that have a value. Refuses unknown ones, because an ignored option could lose data silently.
 * @template {object} Options
 * @param {Options | null | undefined} options
 * @param {(keyof Options & string)[]} known
 * @param {Record<string, string>} [unsupported] Options of Workers, each with the reason and an alternative.
 * @returns {Partial<Options>}
 */
export function readOptions(options, known, unsupported = {}) {
  if (options === undefined || options === null) return {};
  if (typeof options !== "object") throw new TypeError(`invalid options: expected an object, not ${typeof options}`);

  /** @type {Partial<Options>} */
  const given = {};
  for (const name of /** @type {(keyof Options & string)[]} */ (Object.keys(options))) {
    const value = options[name];
    if (value === undefined || value === null) continue;
    given[name] = value;
    if (known.includes(name)) continue;
    if (!Object.hasOwn(unsupported, name)) throw new TypeError(`unknown option ${name}: expected ${known.join(", ")}`);
    if (!isEmptyObject(value)) throw unsupportedError(`the option ${name}`, unsupported[name]);
  }
  return given;
}

/**
 * @param {string} feature
 * @param {string} reason
 */
export function unsupportedError(feature, reason) {
  return new TypeError(`Onrush does not support ${feature}: ${reason}`);
}

/**
 * A method of Workers that always rejects.
 * @param {string} name
 * @param {string} reason
 * @returns {() => Promise<never>}
 */
export function unsupportedMethod(name, reason) {
  return () => Promise.reject(unsupportedError(`${name}()`, reason));
}

/**
 * A key or name as one segment of a path, so that it cannot address anything else.
 * @param {string} what
 * @param {unknown} value
 */
export function encodeSegment(what, value) {
  const text = typeof value !== "string" && (typeof value === "number" || value instanceof URL) ? `${value}` : value;
  if (typeof text !== "string") throw new TypeError(`invalid ${what}: expected a string, not ${typeof text}`);
  // URLs resolve `.` and `..` even if they are encoded.
  if (text === "" || text === "." || text === ".." || !text.isWellFormed()) {
    throw new TypeError(`invalid ${what} ${JSON.stringify(text)}: expected Unicode text other than "", "." and ".."`);
  }
  // The node checks the exact limit, which is lower.
  if (text.length > MAX_SEGMENT_LENGTH) throw new TypeError(`invalid ${what}: ${text.length} characters are too many`);
  return encodeURIComponent(text);
}

/**
 * Refuses other values, which `fetch` would send as "[object Object]".
 * @param {unknown} value
 * @returns {BodyInit}
 */
export function checkContent(value) {
  if (typeof value === "string" || isBytes(value) || value instanceof Blob || value instanceof ReadableStream) {
    return /** @type {BodyInit} */ (value);
  }
  throw new TypeError("invalid value: expected a string, bytes, a Blob or a stream; use JSON.stringify for other data");
}

/**
 * @param {unknown} value
 * @returns {value is ArrayBuffer | ArrayBufferView}
 */
export function isBytes(value) {
  return value instanceof ArrayBuffer || ArrayBuffer.isView(value);
}

/**
 * @param {unknown} value
 * @returns {import("./platform.js").RequestParts}
 */
export function encodeJson(value) {
  return { headers: { "content-type": "application/json" }, body: stringifyExactly(value) };
}

/**
 * Refuses what `JSON.stringify` would drop, or turn into `null` or `{}`. Only a property may be `undefined`.
 * @param {unknown} value
 * @returns {string}
 */
export function stringifyExactly(value) {
  if (value === undefined) throw inexpressible("undefined", "");
  return JSON.stringify(value, checkExpressible);
}

/**
 * @this {Record<string, unknown>}
 * @param {string} key
 * @param {unknown} value The result of `toJSON`, if there is such a method.
 */
function checkExpressible(key, value) {
  const type = typeof value;
  if (type === "string" || type === "boolean" || Number.isFinite(value)) return value;
  if (type === "number") throw inexpressible(String(value), key);
  if (value === null && this[key] instanceof Date) throw inexpressible("an invalid date", key);
  if (value === null || (value === undefined && key !== "" && !Array.isArray(this))) return value;
  if (type !== "object") throw inexpressible(type, key);

  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (kind === "Object" || kind === "Array") return value;
  throw inexpressible(kind, key);
}

/**
 * @param {string} what
 * @param {string} key
 */
function inexpressible(what, key) {
  const place = key === "" ? "" : ` (in ${JSON.stringify(key)})`;
  return new TypeError(`invalid value: JSON cannot express ${what}${place}; convert it to plain objects, arrays or text`);
}

/**
 * Seconds as a duration of the HTTP interface. Accepts text too, because variables are text.
 * @param {string} name
 * @param {number | string | undefined} seconds
 */
export function formatSeconds(name, seconds) {
  if (seconds === undefined) return undefined;
  const milliseconds = Math.ceil(Number(seconds) * 1000);
  if (!Number.isSafeInteger(milliseconds) || milliseconds <= 0) {
    throw new RangeError(`invalid ${name} ${seconds}: expected a positive number of seconds`);
  }
  return `${milliseconds}ms`;
}

/** @param {number} [limit] */
export function checkPageSize(limit = MAX_PAGE_SIZE) {
  const size = Number(limit);
  if (Number.isInteger(size) && size >= 1 && size <= MAX_PAGE_SIZE) return size;
  throw new RangeError(`invalid limit ${limit}: expected a whole number from 1 to ${MAX_PAGE_SIZE}`);
}

/** @param {unknown} value */
function isEmptyObject(value) {
  return Object.getPrototypeOf(value) === Object.prototype && Object.keys(Object(value)).length === 0;
}
