// The earlier syntax of Workers: a script adds listeners instead of exporting handlers, and its bindings are globals.

/** @typedef {import("./handlers.js").Handlers} Handlers */
/** @typedef {{ waitUntil(work: unknown): void }} CallContext */
/** @typedef {((event: object) => unknown) | { handleEvent(event: object): unknown }} Listener */

/** @type {Map<string, Set<Listener>>} */
const listeners = new Map();

/**
 * Adds the globals that such a script expects. Secrets stay getters.
 * @param {object} env
 */
export function defineServiceWorkerGlobals(env) {
  for (const [name, descriptor] of Object.entries(Object.getOwnPropertyDescriptors(env))) {
    if (!(name in globalThis)) Object.defineProperty(globalThis, name, descriptor);
  }
  Object.assign(globalThis, {
    /** @type {(type: string, listener: Listener) => void} */
    addEventListener: (type, listener) => void listeners.set(type, new Set(listeners.get(type)).add(listener)),
    /** @type {(type: string, listener: Listener) => void} */
    removeEventListener: (type, listener) => void listeners.get(type)?.delete(listener),
  });
}

/**
 * A handler for each event that has a listener. Undefined if there is none.
 * @returns {Handlers | undefined}
 */
export function findListeners() {
  const handlers = Object.entries({ fetch: fireFetch, scheduled: fireScheduled, queue: fireQueue });
  const used = handlers.filter(([type]) => listeners.has(type));
  return used.length > 0 ? /** @type {Handlers} */ (Object.fromEntries(used)) : undefined;
}

/** @type {(request: unknown, env: object, context: CallContext) => unknown} */
function fireFetch(request, _env, context) {
  /** @type {unknown[]} */
  const responses = [];
  const respondWith = (/** @type {unknown} */ response) => {
    if (responses.length > 0) throw new DOMException("respondWith has already been called", "InvalidStateError");
    responses.push(response);
  };
  const event = createEvent("fetch", { request, respondWith, passThroughOnException() {} }, context);

  for (const listener of listeners.get("fetch") ?? []) {
    callListener(listener, event);
    if (responses.length > 0) return responses[0];
  }
  throw new TypeError("no listener has called respondWith, and there is no origin server to pass the request to");
}

/**
 * @param {{ noRetry(): void }} controller
 * @param {object} _env
 * @param {CallContext} context
 */
function fireScheduled(controller, _env, context) {
  return fireAll(createEvent("scheduled", { ...controller, noRetry: () => controller.noRetry() }, context));
}

/** @type {(batch: object, env: object, context: CallContext) => unknown} */
function fireQueue(batch, _env, context) {
  return fireAll(createEvent("queue", batch, context));
}

/**
 * @param {string} type
 * @param {object} members
 * @param {CallContext} context
 */
function createEvent(type, members, context) {
  return { ...members, type, waitUntil: (/** @type {unknown} */ work) => context.waitUntil(work) };
}

/** @param {{ type: string }} event */
function fireAll(event) {
  return Promise.all(Array.from(listeners.get(event.type) ?? [], (listener) => callListener(listener, event)));
}

/**
 * @param {Listener} listener
 * @param {object} event
 */
function callListener(listener, event) {
  return typeof listener === "function" ? listener(event) : listener.handleEvent(event);
}
