// `ReadableStream`.

import { defineInterface, isObject, readCallbacks, toDictionary, toEnum, toSize } from "../idl.js";
import { ByteSource } from "./byte-source.js";
import { wrapByteSource, wrapSource } from "./controllers.js";
import { iterateStream, streamIterable } from "./iteration.js";
import { pipe, toPipeOptions } from "./pipe.js";
import { attempt, ignore, invoke, upon } from "./promises.js";
import { readables } from "./readable-state.js";
import { ReadableStreamBYOBReader, ReadableStreamDefaultReader } from "./readers.js";
import { Source } from "./source.js";
import { toStrategy, toStrategyInit } from "./strategy.js";
import { tee } from "./tee.js";
import { toUnlockedWritable } from "./writable.js";
import { writables } from "./writable-state.js";

/** @typedef {import("./source.js").SourceAlgorithms} SourceAlgorithms */

export class ReadableStream {
  /**
   * @param {unknown} underlying
   * @param {unknown} strategy
   */
  constructor(underlying = {}, strategy = undefined) {
    if (!isObject(underlying)) throw new TypeError("the underlying source must be an object");
    const init = toStrategyInit(strategy);
    const size = Reflect.get(underlying, "autoAllocateChunkSize");
    const chunkSize = size === undefined ? undefined : toSize(size, "autoAllocateChunkSize");
    const [cancel, pull, start] = readCallbacks(underlying, ["cancel", "pull", "start"]);
    const type = Reflect.get(underlying, "type");
    if (type !== undefined) toEnum(type, ["bytes"], "type");

    /** @type {SourceAlgorithms} */
    const algorithms = {
      pull: () => invoke(pull, underlying, controller),
      cancel: (reason) => invoke(cancel, underlying, reason),
    };
    const source =
      type === undefined ? new Source(algorithms, toStrategy(init, 1)) : createByteSource(algorithms, init, chunkSize);
    const controller = source instanceof ByteSource ? wrapByteSource(source) : wrapSource(source);
    readables.attach(this, source.stream);
    source.start(start && Reflect.apply(start, underlying, [controller]));
  }

  /** @param {unknown} iterable */
  static from(iterable) {
    return wrapReadable(streamIterable(iterable));
  }

  get locked() {
    return readables.get(this).reader !== undefined;
  }

  /** @param {unknown} reason */
  cancel(reason = undefined) {
    return attempt(() => toUnlockedReadable(this).cancel(reason));
  }

  /** @param {unknown} options */
  getReader(options = undefined) {
    const { mode } = toDictionary(options, "the options");
    if (mode === undefined) return new ReadableStreamDefaultReader(this);
    toEnum(mode, ["byob"], "mode");
    return new ReadableStreamBYOBReader(this);
  }

  /**
   * @param {unknown} transform
   * @param {unknown} options
   */
  pipeThrough(transform, options = undefined) {
    readables.get(this);
    const pair = toDictionary(transform, "the transform");
    const { readable } = pair;
    readables.get(readable);
    upon(startPipe(this, pair.writable, options), undefined, ignore);
    return /** @type {ReadableStream} */ (readable);
  }

  /**
   * @param {unknown} destination
   * @param {unknown} options
   */
  pipeTo(destination, options = undefined) {
    return attempt(() => startPipe(this, destination, options));
  }

  tee() {
    return tee(readables.get(this), false).map(wrapReadable);
  }

  /** @param {unknown} options */
  values(options = undefined) {
    return iterateStream(readables.get(this), Boolean(toDictionary(options, "the options").preventCancel));
  }
}
defineInterface(ReadableStream);
Object.defineProperty(ReadableStream.prototype, Symbol.asyncIterator, {
  value: ReadableStream.prototype.values,
  writable: true,
  configurable: true,
});

/**
 * @param {import("./readable-state.js").Readable | (() => import("./readable-state.js").Readable)} stream
 * @returns {ReadableStream}
 */
export function wrapReadable(stream) {
  return readables.attach(Object.create(ReadableStream.prototype), stream);
}

/**
 * @param {SourceAlgorithms} algorithms
 * @param {import("./strategy.js").StrategyInit} init
 * @param {number | undefined} chunkSize
 */
function createByteSource(algorithms, init, chunkSize) {
  if (init.size) throw new RangeError("the strategy of a byte stream must not have a size function");
  const { highWaterMark } = toStrategy(init, 0);
  if (chunkSize === 0) throw new TypeError("autoAllocateChunkSize must be at least 1");
  return new ByteSource(algorithms, highWaterMark, chunkSize);
}

/** @param {unknown} value */
function toUnlockedReadable(value) {
  const stream = readables.get(value);
  if (stream.reader) throw new TypeError("the stream is locked to a reader");
  return stream;
}

/**
 * The locks are checked last, because getters of the options can take them.
 * @param {unknown} source
 * @param {unknown} destination
 * @param {unknown} options
 */
function startPipe(source, destination, options) {
  readables.get(source);
  writables.get(destination);
  const converted = toPipeOptions(options);
  return pipe(toUnlockedReadable(source), toUnlockedWritable(destination), converted);
}
