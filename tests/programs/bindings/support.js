// What the tests of the bindings share.

export { equal, fails, suite } from "../../../crates/js/tests/library/harness.js";

/**
 * @typedef {object} Env
 * @property {string} GREETING
 * @property {string} API_KEY
 * @property {Fetcher} ASSETS
 * @property {KVNamespace} MY_DATA
 * @property {R2Bucket} MY_DATA_BUCKET
 * @property {KVNamespace & Fetcher & Queue} PEER
 * @property {Workflow} ORDER
 * @property {Workflow} DOOMED
 * @property {Workflow} ZIP
 */

/** In the order of their bytes. */
export const AWKWARD_KEYS = ["../up", "/a//b/", "100%", "a b+c", "a%2Fb", "a/../b", "a/./b", "q?x=1&y#z", "ü\\/😀"];

const POLL_MS = 20;

/**
 * Polls until there is a value. The function's timeout is the limit.
 * @template Value
 * @param {() => Promise<Value | null | false>} read
 * @returns {Promise<Value>}
 */
export async function until(read) {
  for (;;) {
    const value = await read();
    if (value) return value;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

/** @param {string[]} chunks */
export function streamOf(...chunks) {
  return new ReadableStream({
    start(controller) {
      for (const chunk of chunks) controller.enqueue(new TextEncoder().encode(chunk));
      controller.close();
    },
  });
}

/**
 * For arguments that the types forbid.
 * @param {unknown} value
 */
export const invalid = (value) => /** @type {never} */ (value);
