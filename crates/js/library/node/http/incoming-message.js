// `http.IncomingMessage`: a `Request` with Node's properties, and its body as events or by iteration.

import { TextDecoder } from "../../web/encoding/decoder.js";
import { Buffer } from "../buffer.js";
import { EmitterClass } from "../events/emitter.js";

export class IncomingMessage extends EmitterClass {
  httpVersion = "1.1";
  complete = false;
  #request;
  /** @type {TextDecoder | undefined} */
  #decoder;
  #isFlowing = false;
  /**
   * The chunks that `read` has not returned yet.
   * @type {(string | Uint8Array)[]}
   */
  #unread = [];
  /** @type {PromiseWithResolvers<void> | undefined} */
  #pause;

  /**
   * @param {Request} request
   * @param {string | undefined} remoteAddress
   */
  constructor(request, remoteAddress) {
    super();
    this.#request = request;
    this.method = request.method;
    this.url = request.url.replace(/^\w+:\/\/[^/]*/, "");
    this.headers = Object.fromEntries(request.headers);
    this.rawHeaders = [...request.headers].flat();
    this.socket = { remoteAddress, encrypted: request.url.startsWith("https:") };
  }

  /** @type {(name: string | symbol, listener: Function) => this} */
  on(name, listener) {
    if (name === "data" || name === "readable") this.#startFlowing();
    return super.on(name, listener);
  }

  /** @type {(name: string | symbol, listener: Function) => this} */
  addListener(name, listener) {
    return this.on(name, listener);
  }

  /** @param {string} encoding */
  setEncoding(encoding) {
    if (!/^utf-?8$/i.test(encoding)) throw new RangeError(`unsupported encoding ${encoding}: convert the buffers`);
    this.#decoder = new TextDecoder("utf-8", { ignoreBOM: true });
    return this;
  }

  /** @param {number} [size] */
  read(size) {
    if (size !== undefined) throw new RangeError("unsupported size: call read() without one");
    return this.#unread.shift() ?? null;
  }

  pause() {
    this.#pause ??= Promise.withResolvers();
    return this;
  }

  resume() {
    this.#pause?.resolve();
    this.#pause = undefined;
    this.#startFlowing();
    return this;
  }

  /** @param {import("./server-response.js").ServerResponse} destination */
  pipe(destination) {
    destination.on("drain", () => this.resume());
    this.on("data", (/** @type {Uint8Array} */ chunk) => destination.write(chunk) || this.pause());
    this.on("end", () => destination.end());
    return destination;
  }

  async *[Symbol.asyncIterator]() {
    for await (const bytes of this.#request.body ?? []) {
      const chunk = this.#decoder?.decode(bytes, { stream: true }) ?? Buffer(bytes);
      if (chunk.length > 0) yield chunk;
    }
    const rest = this.#decoder?.decode();
    if (rest) yield rest;
    this.complete = true;
  }

  async #startFlowing() {
    if (this.#isFlowing) return;
    this.#isFlowing = true;
    try {
      for await (const chunk of this) {
        await this.#pause?.promise;
        this.emit("data", chunk);
        if (this.listenerCount("readable") === 0) continue;
        this.#unread.push(chunk);
        this.emit("readable");
      }
    } catch (error) {
      this.emit("error", error);
      return;
    }
    this.emit("end");
    this.emit("close");
  }
}
