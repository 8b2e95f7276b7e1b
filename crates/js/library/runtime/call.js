// One call: chooses the handler, sends its response, and ends the call when the work of `waitUntil` is done.

import { host } from "../host.js";
import { console } from "../web/console.js";
import { findState } from "../web/fetch/request.js";
import { resetRequestLimit } from "../web/fetch/request-limit.js";
import { networkError } from "../web/fetch/transport.js";
import { cacheControl } from "./cache-purge.js";
import { isResponse, receiveRequest, recordStatus, responseStream, sendResponse } from "./exchange.js";
import {
  adaptToWorker,
  describeUncaught,
  describeWrongResult,
  env,
  findHandlers,
  NO_FETCH,
  runInBackground,
} from "./handlers.js";
import { originServer, setOwnUrl } from "./origin-server.js";
import { currentRequest, FAILED_STATUS } from "./request-line.js";
import { STATE_URL, settings } from "./settings.js";
import { reportRejections } from "./uncaught.js";

/** @typedef {import("./handlers.js").Handlers} Handlers */

/** @type {Handlers | undefined} */
export let handlers;
/** The entry, if calls have to evaluate it. */
let deferredEntry = "";

/** The handler with its response, and each promise of `waitUntil`. */
let pendingTasks = 0;
let hasResponded = false;
let outlivesClient = false;

/** The third argument of handlers. */
class ExecutionContext {
  /** No caller can set any. */
  props = {};

  get cache() {
    return cacheControl;
  }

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

/** Asks the node not to end the call when its client goes away. The node acts on this request as it is started. */
function outliveClient() {
  for (const handle of host.startRequest("POST", `${STATE_URL}/wait-until`, [])) host.close(handle);
}

/**
 * Called by the engine for a request of a binding that has no response.
 * @param {string} reason
 * @returns {never}
 */
export function throwStateFailure(reason) {
  throw networkError(STATE_URL, reason);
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
  handlers = findHandlers(namespace, name);
}

/**
 * @param {string} method
 * @param {string} url
 */
export function serve(method, url) {
  pendingTasks = 1;
  hasResponded = false;
  outlivesClient = false;
  responseStream.isCancelled = false;
  currentContext = context;
  currentRequest.method = method;
  currentRequest.url = url;
  currentRequest.status = 0;
  currentRequest.hasTrace = false;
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
  if (pendingTasks === 0) return finishCall();
  const message = hasResponded
    ? "a promise of waitUntil never settles"
    : "the handler waits for a promise that never settles, or its response has a stream that never ends";
  reportRejections();
  console.error(message);
  currentRequest.hasTrace = true;
  recordStatus(FAILED_STATUS);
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
  const work = target.scheduled || target.queue ? runInBackground(target, request, enter) : undefined;
  if (work) return work;
  if (!target.fetch) return void host.failCall(NO_FETCH);

  const serviceUrl = settings.isWorker && adaptToWorker(request);
  if (serviceUrl) Object.assign(findState(request) ?? {}, { url: serviceUrl });
  if (originServer !== "") setOwnUrl(request.url);
  const result = target.fetch(request, env, context);
  if (isResponse(result)) return sendResponse(result, method);
  return Promise.resolve(result).then((response) => {
    return isResponse(response) ? sendResponse(response, method) : host.failCall(describeWrongResult(response));
  });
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
  // Also for a thrown value without a stack.
  if (currentRequest.status === 0) currentRequest.hasTrace = true;
  host.failCall(describeUncaught(error));
  finishResponse();
}

function finishResponse() {
  if (currentRequest.status === 0) recordStatus(FAILED_STATUS);
  hasResponded = true;
  finishTask();
}

function finishTask() {
  pendingTasks -= 1;
  // No promise stands for what the source of a cancelled stream still does, so the call lasts until nothing is left.
  if (pendingTasks === 0 && !responseStream.isCancelled) finishCall();
}

function finishCall() {
  reportRejections();
  host.finishCall();
}
