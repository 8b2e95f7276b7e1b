// `http.ServerResponse`: becomes a `Response` with its first write, or as a whole with its end.

import { Headers } from "../../web/fetch/headers.js";
import { isNullBodyStatus, Response } from "../../web/fetch/response.js";
import { ReadableStream } from "../../web/streams/readable.js";
import { Buffer } from "../buffer.js";
import { invalidType, withCode } from "../errors.js";
import { EmitterClass } from "../events/emitter.js";

/** @typedef {string | number | string[]} HeaderValue */

/** The chunks that `write` takes before it asks the caller to wait for `drain`. */
const MAX_QUEUED_CHUNKS = 16;

export class ServerResponse extends EmitterClass {
  statusCode = 200;
  headersSent = false;
  writableEnded = false;
  writableFinished = false;
  /** @type {Map<string, HeaderValue>} */
  #headers = new Map();
  /** @type {((response: Response) => void) | undefined} */
  #respond;
  /** @type {ReadableStreamDefaultController | undefined} */
  #body;
  #needsDrain = false;

  /**
   * @param {import("./incoming-message.js").IncomingMessage} request
   * @param {(response: Response) => void} respond
   */
  constructor(request, respond) {
    super();
    this.req = request;
    this.#respond = respond;
  }

  get finished() {
    return this.writableEnded;
  }

  /** @type {(name: string, value: HeaderValue) => this} */
  setHeader(name, value) {
    this.#checkHeadIsOpen();
    if (value === undefined) throw invalidType(`the header ${name}`, "a string, a number or a list", value);
    // Throws for a character that HTTP does not allow.
    new Headers().set(name, `${value}`);
    this.#headers.set(name.toLowerCase(), value);
    return this;
  }

  /** @type {(name: string, value: HeaderValue) => this} */
  appendHeader(name, value) {
    const earlier = this.getHeader(name);
    return this.setHeader(name, earlier === undefined ? value : [earlier, value].flat().map(String));
  }

  /** @param {string} name */
  removeHeader(name) {
    this.#checkHeadIsOpen();
    this.#headers.delete(name.toLowerCase());
  }

  /** @param {string} name */
  getHeader(name) {
    return this.#headers.get(name.toLowerCase());
  }

  /** @param {string} name */
  hasHeader(name) {
    return this.#headers.has(name.toLowerCase());
  }

  getHeaders() {
    return Object.fromEntries(this.#headers);
  }

  /**
   * @param {number} status
   * @param {unknown[]} rest A reason, which the gateway does not send, and the headers as an object or a list.
   */
  writeHead(status, ...rest) {
    this.#checkHeadIsOpen();
    const headers = rest.find((parameter) => typeof parameter === "object") ?? {};
    const flat = Array.isArray(headers) && !Array.isArray(headers[0]);
    const list = flat ? headers : (Array.isArray(headers) ? headers : Object.entries(headers)).flat();
    for (let index = 0; index < list.length; index += 2) this.removeHeader(list[index]);
    for (let index = 0; index < list.length; index += 2) this.appendHeader(list[index], list[index + 1]);
    this.statusCode = status;
    this.headersSent = true;
    return this;
  }

  flushHeaders() {
    if (!this.#respond) return;
    this.#closeHead();
    if (isNullBodyStatus(this.statusCode)) return this.#send(null);
    const source = {
      start: (/** @type {ReadableStreamDefaultController} */ controller) => {
        this.#body = controller;
      },
      pull: () => {
        if (!this.#needsDrain) return;
        this.#needsDrain = false;
        this.emit("drain");
      },
      cancel: () => {
        this.#body = undefined;
        this.emit("close");
      },
    };
    this.#send(new ReadableStream(source, { highWaterMark: MAX_QUEUED_CHUNKS }));
  }

  /**
   * @param {unknown} chunk
   * @param {unknown[]} rest An encoding, and a callback.
   */
  write(chunk, ...rest) {
    if (this.writableEnded) throw withCode(new Error("write after end"), "ERR_STREAM_WRITE_AFTER_END");
    const bytes = toBuffer(chunk, rest[0]);
    this.flushHeaders();
    this.#body?.enqueue(bytes);

    const callback = rest.at(-1);
    if (typeof callback === "function") queueMicrotask(() => callback());
    const hasSpace = (this.#body?.desiredSize ?? 1) > 0;
    if (!hasSpace) this.#needsDrain = true;
    return hasSpace;
  }

  /** @param {unknown[]} parameters A chunk, its encoding, and a callback. */
  end(...parameters) {
    if (this.writableEnded) return this;
    const callback = parameters.at(-1);
    if (typeof callback === "function") this.once("finish", callback);
    const bytes = toBuffer(typeof parameters[0] === "function" ? "" : (parameters[0] ?? ""), parameters[1]);

    this.#closeHead();
    if (this.#respond) this.#send(isNullBodyStatus(this.statusCode) ? null : bytes);
    else if (bytes.length > 0) this.#body?.enqueue(bytes);
    this.#body?.close();
    this.writableEnded = true;
    queueMicrotask(() => {
      this.writableFinished = true;
      this.emit("finish");
      this.emit("close");
    });
    return this;
  }

  /** @param {unknown} body */
  #send(body) {
    const headers = new Headers();
    for (const [name, values] of this.#headers) for (const value of [values].flat()) headers.append(name, `${value}`);
    this.#respond?.(new Response(/** @type {never} */ (body), { status: this.statusCode, headers }));
    this.#respond = undefined;
  }

  /** Through `writeHead`, which middleware wraps to add its headers last. */
  #closeHead() {
    if (!this.headersSent) this.writeHead(this.statusCode);
  }

  #checkHeadIsOpen() {
    if (this.headersSent) throw withCode(new Error("the headers are already sent"), "ERR_HTTP_HEADERS_SENT");
  }
}

/**
 * @param {unknown} chunk
 * @param {unknown} encoding
 */
function toBuffer(chunk, encoding) {
  if (typeof chunk === "string") return Buffer(chunk, typeof encoding === "string" ? encoding : "utf8");
  if (chunk instanceof Uint8Array) return Buffer(chunk);
  throw invalidType("chunk", "a string or a Uint8Array", chunk);
}
