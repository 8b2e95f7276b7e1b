// The public readers.

import { createSlot, defineInterface, toDictionary, toSize } from "../idl.js";
import { toNonEmptyView } from "./controllers.js";
import { attempt, defer } from "./promises.js";
import { elementSizeOf } from "./pull-into.js";
import { Reader, readables } from "./readable-state.js";

/** @typedef {{ done: boolean, value: unknown }} ReadResult */

/** @type {import("../idl.js").Slot<Reader>} */
const defaultReaders = createSlot("ReadableStreamDefaultReader");
/** @type {import("../idl.js").Slot<Reader>} */
const byobReaders = createSlot("ReadableStreamBYOBReader");

export class ReadableStreamDefaultReader {
  /** @param {unknown} stream */
  constructor(stream) {
    defaultReaders.attach(this, new Reader(readables.get(stream)));
  }

  read() {
    return promiseRead((request) => defaultReaders.get(this).read(request));
  }

  releaseLock() {
    defaultReaders.get(this).release();
  }

  get closed() {
    return attempt(() => defaultReaders.get(this).closed.promise);
  }

  /** @param {unknown} reason */
  cancel(reason = undefined) {
    return attempt(() => defaultReaders.get(this).requireStream().cancel(reason));
  }
}
defineInterface(ReadableStreamDefaultReader);

export class ReadableStreamBYOBReader {
  /** @param {unknown} stream */
  constructor(stream) {
    byobReaders.attach(this, new Reader(readables.get(stream), true));
  }

  /**
   * @param {unknown} view
   * @param {unknown} options
   */
  read(view, options = undefined) {
    return promiseRead((request) => {
      const { min = 1 } = toDictionary(options, "the options");
      const minimum = toSize(min, "min");
      const target = toNonEmptyView(view);
      if (minimum === 0) throw new TypeError("min must be at least 1");
      if (minimum * elementSizeOf(target) > target.byteLength) throw new RangeError("min exceeds the view's length");

      const { source } = byobReaders.get(this).requireStream();
      /** @type {import("./byte-source.js").ByteSource} */ (source).readInto(target, minimum, request);
    });
  }

  /**
   * An extension of Workers, which OpenNext uses to recognise pictures.
   * @param {unknown} min
   * @param {unknown} view
   */
  readAtLeast(min, view) {
    return this.read(view, { min });
  }

  releaseLock() {
    byobReaders.get(this).release();
  }

  get closed() {
    return attempt(() => byobReaders.get(this).closed.promise);
  }

  /** @param {unknown} reason */
  cancel(reason = undefined) {
    return attempt(() => byobReaders.get(this).requireStream().cancel(reason));
  }
}
defineInterface(ReadableStreamBYOBReader);

/**
 * @param {(request: import("./readable-state.js").ReadRequest) => void} read
 * @returns {Promise<ReadResult>}
 */
function promiseRead(read) {
  /** @type {PromiseWithResolvers<ReadResult>} */
  const { promise, resolve, reject } = defer();
  try {
    read({
      onChunk: (value) => resolve({ done: false, value }),
      onClose: (value) => resolve({ done: true, value }),
      onError: reject,
    });
  } catch (error) {
    reject(error);
  }
  return promise;
}
