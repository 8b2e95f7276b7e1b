// The third argument of the handlers `scheduled` and `queue`.

import { cacheControl } from "./cache-purge.js";

/**
 * Runs a handler, and waits for all work of its `waitUntil`. Then it throws the first exception of either.
 * @param {(context: object) => unknown} handle
 */
export async function runToCompletion(handle) {
  /** @type {unknown[]} */
  const errors = [];
  /** @type {Promise<unknown>[]} */
  const pending = [];
  const waitUntil = (/** @type {unknown} */ work) => {
    pending.push(Promise.resolve(work).catch((error) => errors.push(error)));
  };

  waitUntil(Promise.try(handle, { waitUntil, passThroughOnException() {}, props: {}, cache: cacheControl }));
  while (pending.length > 0) await pending.shift();
  if (errors.length > 0) throw errors[0];
}
