// URL of the URL Standard. The engine parses, and this class keeps the parts.
// biome-ignore-all lint/complexity/noArguments: Web IDL tells a missing argument from `undefined`.

import { defineInterface, requireArguments } from "../idl.js";
import { parseUrl, updateUrl } from "./parser.js";
import { HASH, HOST, HOSTNAME, HREF, ORIGIN, PASSWORD, PATHNAME, PORT, PROTOCOL, SEARCH, USERNAME } from "./parts.js";
import { bindSearchParams, pairsOf, URLSearchParams } from "./search-params.js";
import { serializeUrlencoded } from "./urlencoded.js";

export class URL {
  #parts;
  /** @type {URLSearchParams | undefined} */
  #params;
  /**
   * Parameters that have changed. They are serialized on demand, so that adding many takes linear time.
   * @type {URLSearchParams | undefined}
   */
  #changedParams;

  /**
   * @param {unknown} url
   * @param {unknown} [base]
   */
  constructor(url, base = undefined) {
    requireArguments(arguments.length, 1, "URL");
    this.#parts = parseOrThrow(`${url}`, toBase(base));
  }

  /**
   * @param {unknown} url
   * @param {unknown} [base]
   */
  static canParse(url, base = undefined) {
    requireArguments(arguments.length, 1, "URL.canParse");
    return parseUrl(`${url}`, toBase(base)) !== undefined;
  }

  /**
   * @param {unknown} url
   * @param {unknown} [base]
   */
  static parse(url, base = undefined) {
    requireArguments(arguments.length, 1, "URL.parse");
    const parts = parseUrl(`${url}`, toBase(base));
    return parts ? new URL(parts[HREF]) : null;
  }

  get href() {
    return this.#currentParts()[HREF];
  }

  set href(value) {
    this.#parts = parseOrThrow(`${value}`, undefined);
    this.#resetParams();
  }

  get origin() {
    return this.#parts[ORIGIN];
  }

  get protocol() {
    return this.#currentParts()[PROTOCOL];
  }

  set protocol(value) {
    this.#update("protocol", value);
  }

  get username() {
    return this.#currentParts()[USERNAME];
  }

  set username(value) {
    this.#update("username", value);
  }

  get password() {
    return this.#currentParts()[PASSWORD];
  }

  set password(value) {
    this.#update("password", value);
  }

  get host() {
    return this.#currentParts()[HOST];
  }

  set host(value) {
    this.#update("host", value);
  }

  get hostname() {
    return this.#currentParts()[HOSTNAME];
  }

  set hostname(value) {
    this.#update("hostname", value);
  }

  get port() {
    return this.#currentParts()[PORT];
  }

  set port(value) {
    this.#update("port", value);
  }

  get pathname() {
    return this.#currentParts()[PATHNAME];
  }

  set pathname(value) {
    this.#update("pathname", value);
  }

  get search() {
    return this.#currentParts()[SEARCH];
  }

  set search(value) {
    this.#update("search", value);
    this.#resetParams();
  }

  get searchParams() {
    if (!this.#params) {
      this.#params = new URLSearchParams();
      this.#resetParams();
    }
    return this.#params;
  }

  get hash() {
    return this.#currentParts()[HASH];
  }

  set hash(value) {
    this.#update("hash", value);
  }

  toString() {
    return this.#currentParts()[HREF];
  }

  toJSON() {
    return this.#currentParts()[HREF];
  }

  #currentParts() {
    if (this.#changedParams) {
      const search = serializeUrlencoded(pairsOf(this.#changedParams));
      this.#parts = updateUrl(this.#parts[HREF], "search", search) ?? this.#parts;
      this.#changedParams = undefined;
    }
    return this.#parts;
  }

  /**
   * @param {string} part
   * @param {unknown} value
   */
  #update(part, value) {
    const text = `${value}`;
    this.#parts = updateUrl(this.#currentParts()[HREF], part, text) ?? this.#parts;
  }

  #resetParams() {
    this.#changedParams = undefined;
    if (!this.#params) return;
    bindSearchParams(this.#params, this.#parts[SEARCH], () => {
      this.#changedParams = this.#params;
    });
  }
}

defineInterface(URL);

/**
 * @param {string} url
 * @param {string | undefined} base
 */
export function parseOrThrow(url, base) {
  const parts = parseUrl(url, base);
  if (parts) return parts;
  const detail = base === undefined ? ": expected an absolute URL with a valid host" : ` with base "${base}"`;
  // Packages recognize the error by Node's code, or by the first two words.
  throw Object.assign(new TypeError(`Invalid URL "${url}"${detail}`), { code: "ERR_INVALID_URL" });
}

/** @param {unknown} base */
function toBase(base) {
  return base === undefined ? undefined : `${base}`;
}
