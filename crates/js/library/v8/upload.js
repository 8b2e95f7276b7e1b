// A request's body that is still arriving. Deno closes it with the response, so the engine receives the rest before it
// completes the response of a call that goes on.

import { streamChunks } from "../web/blob/bytes.js";
import { replaceBodyStream } from "./internals.js";

/** @typedef {import("../host-api").Bytes} Bytes */

/** For all calls of the process. Beyond it, a response waits until the script has read the body. */
const MAX_READ_AHEAD_BYTES = 16 << 20;

let readAheadBytes = 0;

export class Upload {
  hasEnded = false;
  #reader;
  /** @type {Promise<Bytes | null>[]} */
  #readAhead = [];
  /** @type {PromiseWithResolvers<void>} */
  #end = Promise.withResolvers();

  /**
   * Undefined if the body is in memory, or there is none.
   * @param {Request} request
   * @returns {Upload | undefined}
   */
  static attach(request) {
    let upload;
    replaceBodyStream(request, (source) => {
      const reader = new Upload(source);
      upload = reader;
      return streamChunks(() => reader);
    });
    return upload;
  }

  /** @param {ReadableStream} source */
  constructor(source) {
    this.#reader = source.getReader();
  }

  read() {
    return this.#readAhead.shift() ?? this.#receive();
  }

  /** @param {unknown} reason */
  cancel(reason) {
    this.#finish();
    this.#readAhead.length = 0;
    this.#reader.cancel(reason).catch(() => {});
  }

  /**
   * Settles when the body has arrived or failed, or is no longer needed.
   * @param {Promise<void>} unneeded
   */
  receiveRest(unneeded) {
    this.#fill(unneeded);
    return Promise.race([this.#end.promise, unneeded]);
  }

  /** @param {Promise<void>} unneeded */
  async #fill(unneeded) {
    let bytes = 0;
    let isNeeded = true;
    unneeded.then(() => {
      isNeeded = false;
      readAheadBytes -= bytes;
    });
    const count = (/** @type {number} */ size) => {
      if (!isNeeded) return;
      bytes += size;
      readAheadBytes += size;
    };
    while (isNeeded && !this.hasEnded && readAheadBytes < MAX_READ_AHEAD_BYTES) {
      const chunk = this.#receive(count);
      this.#readAhead.push(chunk);
      // The script gets the error when it reads.
      await chunk.catch(() => {});
    }
  }

  /**
   * @param {(size: number) => void} [count]
   * @returns {Promise<Bytes | null>}
   */
  async #receive(count) {
    try {
      const { value } = await this.#reader.read();
      if (value) count?.(value.buffer.byteLength);
      else this.#finish();
      return value ?? null;
    } catch (error) {
      this.#finish();
      throw error;
    }
  }

  #finish() {
    this.hasEnded = true;
    this.#end.resolve();
  }
}
