// What is left to do of each call, and the node's questions about that. Its side is `script/engine_call.rs` in
// `onrush-process`.

/** @typedef {import("./upload.js").Upload} Upload */

/** A call is remembered only in case the node's command has overtaken it, which is a matter of moments. */
const MAX_ABANDONED = 4_096;

/**
 * The calls that are not idle, by their tokens.
 * @type {Map<string, CallWork>}
 */
const pendingCalls = new Map();

/**
 * The tokens of calls whose callers have gone, and that were not pending then. The oldest is first.
 * @type {Set<string>}
 */
const abandoned = new Set();

/**
 * The calls whose callers have gone, until the node has asked for their end.
 * @type {Map<string, CallWork>}
 */
const leftCalls = new Map();

export class CallWork {
  /** The status of the response, or `failed`, once the handler has ended. */
  answer = "";
  /** @type {Upload | undefined} */
  upload;
  #token;
  /** The handler, and each promise of `waitUntil`. */
  #tasks = 0;
  #isSending = false;
  #isStopped = false;
  /** @type {PromiseWithResolvers<void> | undefined} */
  #change;

  /** @param {string} token */
  constructor(token) {
    this.#token = token;
  }

  get isPending() {
    return this.#hasTasks || (this.#isSending && !this.#isStopped);
  }

  get #hasTasks() {
    return this.#tasks > 0 && !this.#isStopped;
  }

  beginTask() {
    this.#tasks += 1;
    this.#update();
  }

  endTask() {
    this.#tasks -= 1;
    this.#update();
  }

  /** @param {unknown} promise */
  waitUntil(promise) {
    this.beginTask();
    // One step later, so that the promise's other callbacks can still extend the call.
    Promise.resolve(promise)
      .catch((error) => console.error("waitUntil:", error))
      .then(() => this.endTask());
  }

  /** @param {Promise<void>} sent Until then, the response's stream may call `waitUntil`. */
  waitForStream(sent) {
    this.#isSending = true;
    this.#update();
    const finish = () => {
      this.#isSending = false;
      this.#update();
    };
    sent.then(finish, finish);
  }

  stop() {
    this.#isStopped = true;
    this.#update();
  }

  async untilTasksEnd() {
    while (this.#hasTasks) await this.#nextChange();
  }

  async untilIdle() {
    while (this.isPending) await this.#nextChange();
  }

  /** Settles once the tasks need nothing more from the connection of the call. */
  async receiveUpload() {
    if (this.#hasTasks) await this.upload?.receiveRest(this.untilTasksEnd());
  }

  #nextChange() {
    this.#change ??= Promise.withResolvers();
    return this.#change.promise;
  }

  #update() {
    if (this.isPending) pendingCalls.set(this.#token, this);
    else pendingCalls.delete(this.#token);
    this.#change?.resolve();
    this.#change = undefined;
  }
}

/** The work of the top level and of intervals. Only the end of the process waits for it. */
export const processWork = new CallWork("");

export async function finishWork() {
  await Promise.all(Array.from(pendingCalls.values(), (work) => work.untilTasksEnd()));
}

/** @param {string} token Of a call that arrives. The node would not count its work. */
export function isAbandoned(token) {
  return abandoned.size > 0 && abandoned.delete(token);
}

/**
 * @param {string} command
 * @param {string} token
 * @returns {Promise<string>} The call's answer, as far as it is known.
 */
export async function runCommand(command, token) {
  const work = pendingCalls.get(token) ?? leftCalls.get(token);
  leftCalls.delete(token);
  if (command === "wait") await work?.untilIdle();
  else if (!work) {
    abandoned.add(token);
    if (abandoned.size > MAX_ABANDONED) abandoned.delete(abandoned.values().next().value ?? "");
  } else if (command === "stop") work.stop();
  else {
    leftCalls.set(token, work);
    await work.receiveUpload();
  }
  return work?.answer ?? "";
}
