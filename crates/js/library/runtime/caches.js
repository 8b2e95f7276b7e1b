// `caches`, as on Workers. The node keeps the responses (`http_api.rs` in `onrush-cache`), and decides how long.

import { deleteHeader, getHeader, setHeader } from "../web/fetch/header-list.js";
import { defineInterface, refuseConstruction, toDictionary } from "../web/idl.js";
import { sendSmall } from "./env/small-request.js";
import { createStoredResponse, describeRequest, describeResponse } from "./transport.js";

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
    const key = describeRequest(request);
    if (!isMatchable(key, options)) return undefined;

    const sent = key.list.slice();
    deleteHeader(sent, "content-length");
    return sendSmall("GET", this.#pathOf(key), sent, null, (status, content, list) => {
      return getHeader(list, "age") === null ? undefined : createStoredResponse(status, list, content);
    });
  }

  /**
   * @param {unknown} request
   * @param {unknown} response
   */
  async put(request, response) {
    const key = describeRequest(request);
    if (key.method !== "GET") throw new TypeError(`cannot cache the response to a ${key.method} request; expected GET`);
    const state = describeResponse(response);
    if (!state) throw new TypeError("invalid second argument of put: expected a Response");
    const list = describeExchange(key, state);

    const content = await state.read(MAX_BODY_BYTES);
    // The node then only removes its earlier response.
    if (content === undefined) setHeader(list, "cache-control", "no-store");
    setHeader(list, "content-length", `${content?.length ?? 0}`);
    await sendSmall("PUT", this.#pathOf(key), list, content?.length ? content : null, () => {});
  }

  /**
   * @param {unknown} request
   * @param {unknown} [options]
   */
  async delete(request, options = undefined) {
    const key = describeRequest(request);
    return isMatchable(key, options) && sendSmall("DELETE", this.#pathOf(key), [], null, (status) => status === 204);
  }

  /** @param {CacheKey} key */
  #pathOf({ url }) {
    const name = this.#name === null ? "" : `&name=${encodeURIComponent(this.#name.toWellFormed())}`;
    return `cache?url=${encodeURIComponent(url.split("#", 1)[0])}${name}`;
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
 * @param {{ status: number, list: HeaderList }} response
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
