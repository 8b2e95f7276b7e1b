// `caches`, as on Workers. The node keeps the responses (`cache_api.rs` in `onrush-wasm`), and decides how long.

import { concatenate } from "../web/blob/bytes.js";
import { Body, toReader } from "../web/fetch/body.js";
import { deleteHeader, getHeader, setHeader } from "../web/fetch/header-list.js";
import { usableBodyOf } from "../web/fetch/message.js";
import { findState, headerListOf } from "../web/fetch/request.js";
import { toRequestUrl } from "../web/fetch/request-init.js";
import { createResponse, isNullBodyStatus, isResponse, stateOf } from "../web/fetch/response.js";
import { STATUS_TEXTS } from "../web/fetch/status-text.js";
import { defineInterface, refuseConstruction, toDictionary } from "../web/idl.js";
import { sendSmall } from "./env/small-request.js";

/** @typedef {import("../host-api").HeaderList} HeaderList */
/** @typedef {{ method: string, url: string, list: HeaderList }} CacheKey */

/** As in `onrush-cache`. */
const MAX_BODY_BYTES = 8 << 20;

const STATUS_HEADER = "x-onrush-status";
const REQUEST_HEADER_PREFIX = "x-onrush-request-";

/** As the constructor's first argument: the second is the cache's name. */
const FROM_NAME = Symbol();

export class Cache {
  /** @type {string | null} Null for the default cache. */
  #name;

  /**
   * @param {unknown} token
   * @param {string | null} name
   */
  constructor(token, name) {
    if (token !== FROM_NAME) refuseConstruction();
    this.#name = name;
  }

  /**
   * @param {unknown} request
   * @param {unknown} [options]
   */
  async match(request, options = undefined) {
    const key = toCacheKey(request);
    if (!isMatchable(key, options)) return undefined;

    const sent = key.list.slice();
    deleteHeader(sent, "content-length");
    return sendSmall("GET", this.#pathOf(key), sent, null, (status, content, list) => {
      if (getHeader(list, "age") === null) return undefined;
      const body = isNullBodyStatus(status) ? null : new Body(content);
      return createResponse({ status, statusText: STATUS_TEXTS[status], list, body, isImmutable: true });
    });
  }

  /**
   * @param {unknown} request
   * @param {unknown} response
   */
  async put(request, response) {
    const key = toCacheKey(request);
    if (key.method !== "GET") throw new TypeError(`cannot cache the response to a ${key.method} request; expected GET`);
    if (!isResponse(response)) throw new TypeError("invalid second argument of put: expected a Response");
    const state = stateOf(response);
    const list = describeExchange(key, state);

    const content = await readContent(usableBodyOf(state)?.take() ?? "");
    if (content === undefined) {
      await this.delete(key.url);
      return;
    }
    setHeader(list, "content-length", `${content.length}`);
    await sendSmall("PUT", this.#pathOf(key), list, content.length > 0 ? content : null, () => {});
  }

  /**
   * @param {unknown} request
   * @param {unknown} [options]
   */
  async delete(request, options = undefined) {
    const key = toCacheKey(request);
    return isMatchable(key, options) && sendSmall("DELETE", this.#pathOf(key), [], null, (status) => status === 204);
  }

  /** @param {CacheKey} key */
  #pathOf({ url }) {
    return `cache?${encodeURIComponent(JSON.stringify([this.#name, url.split("#", 1)[0]]))}`;
  }
}
defineInterface(Cache);

const defaultCache = new Cache(FROM_NAME, null);

export class CacheStorage {
  constructor() {
    refuseConstruction();
  }

  get default() {
    return defaultCache;
  }

  /** @param {unknown} name */
  async open(name) {
    return new Cache(FROM_NAME, `${name}`);
  }
}
defineInterface(CacheStorage);

/** @type {CacheStorage} */
export const caches = Object.create(CacheStorage.prototype);

/**
 * Leaves the body of a request unused.
 * @param {unknown} request
 * @returns {CacheKey}
 */
function toCacheKey(request) {
  const state = findState(request);
  if (!state) return { method: "GET", url: toRequestUrl(request), list: [] };
  return { method: state.method, url: state.url, list: headerListOf(state) };
}

/**
 * @param {CacheKey} key
 * @param {unknown} options
 */
function isMatchable(key, options) {
  const { ignoreMethod, ...others } = toDictionary(options, "the options of the cache");
  const unknown = Object.keys(others).find((name) => others[name]);
  if (unknown) throw new TypeError(`the cache does not support the option ${unknown}, only ignoreMethod`);
  return key.method === "GET" || Boolean(ignoreMethod);
}

/**
 * The response's headers, its status, and the request's headers that it varies by.
 * @param {CacheKey} key
 * @param {import("../web/fetch/response.js").ResponseState} response
 * @returns {HeaderList}
 */
function describeExchange(key, { status, list }) {
  if (status === 0 || status === 206) throw new TypeError(`cannot cache a response with the status ${status}`);
  const described = list.slice();
  setHeader(described, STATUS_HEADER, `${status}`);

  const names = (getHeader(list, "vary") ?? "").split(",").map((name) => name.trim().toLowerCase());
  if (names.includes("*")) throw new TypeError("cannot cache a response with vary: *");
  for (const [index, name] of key.list.entries()) {
    if (index % 2 === 0 && names.includes(name)) described.push(REQUEST_HEADER_PREFIX + name, key.list[index + 1]);
  }
  return described;
}

/**
 * Undefined if the body is too large for the cache.
 * @param {ReturnType<Body["take"]>} source
 */
async function readContent(source) {
  const reader = toReader(source);
  const chunks = [];
  let size = 0;
  for (let chunk = await reader.read(); chunk !== null; chunk = await reader.read()) {
    chunks.push(chunk);
    size += chunk.length;
    if (size > MAX_BODY_BYTES) {
      reader.cancel();
      return undefined;
    }
  }
  return concatenate(chunks);
}
