// The contract of handlers, which both engines share.

import { Request } from "../web/fetch.js";
import { findServiceUrl, ORIGIN_HEADER } from "./env/service.js";
import { createEnv } from "./env.js";
import { readOriginServer } from "./origin-server.js";
import { isQueueMessage, runQueue } from "./queue-consumer.js";
import { findScheduledEvent, runScheduled } from "./scheduled.js";
import { defineServiceWorkerGlobals, findListeners } from "./service-worker.js";
import { settings } from "./settings.js";
import { summarizeException } from "./stack-trace.js";

/** @typedef {(input: unknown, env: object, context: object) => unknown} Handler */
/** @typedef {{ fetch?: Handler, scheduled?: Handler, queue?: Handler }} Handlers */

const EXAMPLE = 'export default { fetch: (request) => new Response("hello") }';

export const NO_FETCH = "the function has no method fetch, and this call does not come from its schedule or queue";

/** The second argument of handlers. */
export let env = {};

/**
 * Creates what all calls have in common.
 * @param {{ isServiceWorker?: boolean }} program
 */
export function prepareCalls({ isServiceWorker }) {
  env = createEnv();
  readOriginServer();
  if (isServiceWorker) defineServiceWorkerGlobals(env);
  // By the name of Workers, libraries such as Hono know that variables are in `env`.
  const userAgent = { value: settings.isWorker ? "Cloudflare-Workers" : "Onrush", writable: true, enumerable: true };
  Object.defineProperty(Reflect.get(globalThis, "navigator"), "userAgent", userAgent);
  // Workers count on this object, although each of its properties may be missing.
  if (settings.isWorker) Object.defineProperty(Request.prototype, "cf", { value: Object.freeze({}), writable: true });
}

/** The base of a default export that is a class. */
export class WorkerEntrypoint {
  /**
   * @param {object} ctx
   * @param {object} env
   */
  constructor(ctx, env) {
    this.ctx = ctx;
    this.env = env;
  }
}

/**
 * As on Workers, each call gets its own instance of a class.
 * @param {any} Entrypoint
 * @returns {Handlers | undefined}
 */
function findClassHandlers(Entrypoint) {
  const prototype = typeof Entrypoint === "function" && !("fetch" in Entrypoint) ? Entrypoint.prototype : undefined;
  const names = ["fetch", "scheduled", "queue"].filter((name) => typeof prototype?.[name] === "function");
  // It may be a field, which only an instance has.
  if (names.length === 0 && prototype instanceof WorkerEntrypoint) names.push("fetch");
  if (names.length === 0) return undefined;

  /** @type {(name: string) => Handler} */
  const createHandler = (name) => (input, env, context) => new Entrypoint(context, env)[name](input, env, context);
  return Object.fromEntries(names.map((name) => [name, createHandler(name)]));
}

/**
 * @param {Record<string, unknown>} namespace Of the entry.
 * @param {string} name
 * @returns {Handlers}
 */
export function findHandlers(namespace, name) {
  const listeners = findListeners();
  if (listeners) return listeners;

  if (!("default" in namespace)) throw new TypeError(`${name}:1: no default export; expected: ${EXAMPLE}`);
  const exported = /** @type {Handlers | Handler | undefined} */ (namespace.default);
  const ofClass = findClassHandlers(exported);
  if (ofClass) return ofClass;

  const found = typeof exported === "function" && !("fetch" in exported) ? { fetch: exported } : exported;
  const { fetch, scheduled, queue } = /** @type {Handlers} */ (found ?? {});
  if (typeof fetch !== "function" && typeof scheduled !== "function" && typeof queue !== "function") {
    throw new TypeError(`${name}:1: the default export has no method fetch, scheduled or queue; expected: ${EXAMPLE}`);
  }
  return /** @type {Handlers} */ (found);
}

/**
 * Runs the handler `scheduled` or `queue`, and responds. Undefined if the call is for neither.
 * @param {Handlers} target
 * @param {globalThis.Request} request
 * @param {(context: object) => object} enter Makes a context that of the current call, and returns it.
 * @returns {Promise<void> | undefined}
 */
export function runInBackground(target, request, enter) {
  const event = target.scheduled && findScheduledEvent(request);
  if (event) return runScheduled(event, (context) => target.scheduled?.(event, env, enter(context)));
  if (typeof target.queue !== "function" || !isQueueMessage(request)) return undefined;
  return runQueue(request, (batch, context) => target.queue?.(batch, env, enter(context)));
}

/**
 * Gives a request the headers that Workers expect. They trust `cf-connecting-ip`, so a client must not choose it.
 * @param {globalThis.Request} request
 * @returns {string | undefined} The URL that it should have instead of its own.
 */
export function adaptToWorker(request) {
  const { headers } = request;
  const address = findClientAddress(headers);
  if (address) headers.set("cf-connecting-ip", address);
  else headers.delete("cf-connecting-ip");

  const url = findServiceUrl(request);
  if (url) headers.delete(ORIGIN_HEADER);
  return url;
}

/** @param {Headers} headers */
export function findClientAddress(headers) {
  return headers.get("x-onrush-client-address") ?? headers.get("x-forwarded-for")?.split(",").at(-1)?.trim();
}

/** @param {unknown} result Of a handler, and not a `Response`. */
export function describeWrongResult(result) {
  const actual = result === undefined || result === null ? result : `a value of type ${typeof result}`;
  return `the handler returned ${actual}; expected a Response`;
}

/** @param {unknown} error */
export function describeUncaught(error) {
  return `uncaught ${summarizeException(error)}; the function's log has the message`;
}
