// The byte streams of Workers that change nothing.

import { host } from "../host.js";
import { DECLARED_LENGTH } from "../web/fetch/body.js";
import { toBytes } from "../web/idl.js";
import { TransformStream } from "../web/streams.js";

/** @typedef {{ enqueue(chunk: Uint8Array): void }} Output */

export class IdentityTransformStream extends TransformStream {
  /** @param {unknown} [strategy] */
  constructor(strategy = undefined) {
    /** @type {(chunk: unknown, output: Output) => void} */
    const transform = (chunk, output) => output.enqueue(copyBytes(chunk));
    super({ transform }, strategy);
  }
}

/** Fails unless it gets exactly `length` bytes. As a body, it has that `content-length`. */
export class FixedLengthStream extends TransformStream {
  /**
   * @param {number | bigint} length
   * @param {unknown} [strategy]
   */
  constructor(length, strategy = undefined) {
    let remaining = Number(length);
    if (!Number.isSafeInteger(remaining) || remaining < 0) {
      throw new TypeError(`invalid length ${length}: expected a whole number of bytes`);
    }
    /** @type {(chunk: unknown, output: Output) => void} */
    const transform = (chunk, output) => {
      const bytes = copyBytes(chunk);
      remaining -= bytes.length;
      if (remaining < 0) throw new TypeError(`a FixedLengthStream got more than its ${length} bytes`);
      output.enqueue(bytes);
    };
    const flush = () => {
      if (remaining > 0) throw new TypeError(`a FixedLengthStream got fewer than its ${length} bytes`);
    };
    super({ transform, flush }, strategy);
    Object.defineProperty(this.readable, DECLARED_LENGTH, { value: `${remaining}` });
  }
}

/** @param {unknown} chunk */
function copyBytes(chunk) {
  return typeof chunk === "string" ? host.encodeText(chunk) : new Uint8Array(toBytes(chunk));
}
