// The body of a request or response. It becomes a ReadableStream only if the program asks for one, and even then it is
// read without the stream as long as the program has not read from it.

import { asBytes, readInChunks, streamChunks } from "../blob/bytes.js";
import { acquireReader, deferStream, isDisturbed, teeStream } from "../streams/internal.js";

/** @typedef {import("../../host-api").Bytes} Bytes */
/** @typedef {import("../blob/bytes.js").ChunkReader} ChunkReader */
/** @typedef {import("../streams/readable.js").ReadableStream} Stream */

/**
 * Content in memory. Its bytes may be shared, and never change.
 * @typedef {string | Bytes} Content
 */

/** Leads from a stream back to the body that created it. QuickJS would never free such a cycle in a WeakMap. */
const OWNER = Symbol("body");

/** The property of a stream whose length is known. */
export const DECLARED_LENGTH = Symbol("length");

export class Body {
  /**
   * Undefined if the program supplied the stream, or after `take`.
   * @type {Content | ChunkReader | undefined}
   */
  #source;
  /** @type {Stream | undefined} */
  #stream;
  /**
   * Undefined as long as the program has only passed the stream around.
   * @type {Stream | undefined}
   */
  #activeStream;
  #isTaken = false;

  /**
   * @param {Content | ChunkReader | undefined} source
   * @param {Stream} [stream]
   */
  constructor(source, stream) {
    this.#source = source;
    this.#stream = stream;
    this.#activeStream = stream;
  }

  /**
   * @param {Stream} stream
   * @returns {Body}
   */
  static fromStream(stream) {
    const body = Reflect.get(stream, OWNER) ?? new Body(undefined, stream);
    if (body.isUnusable) throw new TypeError("invalid body: the stream is locked, or has already been read");
    return body;
  }

  get isUsed() {
    return this.#isTaken || (this.#activeStream !== undefined && isDisturbed(this.#activeStream));
  }

  get isUnusable() {
    return this.isUsed || this.#activeStream?.locked === true;
  }

  /** The whole content, if it is in memory. Valid while the body is usable. */
  get content() {
    return isContent(this.#source) ? this.#source : undefined;
  }

  get stream() {
    if (!this.#stream) {
      this.#stream = deferStream(() => this.#activateStream());
      Object.defineProperty(this.#stream, OWNER, { value: this });
    }
    return this.#stream;
  }

  #activateStream() {
    this.#activeStream = streamChunks(() => toReader(this.#source ?? ""));
    if (this.#isTaken) retire(this.#activeStream);
    return this.#activeStream;
  }

  /**
   * Uses the body up. It must be usable.
   * @returns {Content | ChunkReader}
   */
  take() {
    const source = this.#source;
    this.#isTaken = true;
    if (source === undefined) return readStream(this.stream);
    this.#source = undefined;
    if (this.#activeStream) retire(this.#activeStream);
    return source;
  }

  /**
   * The body must be usable, and the results replace it.
   * @returns {[Body, Body]}
   */
  tee() {
    const { content } = this;
    if (content !== undefined) return [this.#stream ? new Body(this.take()) : this, new Body(content)];
    const [first, second] = teeStream(this.stream, true);
    return [new Body(undefined, first), new Body(undefined, second)];
  }
}

/**
 * @param {Content | ChunkReader | null | undefined} source
 * @returns {source is Content}
 */
export function isContent(source) {
  return typeof source === "string" || source instanceof Uint8Array;
}

/**
 * @param {Content | ChunkReader} source
 * @returns {ChunkReader}
 */
export function toReader(source) {
  return isContent(source) ? readInChunks(asBytes(source)) : source;
}

/**
 * Leaves a stream as reading it to its end would: locked, disturbed and closed.
 * @param {Stream} stream
 */
function retire(stream) {
  acquireReader(stream).cancel(undefined).catch(ignore);
}

/**
 * @param {Stream} stream
 * @returns {ChunkReader}
 */
function readStream(stream) {
  const reader = acquireReader(stream);
  return {
    contentLength: Reflect.get(stream, DECLARED_LENGTH),
    runsProgram: true,
    async read() {
      const { done, value } = await reader.read();
      if (done) return null;
      if (!(value instanceof Uint8Array)) {
        throw new TypeError("invalid chunk in a body: expected a Uint8Array; encode text with TextEncoder");
      }
      // The program may reuse its buffer.
      return new Uint8Array(value);
    },
    cancel(reason) {
      reader.cancel(reason).catch(ignore);
    },
  };
}

function ignore() {}
