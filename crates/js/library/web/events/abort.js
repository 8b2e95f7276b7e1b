// `AbortController` and `AbortSignal` of the DOM Standard.

import { host } from "../../host.js";
import { defineInterface, isObject, refuseConstruction, toSequence, toSize } from "../idl.js";
import { events } from "./event.js";
import { SignalState, signals } from "./signal-state.js";
import { EventTarget, fireEvent, targets } from "./target.js";

/** Lets this module use the constructor of `AbortSignal`. */
const INTERNAL = Symbol();

export class AbortSignal extends EventTarget {
  /** @type {object | null} */
  #handler = null;
  /** @type {import("./target.js").Listener | undefined} */
  #handlerListener;

  /** @param {unknown} key */
  constructor(key = undefined) {
    if (key !== INTERNAL) refuseConstruction();
    super();
    signals.attach(this, new SignalState(() => fireEvent(this, "abort")));
  }

  /** @param {unknown} reason */
  static abort(reason = undefined) {
    const signal = createSignal();
    signals.get(signal).abort(reason);
    return signal;
  }

  /** @param {unknown} milliseconds */
  static timeout(milliseconds) {
    const signal = createSignal();
    host.startTimer(toSize(milliseconds, "the timeout"), () => {
      signals.get(signal).abort(new DOMException("The operation was aborted due to timeout", "TimeoutError"));
    });
    return signal;
  }

  /** @param {unknown} parents */
  static any(parents) {
    return createDependentSignal(toSequence(parents, "the list of signals"));
  }

  get aborted() {
    return signals.get(this).isAborted;
  }

  get reason() {
    return signals.get(this).reason;
  }

  throwIfAborted() {
    const { isAborted, reason } = signals.get(this);
    if (isAborted) throw reason;
  }

  get onabort() {
    return this.#handler;
  }

  /** A handler that replaces another keeps its place among the listeners. */
  set onabort(handler) {
    this.#handler = isObject(handler) ? handler : null;
    if (this.#handler && !this.#handlerListener) {
      this.#handlerListener = { type: "abort", callback: this.#callHandler, capture: false };
      targets.get(this).add(this.#handlerListener);
    } else if (!this.#handler && this.#handlerListener) {
      targets.get(this).remove(this.#handlerListener);
      this.#handlerListener = undefined;
    }
  }

  /** @param {unknown} event */
  #callHandler(event) {
    if (typeof this.#handler !== "function") return;
    if (Reflect.apply(this.#handler, this, [event]) === false) events.get(event).cancel();
  }
}
defineInterface(AbortSignal);

export class AbortController {
  #signal = createSignal();

  get signal() {
    return this.#signal;
  }

  /** @param {unknown} reason */
  abort(reason = undefined) {
    signals.get(this.#signal).abort(reason);
  }
}
defineInterface(AbortController);

export function createSignal() {
  return new AbortSignal(INTERNAL);
}

/**
 * A signal that is aborted when one of the parents is.
 * @param {unknown[]} parents
 * @returns {AbortSignal}
 */
export function createDependentSignal(parents) {
  const signal = createSignal();
  signals.get(signal).follow(parents.map(signals.get));
  return signal;
}
