// The handler `queue`. Each message is an asynchronous call, so a batch has one message. Onrush sets `x-onrush-queue`
// only on the calls that functions send, so clients cannot reach the handler.

import { host } from "../host.js";
import { runToCompletion } from "./background-context.js";
import { formatSeconds, readOptions } from "./env/input.js";

/** @typedef {{ delaySeconds?: number }} RetryOptions */

/** A call with this status is retried, no earlier than its `retry-after`. */
const RETRY_STATUS = 503;

/** @param {Request} request */
export function isQueueMessage(request) {
  return request.headers.has("x-onrush-queue");
}

/**
 * The first `ack` or `retry` decides. Without either, the message is retried only after an exception.
 * @param {Request} request
 * @param {(batch: object, context: object) => unknown} handle
 */
export async function runQueue(request, handle) {
  /** @type {{ status: number, list: string[] } | undefined} */
  let decision;
  const ack = () => {
    decision ??= { status: 204, list: [] };
  };
  const retry = (/** @type {RetryOptions | undefined} */ options) => {
    const { delaySeconds } = readOptions(options, ["delaySeconds"]);
    if (delaySeconds) formatSeconds("delaySeconds", delaySeconds);
    decision ??= { status: RETRY_STATUS, list: delaySeconds ? ["retry-after", `${Math.ceil(delaySeconds)}`] : [] };
  };

  const message = { ...(await readMessage(request)), ack, retry };
  const queue = request.headers.get("x-queue-name") ?? request.headers.get("x-onrush-queue");
  const batch = { queue, messages: [message], ackAll: ack, retryAll: retry };
  try {
    await runToCompletion((context) => handle(batch, context));
    ack();
  } finally {
    if (decision) host.respond(decision.status, decision.list, null);
  }
}

/** @param {Request} request */
async function readMessage(request) {
  const { headers } = request;
  const id = headers.get("x-onrush-invocation") ?? "";
  const type = headers.get("content-type")?.toLowerCase() ?? "";
  const format = type.startsWith("application/json") ? "json" : type.startsWith("text/") ? "text" : "arrayBuffer";
  return {
    id,
    // A UUID of version 7 starts with the time of its creation.
    timestamp: new Date(Number.parseInt(id.replace("-", "").slice(0, 12), 16)),
    attempts: Number(headers.get("x-onrush-attempt")),
    body: await request[format](),
  };
}
