// Bodies that the host receives or sends.

import { host } from "../../host.js";
import { concatenate } from "../blob/bytes.js";
import { getHeader } from "./header-list.js";
import { wrongLength } from "./wrong-length.js";

/** @typedef {import("../../host-api").Bytes} Bytes */
/** @typedef {import("../blob/bytes.js").ChunkReader} ChunkReader */
/** @typedef {{ onRead(): void, onChunk(): void, onEnd(): void }} ReadObserver A failure is an end too. */

const BATCH_BYTES = 32 << 10;

/** No open body has this handle. */
const ENDED = 2 ** 31 - 1;

/** The largest rest of a body that is kept in memory when other requests need its handles. */
const MAX_EVICTED_BYTES = 64 << 10;

/**
 * Reads the body of the call's request, or of a response to `fetch`.
 * @implements {ChunkReader}
 */
export class HostReader {
  #handle;
  #observer;
  /** @type {string | null | undefined} */
  #contentLength;
  /** @type {{ reason: unknown } | undefined} */
  #cancellation;
  /** @type {Promise<Bytes | null> | undefined} */
  #peeked;
  #isEvicted = false;

  /**
   * @param {number} [handle] By default the request's body, which the first read opens.
   * @param {ReadObserver} [observer]
   * @param {string | null} [contentLength] Of a response.
   */
  constructor(handle, observer, contentLength) {
    this.#handle = handle;
    this.#observer = observer;
    this.#contentLength = contentLength;
  }

  /** As the sender has declared it. The program cannot change it through the headers that it sees. */
  get contentLength() {
    return this.#observer ? this.#contentLength : getHeader(host.requestHeaders(), "content-length");
  }

  set contentLength(length) {
    this.#contentLength = length;
  }

  /** @returns {Promise<Bytes | null>} */
  read() {
    const peeked = this.#peeked;
    this.#peeked = undefined;
    return peeked ?? this.#readFromHost();
  }

  /** Waits for the first chunk, which the next read returns. */
  async isEmpty() {
    this.#peeked ??= this.#readFromHost();
    return (await this.#peeked) === null;
  }

  /** Frees the handles of a body that is not being read. A small rest moves into memory, and any other fails. */
  evict() {
    this.#isEvicted = true;
    this.#peeked = this.#readSmallBody();
    // Most such bodies are never read.
    this.#peeked.catch(() => {});
  }

  async #readSmallBody() {
    const chunks = [];
    let size = 0;
    while (size <= MAX_EVICTED_BYTES) {
      const chunk = await (chunks.length === 0 ? this.read() : this.#readFromHost());
      if (chunk === null) return concatenate(chunks);
      chunks.push(chunk);
      size += chunk.length;
    }
    const error = new TypeError(
      "cannot read the body: it was closed, because hundreds of responses were open and unread; " +
        "read or cancel each body before you send more requests",
    );
    this.cancel(error);
    throw error;
  }

  /** @returns {Promise<Bytes | null>} */
  #readFromHost() {
    return new Promise((resolve, reject) => {
      if (this.#cancellation) throw this.#cancellation.reason;
      if (this.#handle === ENDED) return resolve(null);
      this.#observer?.onRead();
      this.#handle ??= host.openRequestBody();
      host.read(this.#handle, (error, chunk) => {
        if (!chunk) this.#observer?.onEnd();
        else if (!this.#isEvicted && !this.#cancellation) this.#observer?.onChunk();
        if (chunk === null) this.#handle = ENDED;
        if (this.#cancellation) reject(this.#cancellation.reason);
        else if (error === undefined) resolve(chunk);
        else reject(readFailure(error));
      });
    });
  }

  /** @param {unknown} [reason] Pending and later reads fail with it. */
  cancel(reason) {
    this.#cancellation ??= { reason };
    if (this.#handle !== undefined) host.close(this.#handle);
    this.#observer?.onEnd();
  }
}

/** @param {string} error */
function readFailure(error) {
  const limit = /^HttpResponseBodySize\(Some\((\d+)/.exec(error)?.[1];
  const reason = limit ? `a response has at most ${limit} bytes ([tune.wasm.egress] body-bytes)` : error;
  return new TypeError(`cannot read the body: ${reason}`);
}

/**
 * Writes and finishes a body. If the receiver goes away, `reader` is cancelled. If `reader` fails or does not have the
 * declared length, the body is aborted, so that the receiver cannot take it for complete, and the promise rejects.
 * @param {ChunkReader} reader
 * @param {number} handle
 * @param {string | null} contentLength
 */
export async function writeBody(reader, handle, contentLength) {
  let remaining = contentLength === null ? Number.NaN : Number(contentLength);
  const writer = new BatchWriter(handle, () => {
    reader.cancel(new TypeError("the receiver of the body has closed the connection"));
  });
  /** @type {Bytes | undefined} */
  let last;
  try {
    for (let chunk = await reader.read(); chunk !== null && !writer.isClosed; chunk = await reader.read()) {
      remaining -= chunk.length;
      if (remaining < 0) throw wrongLength("longer", contentLength);
      // With the last byte, the receiver would take the body for complete.
      if (remaining === 0) last ??= new Uint8Array(chunk);
      else if (!writer.add(chunk)) await writer.flushed;
    }
    if (last && !writer.isClosed) writer.add(last);
    await writer.flushed;
    if (writer.isClosed) return;
    if (remaining > 0) throw wrongLength("shorter", contentLength);
    host.finishBody(handle);
  } catch (error) {
    if (writer.isClosed) return;
    host.close(handle);
    reader.cancel(error);
    throw error;
  }
}

/** Joins the chunks that arrive during a write, because each write costs a turn of the event loop and a packet. */
class BatchWriter {
  #handle;
  #onClosed;
  /** @type {Bytes[]} */
  #chunks = [];
  #bytes = 0;
  /** Whether the receiver has gone. */
  isClosed = false;
  /** @type {Promise<void> | undefined} */
  flushed;

  /**
   * @param {number} handle
   * @param {() => void} onClosed
   */
  constructor(handle, onClosed) {
    this.#handle = handle;
    this.#onClosed = onClosed;
  }

  /**
   * Returns false if the caller must wait for `flushed` before it adds more.
   * @param {Bytes} chunk
   */
  add(chunk) {
    if (chunk.length === 0) return true;
    // A source may reuse its buffer for the next chunk.
    this.#chunks.push(this.flushed ? new Uint8Array(chunk) : chunk);
    this.#bytes += chunk.length;
    this.flushed ??= this.#flush();
    return this.#bytes < BATCH_BYTES;
  }

  async #flush() {
    while (this.#chunks.length > 0 && !this.isClosed) {
      const chunks = this.#chunks.splice(0);
      const bytes = chunks.length === 1 ? chunks[0] : concatenate(chunks);
      this.isClosed = await new Promise((resolve) => host.write(this.#handle, bytes, (error) => resolve(!!error)));
      this.#bytes -= bytes.length;
    }
    this.flushed = undefined;
    if (!this.isClosed) return;
    host.close(this.#handle);
    this.#onClosed();
  }
}
