// The state of one call. Calls of a process run concurrently, so it follows them as an `AsyncLocalStorage` does.

import { AsyncLocalStorage } from "node:async_hooks";
import { cacheControl } from "../runtime/cache-purge.js";
import { CallWork, processWork } from "./work.js";

/** @typedef {{ waitUntil(promise: unknown): void }} Context */

/** Precedes and follows the id of the call in a line of the log (`script/tagged_log.rs` in `onrush-process`). */
const LOG_SEPARATOR = "\x1e";

/** How long an unread body stays open if it is not known whether the call's response is still being sent. */
const UNWATCHED_BODY_MS = 30_000;

/** The node holds a body only for a while after the call's deadline. So one that is left this long is opened. */
const UNOPENED_BODY_MS = 1_000;

const calls = new AsyncLocalStorage();

/** The third argument of the handler `fetch`. */
class ExecutionContext {
  /** No caller can set any. */
  props = {};

  get cache() {
    return cacheControl;
  }

  /** @param {unknown} promise */
  waitUntil(promise) {
    const call = currentCall();
    const work = Promise.resolve(promise);
    (call?.work ?? processWork).waitUntil(work);
    call?.extend(work);
  }

  /** There is no origin server to pass a request to. */
  passThroughOnException() {}
}

export class Call {
  /** @type {Context} */
  context = new ExecutionContext();
  /**
   * Of the handlers `scheduled` and `queue`.
   * @type {Response | undefined}
   */
  response;
  /** How many streams it has that `restoreBody` must replace. Reading the `body` of any other response slows it. */
  ownStreams = 0;
  /** For `request-line.js`. */
  status = 0;
  hasTrace = false;
  /**
   * The responses that it has received. Their bodies hold connections until they are read.
   * @type {Response[] | undefined}
   */
  #received;
  /** @type {import("../runtime/env/download.js").HeldBody[] | undefined} */
  #unopened;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #openingTimer;
  #hasReturned = false;
  #pendingTasks = 0;
  #isWatched = false;

  /**
   * @param {string} token From the node. It starts with the call's id.
   * @param {Request} request
   * @param {{ completed: Promise<void> }} exchange
   */
  constructor(token, request, exchange) {
    this.token = token;
    this.method = request.method;
    this.url = request.url;
    this.exchange = exchange;
    this.work = new CallWork(token);
  }

  /**
   * @template Result
   * @param {(call: Call, request: Request) => Result} work
   * @param {Request} request
   * @returns {Result}
   */
  run(work, request) {
    return calls.run(this, work, this, request);
  }

  /** @param {Promise<unknown>} work Keeps the bodies that the call has received open. */
  extend(work) {
    // Deno tells when the response is sent only if it is asked before it has the response. That slows the call.
    if (!this.#isWatched && !this.#hasReturned) {
      this.#isWatched = true;
      this.extend(this.exchange.completed);
    }
    this.#pendingTasks += 1;
    const finish = () => {
      this.#pendingTasks -= 1;
      if (this.#pendingTasks > 0 || !(this.#received?.length || this.#unopened?.length)) return;
      setTimeout(() => this.#closeUnread(), this.#isWatched ? 0 : UNWATCHED_BODY_MS);
    };
    work.then(finish, finish);
  }

  /** @param {Promise<Response>} pending Its body is closed if the call ends without having started to read it. */
  own(pending) {
    const keep = (/** @type {Response} */ response) => {
      this.#received ??= [];
      // A stream may last for hours.
      if (this.#received.length % 64 === 63) this.#received = this.#received.filter((other) => !other.bodyUsed);
      this.#received.push(response);
    };
    this.extend(pending.then(keep));
  }

  /**
   * Returns false if the response can no longer name the body.
   * @param {import("../runtime/env/download.js").HeldBody} body
   */
  keepUnopened(body) {
    if (this.#hasReturned) return false;
    this.#unopened ??= [];
    this.#unopened.push(body);
    return true;
  }

  /** The bodies that the node still holds for the call last as long as its work. */
  endHandler() {
    this.#unopened = this.#unopened?.filter((body) => body.isUnopened);
    if (this.#unopened?.length) {
      this.extend(Promise.resolve());
      this.#openingTimer = setTimeout(() => this.#openRest(), UNOPENED_BODY_MS);
    }
    this.#hasReturned = true;
  }

  #openRest() {
    for (const body of this.#unopened?.splice(0) ?? []) body.open(true);
  }

  #closeUnread() {
    if (this.#pendingTasks > 0) return;
    clearTimeout(this.#openingTimer);
    for (const body of this.#unopened?.splice(0) ?? []) {
      if (body.isUnopened) body.cancel(new TypeError("cannot read the body: its call has ended"));
    }
    for (const response of this.#received?.splice(0) ?? []) {
      if (!response.bodyUsed && response.body?.locked === false) response.body.cancel().catch(() => {});
    }
  }
}

/** @returns {Call | undefined} Undefined at the top level, and in what it has started. */
export function currentCall() {
  return calls.getStore();
}

/**
 * What `work` starts belongs to the process, and not to the current call.
 * @template Result
 * @param {() => Result} work
 */
export function runOutsideCalls(work) {
  return calls.run(undefined, work);
}

/** @param {string} text Lines, each with its line end. */
export function tagLines(text) {
  const id = currentCall()?.token.split(" ", 1)[0];
  if (id === undefined) return text;
  const tag = `${LOG_SEPARATOR}${id}${LOG_SEPARATOR}`;
  return tag + text.replace(/\n(?!$)/g, `\n${tag}`);
}
