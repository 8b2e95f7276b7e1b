// Receives calls from the node, and runs their handlers.

import {
  adaptToWorker,
  describeUncaught,
  describeWrongResult,
  env,
  NO_FETCH,
  runInBackground,
} from "../runtime/handlers.js";
import { FAILED_STATUS, noteStatus } from "../runtime/request-line.js";
import { settings } from "../runtime/settings.js";
import { restoreBody } from "./bodies.js";
import { Call, currentCall, tagLines } from "./call.js";
import { callPort, Deno } from "./deno.js";
import { isStreamed } from "./internals.js";
import { completeResponse } from "./response.js";
import { CALL_HEADER } from "./transport.js";
import { Upload } from "./upload.js";
import { Request, Response } from "./web.js";
import { isAbandoned, runCommand } from "./work.js";

/** Its value is the reason. */
const FAILURE_HEADER = "x-onrush-failure";

/** Of a request that is about a call, instead of being one. */
const COMMAND_HEADER = "x-onrush-command";

/** Of the response to such a request: how the handler has ended. */
const ANSWER_HEADER = "x-onrush-answer";

/** @type {import("../runtime/handlers.js").Handlers} */
let handlers;

/** @param {typeof handlers} found */
export function serve(found) {
  handlers = found;
  Deno.serve({ hostname: "127.0.0.1", port: callPort, onListen() {}, onError: fail }, receive);
}

/**
 * @param {globalThis.Request} request
 * @param {{ completed: Promise<void> }} exchange
 */
function receive(request, exchange) {
  const token = request.headers.get(CALL_HEADER);
  // A probe of the node.
  if (token === null) return acknowledge();
  const command = request.headers.get(COMMAND_HEADER);
  if (command !== null) return runCommand(command, token).then(acknowledge);
  if (isAbandoned(token)) return acknowledge();
  return new Call(token, request, exchange).run(answer, request);
}

function acknowledge(answer = "") {
  return new Response(null, { status: 204, headers: { [ANSWER_HEADER]: answer } });
}

/**
 * Returns a promise only if it has to wait, because promises are a large part of the cost of a small call.
 * @param {Call} call
 * @param {globalThis.Request} request
 */
function answer(call, request) {
  const { work, exchange } = call;
  if (call.method !== "GET" && call.method !== "HEAD") work.upload = Upload.attach(request);
  const result = dispatch(call, request);
  if (result instanceof Response) return completeResponse(result, request, work, exchange);

  work.beginTask();
  const complete = (/** @type {globalThis.Response} */ response) => {
    work.answer ||= String(response.status);
    work.endTask();
    return completeResponse(response, request, work, exchange);
  };
  return result.then(complete, (error) => complete(fail(error)));
}

/**
 * @param {Call} call
 * @param {globalThis.Request} request
 * @returns {globalThis.Response | Promise<globalThis.Response>}
 */
function dispatch(call, request) {
  try {
    if (handlers.scheduled || handlers.queue) {
      const work = runInBackground(handlers, request, (context) => Object.assign(call, { context }).context);
      if (work) return respondAfter(work, call);
    }
    if (!handlers.fetch) return refuse(NO_FETCH);

    const result = handlers.fetch(settings.isWorker ? toWorkerRequest(request, call) : request, env, call.context);
    if (result instanceof Response) return checkResponse(result, call, request);
    return Promise.resolve(result).then((response) => checkResponse(response, call, request), fail);
  } catch (error) {
    return fail(error);
  }
}

/**
 * A copy, because the headers of Deno's request cannot be changed.
 * @param {globalThis.Request} request
 * @param {Call} call
 */
function toWorkerRequest(request, call) {
  const copy = new Request(request, { redirect: "manual" });
  const url = adaptToWorker(copy);
  if (!url) return copy;
  call.url = url;
  return new Request(url, copy);
}

/**
 * @param {Promise<void>} work It sets the call's response, perhaps before it fails.
 * @param {Call} call
 */
async function respondAfter(work, call) {
  const failure = await work.catch(fail);
  call.endHandler();
  recordStatus(call, call.response?.status ?? FAILED_STATUS);
  return /** @type {globalThis.Response} */ (call.response ?? failure);
}

/**
 * @param {unknown} response
 * @param {Call} call
 * @param {globalThis.Request} request
 */
function checkResponse(response, call, request) {
  if (!(response instanceof Response)) return refuse(describeWrongResult(response));
  if (response.status === 0) return refuse("the handler returned Response.error(); expected a response with a status");
  if (response.bodyUsed || (isStreamed(response) && response.body?.locked)) {
    return refuse("the body of the handler's response has already been read; return a clone()");
  }
  recordStatus(call, response.status);
  const restored = call.ownStreams > 0 ? restoreBody(response, request) : response;
  call.endHandler();
  return restored;
}

/**
 * @param {Call} call
 * @param {number} status
 */
function recordStatus(call, status) {
  const line = noteStatus(call, status);
  if (line) Deno[Deno.internal].core.print(tagLines(`${line}\n`), true);
}

/** @param {unknown} error */
function fail(error) {
  console.error("uncaught exception:", error);
  // Also for a thrown value without a stack.
  Object.assign(currentCall() ?? {}, { hasTrace: true });
  return refuse(describeUncaught(error));
}

/** @param {string} reason The caller sees it. */
function refuse(reason) {
  const call = currentCall();
  if (call) {
    call.work.answer = "failed";
    call.endHandler();
    recordStatus(call, call.response?.status ?? FAILED_STATUS);
  }
  return new Response(null, { status: 500, headers: { [FAILURE_HEADER]: encodeURIComponent(reason.toWellFormed()) } });
}
