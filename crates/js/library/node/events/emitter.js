// `EventEmitter`. Its state is in `_events` and `_maxListeners`, because stream packages reach into them.

import { checkType, outOfRange, withCode } from "../errors.js";
import { inspect } from "../util/inspect.js";

/** @typedef {string | symbol} Name */
/** @typedef {Function & { listener?: Function }} Listener The wrapper of `once` has the original as `listener`. */

export const errorMonitor = Symbol("events.errorMonitor");
export const captureRejectionSymbol = Symbol.for("nodejs.rejection");
const CAPTURES = Symbol("captureRejections");

/**
 * Not a class, because old code inherits with `EventEmitter.call(this)`.
 * @this {Emitter}
 * @param {{ captureRejections?: boolean }} [options]
 */
export function EventEmitter(options) {
  if (!Object.hasOwn(this, "_events")) reset(this);
  if (options?.captureRejections ?? EventEmitter.captureRejections) Reflect.set(this, CAPTURES, true);
}
EventEmitter.captureRejections = false;
/** Only reported. A call is too short for a warning about leaks to be useful. */
EventEmitter.defaultMaxListeners = 10;

/** The methods. They also work on an object whose constructor has not called `EventEmitter`. */
export class Emitter {
  /** @type {Record<Name, Listener | Listener[] | undefined> | undefined} */
  _events;
  _eventsCount = 0;
  /** @type {number | undefined} */
  _maxListeners;

  /** @type {(name: Name, listener: Listener) => this} */
  on(name, listener) {
    return add(this, name, listener, false);
  }

  /** @type {(name: Name, listener: Listener) => this} */
  prependListener(name, listener) {
    return add(this, name, listener, true);
  }

  /** @type {(name: Name, listener: Listener) => this} */
  once(name, listener) {
    this.on(name, wrapOnce(this, name, listener));
    return this;
  }

  /** @type {(name: Name, listener: Listener) => this} */
  prependOnceListener(name, listener) {
    this.prependListener(name, wrapOnce(this, name, listener));
    return this;
  }

  /** @type {(name: Name, listener: Listener) => this} */
  removeListener(name, listener) {
    checkType(listener, "function", "listener");
    const listeners = copyListeners(this, name);
    const index = listeners.findLastIndex((other) => other === listener || other.listener === listener);
    if (index < 0) return this;

    listeners.splice(index, 1);
    store(this, name, listeners);
    if (this._events?.removeListener) this.emit("removeListener", name, listener.listener ?? listener);
    return this;
  }

  /** @param {Name} [name] */
  removeAllListeners(name) {
    // The listeners of "removeListener" go last, so that they see the others go.
    const others = () => Reflect.ownKeys(this._events ?? {}).filter((other) => other !== "removeListener");
    for (const each of name === undefined ? [...others(), "removeListener"] : [name]) {
      for (const listener of copyListeners(this, each).reverse()) this.removeListener(each, listener);
    }
    return this;
  }

  /** @type {(name: Name, ...values: unknown[]) => boolean} */
  emit(name, ...values) {
    if (name === "error" && this._events?.[errorMonitor]) this.emit(errorMonitor, ...values);
    const listeners = copyListeners(this, name);
    if (name === "error" && listeners.length === 0) throw toUnhandledError(values[0]);

    for (const listener of listeners) {
      const result = listener.apply(this, values);
      if (typeof result?.then === "function" && name !== "error" && Reflect.get(this, CAPTURES)) {
        result.then(undefined, (/** @type {unknown} */ error) => reportRejection(this, error, [name, ...values]));
      }
    }
    return listeners.length > 0;
  }

  /** @param {Name} name */
  listeners(name) {
    return copyListeners(this, name).map((listener) => listener.listener ?? listener);
  }

  /** @param {Name} name */
  rawListeners(name) {
    return copyListeners(this, name);
  }

  /** @type {(name: Name, listener?: Listener) => number} */
  listenerCount(name, listener) {
    const matches = (/** @type {Listener} */ other) => !listener || other === listener || other.listener === listener;
    return copyListeners(this, name).filter(matches).length;
  }

  eventNames() {
    return Reflect.ownKeys(this._events ?? {});
  }

  /** @param {number} count */
  setMaxListeners(count) {
    checkType(count, "number", "count");
    if (!(count >= 0)) throw outOfRange("count", "at least 0", count);
    this._maxListeners = count;
    return this;
  }

  getMaxListeners() {
    return this._maxListeners ?? EventEmitter.defaultMaxListeners;
  }
}

// Enumerable, because packages mix them into other objects with `Object.assign`.
for (const name of Object.getOwnPropertyNames(Emitter.prototype)) {
  if (name !== "constructor") Reflect.set(EventEmitter.prototype, name, Reflect.get(Emitter.prototype, name));
}
Object.assign(EventEmitter.prototype, { addListener: Emitter.prototype.on, off: Emitter.prototype.removeListener });

/** `EventEmitter` with the type of a class, for `extends`. */
export const EmitterClass = /** @type {typeof Emitter} */ (/** @type {unknown} */ (EventEmitter));

/** @param {Emitter} emitter */
function reset(emitter) {
  emitter._events = Object.create(null);
  emitter._eventsCount = 0;
  emitter._maxListeners ??= undefined;
}

/** @type {(emitter: Emitter, name: Name) => Listener[]} */
function copyListeners(emitter, name) {
  const stored = emitter._events?.[name] ?? [];
  return typeof stored === "function" ? [stored] : stored.slice();
}

/** @type {(emitter: Emitter, name: Name, listeners: Listener[]) => void} */
function store(emitter, name, listeners) {
  if (!emitter._events) reset(emitter);
  const events = emitter._events ?? {};
  emitter._eventsCount += Number(listeners.length > 0) - Number(events[name] !== undefined);
  if (listeners.length === 0) delete events[name];
  else events[name] = listeners.length === 1 ? listeners[0] : listeners;
}

/** @type {<E extends Emitter>(emitter: E, name: Name, listener: Listener, isFirst: boolean) => E} */
function add(emitter, name, listener, isFirst) {
  checkType(listener, "function", "listener");
  if (emitter._events?.newListener) emitter.emit("newListener", name, listener.listener ?? listener);
  const others = copyListeners(emitter, name);
  store(emitter, name, isFirst ? [listener, ...others] : [...others, listener]);
  return emitter;
}

/** @type {(emitter: Emitter, name: Name, listener: Listener) => Listener} */
function wrapOnce(emitter, name, listener) {
  checkType(listener, "function", "listener");
  let hasRun = false;
  const wrapper = (/** @type {unknown[]} */ ...values) => {
    // An `emit` that is in progress still has the wrapper in its copy of the listeners.
    if (hasRun) return undefined;
    hasRun = true;
    emitter.removeListener(name, wrapper);
    return listener.apply(emitter, values);
  };
  return Object.assign(wrapper, { listener });
}

/** @param {unknown} value */
function toUnhandledError(value) {
  if (value instanceof Error) return value;
  const error = withCode(new Error(`Unhandled error. (${inspect(value)})`), "ERR_UNHANDLED_ERROR");
  return Object.assign(error, { context: value });
}

/** @type {(emitter: Emitter, error: unknown, event: unknown[]) => void} */
function reportRejection(emitter, error, event) {
  const handler = Reflect.get(emitter, captureRejectionSymbol);
  if (typeof handler === "function") handler.call(emitter, error, ...event);
  else emitter.emit("error", error);
}
