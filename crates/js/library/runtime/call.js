// One call: chooses the handler, sends its response, and ends the call when the work of `waitUntil` is done.

import { host } from "../host.js";
import { console } from "../web/console.js";
import { Request } from "../web/fetch/request.js";
import { resetRequestLimit } from "../web/fetch/request-limit.js";
import { outliveClient } from "./env/platform.js";
import { restoreServiceUrl } from "./env/service.js";
import { createEnv } from "./env.js";
import { isResponse, receiveRequest, sendResponse } from "./exchange.js";
import { originServer, readOriginServer, setOwnOrigin } from "./origin-server.js";
import { isQueueMessage, runQueue } from "./queue-consumer.js";
import { findScheduledEvent, runScheduled } from "./scheduled.js";
import { defineServiceWorkerGlobals, findListeners } from "./service-worker.js";
import { settings } from "./settings.js";
import { summarizeException } from "./stack-trace.js";
import { reportRejections } from "./uncaught.js";

/** @typedef {(input: unknown, env: object, context: object) => unknown} Handler */
/** @typedef {{ fetch?: Handler, scheduled?: Handler, queue?: Handler }} Handlers */

const EXAMPLE = 'export default { fetch: (request) => new Response("hello") }';

/** @type {Handlers | undefined} */
export let handlers;
/** The entry, if calls have to evaluate it. */
let deferredEntry = "";
export let env = {};

/** The handler with its response, and each promise of `waitUntil`. */
let pendingTasks = 0;
let hasResponded = false;
let outlivesClient = false;

/** The third argument of handlers. */
class ExecutionContext {
  /** No caller can set any. */
  props = {};

  /** @param {unknown} promise */
  waitUntil(promise) {
    if (!outlivesClient) outliveClient();
    outlivesClient = true;
    pendingTasks += 1;
    // One step later, so that the promise's other callbacks can still extend the call.
    Promise.resolve(promise)
      .catch((error) => console.error("waitUntil:", error))
      .then(finishTask);
  }

  /** There is no origin server to pass a request to. */
  passThroughOnException() {}
}

const context = new ExecutionContext();

/**
 * The third argument of the current call's handler.
 * @type {{ waitUntil(promise: unknown): void }}
 */
export let currentContext = context;

/**
 * Creates what all calls have in common.
 * @param {import("./bundle.js").Program} program
 */
export function prepareCalls({ isServiceWorker }) {
  env = createEnv();
  readOriginServer();
  if (isServiceWorker) defineServiceWorkerGlobals(env);
  if (!settings.isWorker) return;

  // Workers count on this object, although each of its properties may be missing.
  Object.defineProperty(Request.prototype, "cf", { value: Object.freeze({}), writable: true });
  // By this name, libraries such as Hono know that variables are in `env`.
  Reflect.set(Reflect.get(globalThis, "navigator"), "userAgent", "Cloudflare-Workers");
}

/** @param {string} entry */
export function deferHandlers(entry) {
  deferredEntry = entry;
}

/**
 * @param {Record<string, unknown>} namespace
 * @param {string} name
 */
export function useHandlers(namespace, name) {
  handlers = findListeners();
  if (handlers) return;

  if (!("default" in namespace)) throw new TypeError(`${name}:1: no default export; expected: ${EXAMPLE}`);
  const exported = /** @type {Handlers | Handler | undefined} */ (namespace.default);
  if (typeof exported === "function" && !("fetch" in exported) && exported.prototype?.fetch) {
    throw new TypeError(`${name}:1: the default export is a class; export an instance of it`);
  }
  const found = typeof exported === "function" && !("fetch" in exported) ? { fetch: exported } : exported;
  const { fetch, scheduled, queue } = /** @type {Handlers} */ (found ?? {});
  if (typeof fetch !== "function" && typeof scheduled !== "function" && typeof queue !== "function") {
    throw new TypeError(`${name}:1: the default export has no method fetch, scheduled or queue; expected: ${EXAMPLE}`);
  }
  handlers = /** @type {Handlers} */ (found);
}

/**
 * @param {string} method
 * @param {string} url
 */
export function serve(method, url) {
  pendingTasks = 1;
  hasResponded = false;
  outlivesClient = false;
  currentContext = context;
  resetRequestLimit();
  try {
    const result = handlers ? dispatch(handlers, method, url) : evaluateAndDispatch(method, url);
    if (result) result.then(finishResponse, fail);
    else finishResponse();
  } catch (error) {
    fail(error);
  }
}

/** Called when there is no timer or I/O left that could settle what the call waits for. */
export function abandonCall() {
  const message = hasResponded
    ? "a promise of waitUntil never settles"
    : "the handler waits for a promise that never settles, or its response has a stream that never ends";
  reportRejections();
  console.error(message);
  host.failCall(message);
}

/**
 * @param {string} method
 * @param {string} url
 * @returns {Promise<void>}
 */
async function evaluateAndDispatch(method, url) {
  useHandlers(await import(deferredEntry), deferredEntry);
  await dispatch(handlers ?? {}, method, url);
}

/**
 * Returns a promise only if it has to wait, because promises are a large part of the cost of a small call.
 * @param {Handlers} target
 * @param {string} method
 * @param {string} url
 * @returns {Promise<void> | undefined}
 */
function dispatch(target, method, url) {
  const request = receiveRequest(method, url);
  const event = target.scheduled && findScheduledEvent(request);
  if (event) return runScheduled(event, (ownContext) => target.scheduled?.(event, env, enter(ownContext)));
  if (typeof target.queue === "function" && isQueueMessage(request)) {
    return runQueue(request, (batch, ownContext) => target.queue?.(batch, env, enter(ownContext)));
  }
  if (!target.fetch) {
    host.failCall("the function has no method fetch, and this call does not come from its schedule or queue");
    return undefined;
  }

  if (settings.isWorker) {
    setClientAddress(request.headers);
    restoreServiceUrl(request);
  }
  if (originServer !== "") setOwnOrigin(request.url);
  const result = target.fetch(request, env, context);
  if (isResponse(result)) return sendResponse(result, method);
  return Promise.resolve(result).then((response) => {
    if (isResponse(response)) return sendResponse(response, method);
    const actual = response === undefined || response === null ? response : `a value of type ${typeof response}`;
    return host.failCall(`the handler returned ${actual}; expected a Response`);
  });
}

/**
 * Workers trust this header, so a client must not be able to choose it.
 * @param {Headers} headers
 */
function setClientAddress(headers) {
  const address = findClientAddress(headers);
  if (address) headers.set("cf-connecting-ip", address);
  else headers.delete("cf-connecting-ip");
}

/** @param {Headers} headers */
export function findClientAddress(headers) {
  return headers.get("x-onrush-client-address") ?? headers.get("x-forwarded-for")?.split(",").at(-1)?.trim();
}

/**
 * Makes a context that of the current call.
 * @param {object} ownContext
 */
export function enter(ownContext) {
  currentContext = /** @type {typeof currentContext} */ (ownContext);
  return ownContext;
}

/** @param {unknown} error */
function fail(error) {
  console.error("uncaught exception:", error);
  host.failCall(`uncaught ${summarizeException(error)}; the function's log has the message`);
  finishResponse();
}

function finishResponse() {
  hasResponded = true;
  finishTask();
}

function finishTask() {
  pendingTasks -= 1;
  if (pendingTasks > 0) return;
  reportRejections();
  host.finishCall();
}
