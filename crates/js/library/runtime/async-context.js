// The stores of `AsyncLocalStorage`. The engine passes them on to promise callbacks; timers and streams do it here.

import { host } from "../host.js";

/** @typedef {import("../host-api").AsyncContext} AsyncContext */

let isInUse = false;

export function useAsyncContext() {
  isInUse = true;
}

/**
 * @param {AsyncContext} context
 * @param {Function} work
 * @param {unknown} target Its `this`.
 * @param {unknown[]} parameters
 */
export function runInContext(context, work, target, parameters) {
  const outer = host.swapAsyncContext(context);
  try {
    return Reflect.apply(work, target, parameters);
  } finally {
    host.swapAsyncContext(outer);
  }
}

/**
 * Makes a function run in the current context.
 * @param {Function} callback
 * @returns {Function}
 */
export function bindToContext(callback) {
  if (!isInUse) return callback;
  const context = host.asyncContext();
  /** @this {unknown} */
  return function (...parameters) {
    return runInContext(context, callback, this, parameters);
  };
}
