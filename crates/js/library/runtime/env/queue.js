// A function of `calls`, in the shape of a queue's producer. Each message is an asynchronous call.

import { encodeJson, formatSeconds, isBytes, readOptions } from "./input.js";
import { mapConcurrently, request } from "./platform.js";

/** @typedef {import("./platform.js").RequestParts} RequestParts */
/** @typedef {{ contentType?: string, delaySeconds?: number, path?: string, idempotencyKey?: string }} SendOptions */

/**
 * @param {string} name
 * @param {string} [queue] What the consumer sees as `batch.queue`, in place of its own name.
 */
export function createQueue(name, queue) {
  return {
    /**
     * @param {unknown} body
     * @param {SendOptions} [options]
     */
    async send(body, options) {
      return queueCall(prepareCall(name, body, options, queue));
    },

    /**
     * Checks all messages before it sends the first. If one is refused, others may have been accepted.
     * @param {Iterable<SendOptions & { body: unknown }>} messages
     * @param {{ delaySeconds?: number }} [options]
     */
    async sendBatch(messages, options) {
      const { delaySeconds } = readOptions(options, ["delaySeconds"]);
      const calls = Array.from(messages, ({ body, ...own }) =>
        prepareCall(name, body, { ...own, delaySeconds: own.delaySeconds ?? delaySeconds }, queue),
      );
      return mapConcurrently(calls, queueCall);
    },
  };
}

/**
 * @param {string} name
 * @param {unknown} message
 * @param {SendOptions | undefined} options
 * @param {string | undefined} queue
 * @returns {RequestParts}
 */
function prepareCall(name, message, options, queue) {
  const given = readOptions(options, ["contentType", "delaySeconds", "path", "idempotencyKey"]);
  const { headers, body } = encodeMessage(message, given.contentType ?? (isBytes(message) ? "bytes" : "json"));
  const delay = given.delaySeconds === 0 ? undefined : formatSeconds("delaySeconds", given.delaySeconds);
  return {
    query: { function: name, path: given.path },
    headers: { ...headers, "x-onrush-delay": delay, "idempotency-key": given.idempotencyKey, "x-queue-name": queue },
    body,
  };
}

/**
 * The format `v8` is missing, because functions in other languages could not read it.
 * @param {unknown} message
 * @param {string} format
 * @returns {RequestParts}
 */
function encodeMessage(message, format) {
  if (format === "json") return encodeJson(message);
  if (format === "text" && typeof message === "string") {
    return { headers: { "content-type": "text/plain; charset=utf-8" }, body: message };
  }
  if (format === "bytes" && isBytes(message)) {
    return { headers: { "content-type": "application/octet-stream" }, body: /** @type {BodyInit} */ (message) };
  }
  throw new TypeError(`invalid contentType ${format}: expected json, text for a string, or bytes for binary data`);
}

/**
 * @param {RequestParts} call
 * @returns {Promise<{ id: string }>}
 */
async function queueCall(call) {
  const { id } = await (await request("POST", "calls", call)).json();
  return { id };
}
