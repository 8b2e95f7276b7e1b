// Lets requests wait for their turn. Each holds handles of the host until its response has ended, and an instance
// that exceeds `[tune.wasm] handles` traps.

/** @typedef {{ evict(): unknown }} OpenBody */

/** Below the node's default of 1,024, to leave handles for the call's own request and response. */
const MAX_HANDLES = 840;

/** Only uploads use the rest, and they go first, because they often consume the bodies that hold the handles. */
const MAX_HANDLES_WITHOUT_UPLOAD = 780;

/** If requests in progress hold fewer handles and idle bodies all others, waiting could be a deadlock. */
const MIN_ACTIVE_HANDLES = 30;

/** Bodies that are opened late have handles beyond the limit, because the uploads within it may be waiting for them. */
const SPARE_REQUESTS = 16;

/** What a request holds at most, without a body and with one. */
export const REQUEST_HANDLES = 3;
export const UPLOAD_HANDLES = 6;

/** The requests of one call. */
class RequestLimit {
  #used = 0;
  /** @type {{ uploads: (() => void)[], others: (() => void)[] } | undefined} */
  #waiting;
  /**
   * The bodies that are not being read, with their handles, oldest first.
   * @type {Map<OpenBody, number> | undefined}
   */
  #idle;
  #idleHandles = 0;
  #spareRequests = SPARE_REQUESTS;

  /** Whether a later request may skip `acquire`. */
  reserveSpare() {
    this.#spareRequests -= 1;
    return this.#spareRequests >= 0;
  }

  /**
   * @param {number} count
   * @returns {Promise<void> | undefined} A promise only if the request has to wait.
   */
  acquire(count) {
    if (this.#tryAcquire(count)) return undefined;
    return new Promise((start) => {
      this.#waiting ??= { uploads: [], others: [] };
      (count === UPLOAD_HANDLES ? this.#waiting.uploads : this.#waiting.others).push(start);
      this.#preventDeadlock();
    });
  }

  /** @param {number} count */
  release(count) {
    this.#used -= count;
    if (!this.#waiting) return;
    const { uploads, others } = this.#waiting;
    while (uploads.length > 0 && this.#tryAcquire(UPLOAD_HANDLES)) uploads.shift()?.();
    while (others.length > 0 && this.#tryAcquire(REQUEST_HANDLES)) others.shift()?.();
    if (uploads.length + others.length === 0) this.#waiting = undefined;
    this.#preventDeadlock();
  }

  /**
   * @param {OpenBody} body
   * @param {number} handles
   */
  addIdle(body, handles) {
    if (handles === 0) return;
    this.removeIdle(body);
    this.#idle ??= new Map();
    this.#idle.set(body, handles);
    this.#idleHandles += handles;
    this.#preventDeadlock();
  }

  /** @param {OpenBody} body */
  removeIdle(body) {
    this.#idleHandles -= this.#idle?.get(body) ?? 0;
    this.#idle?.delete(body);
  }

  /** @param {number} count */
  #tryAcquire(count) {
    if (this.#used + count > (count === UPLOAD_HANDLES ? MAX_HANDLES : MAX_HANDLES_WITHOUT_UPLOAD)) return false;
    this.#used += count;
    return true;
  }

  #preventDeadlock() {
    while (this.#waiting && this.#idle?.size && this.#used - this.#idleHandles < MIN_ACTIVE_HANDLES) {
      const [oldest] = this.#idle.keys();
      this.removeIdle(oldest);
      oldest.evict();
    }
  }
}

/** @type {RequestLimit | undefined} */
let current;

export function requestLimit() {
  current ??= new RequestLimit();
  return current;
}

/** The engine closes all handles when a call ends, so the next call of a reused instance starts anew. */
export function resetRequestLimit() {
  if (current) current = undefined;
}
