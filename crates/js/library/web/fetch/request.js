// Request. The call's own request fetches its headers and opens its body only when they are used.

import { host } from "../../host.js";
import { toText } from "../blob/bytes.js";
import { createDependentSignal, isAbortSignal } from "../events/internal.js";
import { defineInterface, isObject, toDictionary } from "../idl.js";
import { Body } from "./body.js";
import { toHeaderList, wrapHeaderList } from "./headers.js";
import {
  bodyOf,
  cloneBody,
  consume,
  extractBody,
  toArrayBuffer,
  toBlob,
  toFormData,
  toJson,
  toOwnBytes,
  usableBodyOf,
} from "./message.js";
import { DEFAULT_OPTIONS, INCOMING_OPTIONS, readOptions, toMethod, toRequestUrl } from "./request-init.js";

/** @typedef {import("../../host-api").HeaderList} HeaderList */
/** @typedef {ReturnType<typeof createDependentSignal>} Signal */

/**
 * @typedef {object} RequestFields
 * @property {string} method
 * @property {string} url
 * @property {HeaderList} [list] Absent in the call's request until it is used.
 * @property {import("./request-init.js").RequestOptions} [options] Absent in the call's request.
 * @property {Signal} [followedSignal]
 * @property {Signal} [signal] Depends on `followedSignal`.
 */

/** @typedef {import("./message.js").Message & RequestFields} RequestState */

/** As the constructor's first argument: the second is a finished state. */
export const FROM_STATE = Symbol();

/** @type {(value: unknown) => RequestState | undefined} */
export let findState;

export class Request {
  /** @type {RequestState} */
  #state;

  /**
   * @param {unknown} input
   * @param {unknown} [init]
   */
  constructor(input, init = undefined) {
    this.#state = input === FROM_STATE ? /** @type {RequestState} */ (init) : createRequestState(input, init);
  }

  get method() {
    return this.#state.method;
  }

  get url() {
    return this.#state.url;
  }

  get headers() {
    this.#state.headers ??= wrapHeaderList(headerListOf(this.#state), false);
    return this.#state.headers;
  }

  get signal() {
    const state = this.#state;
    state.signal ??= createDependentSignal(state.followedSignal ? [state.followedSignal] : []);
    return state.signal;
  }

  get cache() {
    return optionsOf(this.#state).cache;
  }

  get credentials() {
    return optionsOf(this.#state).credentials;
  }

  get integrity() {
    return optionsOf(this.#state).integrity;
  }

  get keepalive() {
    return optionsOf(this.#state).keepalive;
  }

  get mode() {
    return optionsOf(this.#state).mode;
  }

  get redirect() {
    return optionsOf(this.#state).redirect;
  }

  get referrer() {
    return optionsOf(this.#state).referrer;
  }

  get referrerPolicy() {
    return optionsOf(this.#state).referrerPolicy;
  }

  get destination() {
    return "";
  }

  get duplex() {
    return "half";
  }

  get isHistoryNavigation() {
    return false;
  }

  get isReloadNavigation() {
    return false;
  }

  get body() {
    return bodyOf(this.#state)?.stream ?? null;
  }

  get bodyUsed() {
    return bodyOf(this.#state)?.isUsed ?? false;
  }

  arrayBuffer() {
    return consume(this.#state, toArrayBuffer);
  }

  blob() {
    return consume(this.#state, (content) => toBlob(content, headerListOf(this.#state)));
  }

  bytes() {
    return consume(this.#state, toOwnBytes);
  }

  formData() {
    return consume(this.#state, (content) => toFormData(content, headerListOf(this.#state)));
  }

  json() {
    return consume(this.#state, toJson);
  }

  text() {
    return consume(this.#state, toText);
  }

  clone() {
    const state = this.#state;
    const body = cloneBody(state);
    const list = headerListOf(state).slice();
    return new Request(FROM_STATE, { ...state, body, list, headers: undefined, signal: undefined });
  }

  static {
    findState = (value) => (isObject(value) && #state in value ? value.#state : undefined);
  }
}

defineInterface(Request);

/**
 * The steps of the constructor. They use up the body of `input`, unless `init` has one.
 * @param {unknown} input
 * @param {unknown} dictionary
 * @returns {RequestState}
 */
export function createRequestState(input, dictionary) {
  const base = findState(input);
  const url = base ? base.url : toRequestUrl(input);
  const init = toDictionary(dictionary, "the options of Request");
  const { body: bodyInit = null, headers, method: methodInit, signal = base?.followedSignal } = init;

  const options = readOptions(init, base ? optionsOf(base) : DEFAULT_OPTIONS);
  const method = methodInit === undefined ? (base?.method ?? "GET") : toMethod(methodInit);
  if (signal !== undefined && signal !== null && !isAbortSignal(signal)) {
    throw new TypeError("invalid signal: expected an AbortSignal");
  }
  const list = headers !== undefined ? toHeaderList(headers) : base ? headerListOf(base).slice() : [];

  if ((method === "GET" || method === "HEAD") && (bodyInit ?? base?.body ?? null) !== null) {
    throw new TypeError(`a ${method} request cannot have a body`);
  }
  const body = bodyInit === null ? moveBody(base) : extractBody(bodyInit, list);
  return { method, url, body, list, options, followedSignal: signal ?? undefined };
}

/** @param {RequestState} state */
export function headerListOf(state) {
  if (!state.list) {
    state.list = host.requestHeaders();
    state.list.push("host", state.url.split("/", 3)[2]);
  }
  return state.list;
}

/** @param {RequestState} state */
export function optionsOf(state) {
  return state.options ?? INCOMING_OPTIONS;
}

/** @param {RequestState | undefined} state */
function moveBody(state) {
  const body = state && usableBodyOf(state);
  return body ? new Body(body.take()) : null;
}
