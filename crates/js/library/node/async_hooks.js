// `node:async_hooks`, as on Workers: `AsyncLocalStorage` and `AsyncResource`, without hooks and ids.

import { host } from "../host.js";
import { bindToContext, runInContext, useAsyncContext } from "../runtime/async-context.js";
import { checkType } from "./errors.js";

export class AsyncLocalStorage {
  #defaultValue;
  /** Stands for this storage in contexts. */
  #key = Symbol();

  /** @param {{ defaultValue?: unknown, name?: string }} [options] */
  constructor({ defaultValue, name = "" } = {}) {
    useAsyncContext();
    this.#defaultValue = defaultValue;
    this.name = name;
  }

  /** @param {Function} callback */
  static bind(callback) {
    return AsyncResource.bind(callback);
  }

  static snapshot() {
    return AsyncResource.bind((/** @type {Function} */ callback, ...parameters) => callback(...parameters));
  }

  getStore() {
    const context = host.asyncContext();
    return context?.has(this.#key) ? context.get(this.#key) : this.#defaultValue;
  }

  /**
   * @param {unknown} store
   * @param {Function} callback
   * @param {unknown[]} parameters
   */
  run(store, callback, ...parameters) {
    checkType(callback, "function", "callback");
    return runInContext(this.#contextWith(store), callback, undefined, parameters);
  }

  /**
   * @param {Function} callback
   * @param {unknown[]} parameters
   */
  exit(callback, ...parameters) {
    return this.run(undefined, callback, ...parameters);
  }

  /**
   * Lasts until the current callback returns, or the enclosing `run`.
   * @param {unknown} store
   */
  enterWith(store) {
    host.swapAsyncContext(this.#contextWith(store));
  }

  disable() {
    this.#key = Symbol();
  }

  /**
   * A context never changes, because callbacks share it.
   * @param {unknown} store
   */
  #contextWith(store) {
    return new Map(host.asyncContext()).set(this.#key, store);
  }
}

export class AsyncResource {
  #context = host.asyncContext();

  /**
   * @param {Function} callback
   * @param {string} [_type]
   * @param {unknown} [target]
   */
  static bind(callback, _type, target) {
    checkType(callback, "function", "callback");
    useAsyncContext();
    const bound = bindToContext(target === undefined ? callback : callback.bind(target));
    return Object.defineProperty(bound, "length", { value: callback.length });
  }

  /**
   * @param {Function} callback
   * @param {unknown} [target]
   */
  bind(callback, target) {
    return this.runInAsyncScope(AsyncResource.bind, undefined, callback, undefined, target);
  }

  /**
   * @param {Function} callback
   * @param {unknown} [target]
   * @param {unknown[]} parameters
   */
  runInAsyncScope(callback, target, ...parameters) {
    return runInContext(this.#context, callback, target, parameters);
  }

  /** Only hooks would notice it. */
  emitDestroy() {
    return this;
  }
}

export default { AsyncLocalStorage, AsyncResource };
