// What other parts of the library need of readable streams. Nothing here depends on the public prototypes.

import { ByteSource } from "./byte-source.js";
import { wrapByteSource } from "./controllers.js";
import { attempt, defer, invoke } from "./promises.js";
import { wrapReadable } from "./readable.js";
import { Reader, readables } from "./readable-state.js";
import { tee } from "./tee.js";

/** @typedef {import("./readable.js").ReadableStream} ReadableStream */
/** @typedef {import("./controllers.js").ReadableByteStreamController} ByteController */
/** @typedef {import("./readers.js").ReadResult} ReadResult */

/**
 * @typedef {object} InternalReader
 * @property {() => Promise<ReadResult>} read
 * @property {(reason?: unknown) => Promise<unknown>} cancel
 * @property {() => void} release
 */

/**
 * @param {unknown} value
 * @returns {value is ReadableStream}
 */
export function isReadableStream(value) {
  return readables.has(value);
}

/**
 * Whether the stream was ever read or canceled.
 * @param {ReadableStream} stream
 */
export function isDisturbed(stream) {
  return readables.get(stream).isDisturbed;
}

/**
 * A byte stream that pulls only for a pending read. The controller's `enqueue` detaches its chunk and refuses an empty
 * one. Its `close` leaves a BYOB read pending, so follow it with `controller.byobRequest?.respond(0)`.
 * @param {{ pull: (controller: ByteController) => unknown, cancel?: (reason: unknown) => unknown }} underlying
 * @returns {ReadableStream}
 */
export function createByteStream(underlying) {
  /** @type {ByteSource} */
  const source = new ByteSource({
    pull: () => invoke(underlying.pull, underlying, controller),
    cancel: (reason) => invoke(underlying.cancel, underlying, reason),
  });
  const controller = wrapByteSource(source);
  return wrapReadable(source.start().stream);
}

/**
 * A stream that shares its state with the one that `create` returns. That is called when the state is first needed.
 * @param {() => ReadableStream} create
 */
export function deferStream(create) {
  return wrapReadable(() => readables.get(create()));
}

/**
 * @param {ReadableStream} stream
 * @param {boolean} clonesChunks Whether the second branch gets structured clones.
 * @returns {ReadableStream[]}
 */
export function teeStream(stream, clonesChunks) {
  return tee(readables.get(stream), clonesChunks).map(wrapReadable);
}

/**
 * Locks the stream, or throws a TypeError if it is locked.
 * @param {ReadableStream} stream
 * @returns {InternalReader}
 */
export function acquireReader(stream) {
  const reader = new Reader(readables.get(stream));
  return {
    read() {
      /** @type {PromiseWithResolvers<ReadResult>} */
      const { promise, resolve, reject } = defer();
      // Without a prototype, a result cannot inherit a `then`.
      const settle = (/** @type {boolean} */ done, /** @type {unknown} */ value) =>
        resolve(/** @type {ReadResult} */ ({ __proto__: null, done, value }));
      reader.read({
        onChunk: (chunk) => settle(false, chunk),
        onClose: () => settle(true, undefined),
        onError: reject,
      });
      return promise;
    },
    cancel: (reason) => attempt(() => reader.requireStream().cancel(reason)),
    release: () => reader.release(),
  };
}
