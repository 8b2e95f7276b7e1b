// What a bucket returns: the description of an object, with or without its content.

import { host } from "../../host.js";
import { withoutByteOrderMark } from "../../web/blob/bytes.js";
import { getHeader } from "../../web/fetch/header-list.js";
import { settings } from "../settings.js";
import { toResponse } from "../transport.js";
import { HeldBody } from "./download.js";

/** @typedef {Partial<Record<keyof typeof STORED_HEADERS, string>>} HttpMetadata */
/** @typedef {{ offset: number, length: number }} ByteRange */

/**
 * @typedef {object} ObjectDescription
 * @property {string} key
 * @property {number} size Of the whole object.
 * @property {string} digest The SHA-256 in hex.
 * @property {Date} uploaded
 * @property {HttpMetadata} httpMetadata
 * @property {Record<string, string>} [customMetadata]
 * @property {ByteRange} [range]
 */

/** The headers that are stored with an object, by their names in `httpMetadata`. */
export const STORED_HEADERS = {
  contentType: "content-type",
  contentDisposition: "content-disposition",
  contentEncoding: "content-encoding",
  cacheControl: "cache-control",
};

const STORED_PAIRS = Object.entries(STORED_HEADERS);

const BEYOND_LATIN_1 = /[\u0100-\uffff]/;

export class R2Object {
  /** @param {ObjectDescription} description */
  constructor({ key, size, digest, uploaded, httpMetadata, customMetadata = {}, range }) {
    this.key = key;
    this.size = size;
    this.etag = digest;
    this.httpEtag = `"${digest}"`;
    this.version = digest;
    this.uploaded = uploaded;
    this.httpMetadata = httpMetadata;
    this.customMetadata = customMetadata;
    this.checksums = new R2Checksums(digest);
    this.range = range;
    this.storageClass = "Standard";
  }

  /** @param {Headers} headers */
  writeHttpMetadata(headers) {
    for (const [name, value] of Object.entries(toHeaders(this.httpMetadata))) headers.set(name, value);
  }
}

export class R2ObjectBody extends R2Object {
  #download;
  /** @type {Response | undefined} */
  #response;

  /**
   * @param {ObjectDescription} description
   * @param {import("./download.js").Download} download
   */
  constructor(description, download) {
    super(description);
    this.#download = download;
  }

  get body() {
    return this.#open(false).body;
  }

  get bodyUsed() {
    return this.#response?.bodyUsed ?? false;
  }

  arrayBuffer() {
    return this.#open(true).arrayBuffer();
  }

  bytes() {
    return this.#open(true).bytes();
  }

  async text() {
    const { source } = this.#download;
    const direct = !this.#response && source instanceof HeldBody && source.readText();
    if (!direct) return await this.#open(true).text();
    // An empty body stands for the one that is used up.
    this.#download.source = new Uint8Array();
    const [text] = await Promise.all([direct, this.#open(true).text()]);
    return withoutByteOrderMark(text);
  }

  async json() {
    return JSON.parse(await this.text());
  }

  blob() {
    return this.#open(true).blob();
  }

  /** @param {boolean} isReadWhole */
  #open(isReadWhole) {
    this.#response ??= toResponse(this.#download, isReadWhole);
    return this.#response;
  }
}

/** Decodes on demand, because a list has up to 1,000 objects. */
class R2Checksums {
  #digest;

  /** @param {string} digest */
  constructor(digest) {
    this.#digest = digest;
  }

  get sha256() {
    return Uint8Array.fromHex(this.#digest).buffer;
  }

  toJSON() {
    return { sha256: this.#digest };
  }
}

/**
 * @param {string} key
 * @param {number} size
 * @param {import("../../host-api").HeaderList} list Of a download.
 * @returns {ObjectDescription}
 */
export function describeObject(key, size, list) {
  const headers = { get: (/** @type {string} */ name) => getHeader(list, name) };
  const uploaded = new Date(headers.get("last-modified") ?? 0);
  const httpMetadata = fromHeaders(headers);
  // Workers have defaults of their own.
  if (settings.isWorker && headers.get("defaulted-header") === "cache-control") delete httpMetadata.cacheControl;
  const custom = headers.get("custom-metadata");
  const customMetadata = custom === null ? {} : JSON.parse(custom);
  return { key: String(key), size, digest: readDigest(headers), uploaded, httpMetadata, customMetadata };
}

/**
 * The value of `custom-metadata`: JSON in ASCII. Undefined if there is nothing to store.
 * @param {Record<string, string>} metadata
 */
export function formatCustomMetadata(metadata) {
  if (Object.keys(metadata).length === 0) return undefined;
  const escapeUnit = (/** @type {string} */ unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(metadata).replace(/[\x7f-\uffff]/g, escapeUnit);
}

/** @param {Pick<Headers, "get">} headers */
export function readDigest(headers) {
  return (headers.get("etag") ?? "").replaceAll('"', "");
}

/**
 * @param {Pick<Headers, "get">} headers
 * @returns {HttpMetadata}
 */
export function fromHeaders(headers) {
  /** @type {Record<string, string>} */
  const metadata = {};
  for (const [field, name] of STORED_PAIRS) {
    const value = headers.get(name);
    if (value !== null) metadata[field] = decodeValue(value);
  }
  return metadata;
}

/**
 * @param {Record<string, string | undefined>} metadata
 * @returns {Record<string, string>}
 */
export function toHeaders(metadata) {
  const given = STORED_PAIRS.filter(([field]) => metadata[field]);
  return Object.fromEntries(given.map(([field, name]) => [name, encodeValue(String(metadata[field]))]));
}

/**
 * Text beyond Latin-1, such as a Japanese file name, is sent as UTF-8, which browsers understand.
 * @param {string} text
 */
function encodeValue(text) {
  return BEYOND_LATIN_1.test(text) ? String.fromCharCode(...host.encodeText(text)) : text;
}

/** @param {string} value Each character is one byte. */
function decodeValue(value) {
  if (!/[\x80-\xff]/.test(value)) return value;
  const text = host.decodeText(Uint8Array.from(value, (byte) => byte.charCodeAt(0)));
  return encodeValue(text) === value ? text : value;
}
