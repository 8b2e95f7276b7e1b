// HTTP/1.1 to the node, for requests whose two bodies are in memory. Deno's `fetch` would cost several times as much as
// the node's whole work for a key. The node is the only server, so its responses need no checks.

import { concatenate } from "../web/blob/bytes.js";
import { getHeader } from "../web/fetch/header-list.js";
import { Deno, nodePort } from "./deno.js";

/** @typedef {import("../host-api").Bytes} Bytes */
/** @typedef {import("../host-api").HeaderList} HeaderList */
/** @typedef {{ status: number, list: HeaderList, content: Bytes }} WholeResponse */

/**
 * @typedef {object} Socket
 * @property {(bytes: Uint8Array) => Promise<number | null>} read
 * @property {(bytes: Uint8Array) => Promise<number>} write
 * @property {() => void} close
 */

/** Well below what the node accepts, or idle connections would keep new ones waiting. */
export const MAX_IDLE_CONNECTIONS = 64;

/** The node closes connections beyond its limit, which `fetch` shares. Further requests wait. */
const MAX_RUNNING = 192;

/** Well below the time after which the node closes a connection. A frozen process would notice that too late. */
const MAX_IDLE_MS = 60_000;

const BUFFER_BYTES = 16 << 10;

const NOT_TARGET = /[^!-~]/;
const NOT_VALUE = /[\0\n\r\u0100-\uffff]/;

/** They describe a connection or a body, and a script may have copied them from its own request. */
const SKIPPED_HEADERS = new Set(
  "connection content-length expect host http2-settings keep-alive te transfer-encoding upgrade".split(" "),
);

const { connect } = Deno;
const { now } = Date;

/**
 * The newest is last.
 * @type {Connection[]}
 */
const idle = [];

/** @type {((turn: undefined) => void)[]} */
const waiting = [];
/** Includes those that wait. */
let running = 0;

class Connection {
  #socket;
  #buffer = new Uint8Array(BUFFER_BYTES);
  /** What was received, and not taken yet. */
  #start = 0;
  #end = 0;
  /** Waits for the next response. While the connection is idle, it tells that the node has closed it. */
  #firstRead;
  #idleSince = 0;
  #isOpen = true;

  /** @param {Socket} socket */
  constructor(socket) {
    this.#socket = socket;
    this.#firstRead = this.#watch();
  }

  get isUsable() {
    return this.#isOpen && now() - this.#idleSince < MAX_IDLE_MS;
  }

  /**
   * @param {Uint8Array} request
   * @param {boolean} isHead
   * @returns {Promise<WholeResponse>}
   */
  async exchange(request, isHead) {
    for (let sent = 0; sent < request.length; ) sent += await this.#socket.write(request.subarray(sent));
    await this.#firstRead;
    const statusLine = this.#takeLine() ?? (await this.#readLine());
    const status = Number(statusLine.slice(9, 12));
    const list = [];
    for (;;) {
      const line = this.#takeLine() ?? (await this.#readLine());
      if (line === "") break;
      const colon = line.indexOf(":");
      list.push(line.slice(0, colon), line.slice(colon + 2));
    }

    const hasBody = !isHead && status !== 204 && status !== 304;
    const length = hasBody ? getHeader(list, "content-length") : "0";
    const content = await (length === null ? this.#readChunks() : this.#readBytes(Number(length)));
    if (getHeader(list, "connection") === "close" || idle.length >= MAX_IDLE_CONNECTIONS) this.close();
    else this.#keep();
    return { status, list, content };
  }

  close() {
    if (this.#isOpen) this.#socket.close();
    this.#isOpen = false;
  }

  #keep() {
    this.#start = this.#end = 0;
    this.#firstRead = this.#watch();
    this.#idleSince = now();
    idle.push(this);
  }

  async #watch() {
    try {
      this.#end = await this.#receive(this.#buffer);
    } catch {
      this.close();
    }
  }

  /** Undefined if its end has not arrived. */
  #takeLine() {
    const buffer = this.#buffer;
    const end = buffer.indexOf(10, this.#start);
    if (end < 0 || end >= this.#end) return undefined;
    const line = decodeLatin1(buffer.subarray(this.#start, end - 1));
    this.#start = end + 1;
    return line;
  }

  async #readLine() {
    for (;;) {
      const rest = this.#buffer.subarray(this.#start, this.#end);
      if (rest.length === this.#buffer.length) this.#buffer = new Uint8Array(2 * rest.length);
      this.#buffer.set(rest);
      this.#start = 0;
      this.#end = rest.length + (await this.#receive(this.#buffer.subarray(rest.length)));
      const line = this.#takeLine();
      if (line !== undefined) return line;
    }
  }

  /** @param {number} length */
  async #readBytes(length) {
    const bytes = new Uint8Array(length);
    let filled = Math.min(length, this.#end - this.#start);
    bytes.set(this.#buffer.subarray(this.#start, this.#start + filled));
    this.#start += filled;
    while (filled < length) filled += await this.#receive(bytes.subarray(filled));
    return bytes;
  }

  async #readChunks() {
    const chunks = [];
    for (let length = -1; length !== 0; ) {
      length = Number.parseInt(this.#takeLine() ?? (await this.#readLine()), 16);
      chunks.push(await this.#readBytes(length));
      if (this.#takeLine() === undefined) await this.#readLine();
    }
    return concatenate(chunks);
  }

  /** @param {Uint8Array} target */
  async #receive(target) {
    const count = this.#isOpen ? await this.#socket.read(target) : null;
    if (count === null) throw new Error("the node has closed the connection");
    return count;
  }
}

/**
 * Sends a request at most once.
 * @param {string} method
 * @param {string} url
 * @param {HeaderList} list Its names are valid, and in lower case.
 * @param {Uint8Array | null} body
 */
export async function sendToNode(method, url, list, body) {
  const request = encodeRequest(method, url, list, body);
  running += 1;
  if (running > MAX_RUNNING) await new Promise((start) => waiting.push(start));
  /** @type {Connection | undefined} */
  let connection;
  try {
    connection = takeIdle() ?? (await openConnection());
    return await connection.exchange(request, method === "HEAD");
  } catch (error) {
    connection?.close();
    throw error;
  } finally {
    running -= 1;
    waiting.shift()?.(undefined);
  }
}

function takeIdle() {
  for (let connection = idle.pop(); connection; connection = idle.pop()) {
    if (connection.isUsable) return connection;
    connection.close();
  }
  return undefined;
}

async function openConnection() {
  const socket = await connect({ hostname: "127.0.0.1", port: nodePort });
  socket.setNoDelay(true);
  return new Connection(socket);
}

/** @type {(method: string, url: string, list: HeaderList, body: Uint8Array | null) => Uint8Array} */
function encodeRequest(method, url, list, body) {
  if (NOT_TARGET.test(url)) throw new Error("the path has a character that HTTP does not allow");
  let head = `${method} ${url} HTTP/1.1\r\n`;
  for (let index = 0; index < list.length; index += 2) {
    if (NOT_VALUE.test(list[index + 1])) throw new Error("a header has a character that HTTP does not allow");
    if (!SKIPPED_HEADERS.has(list[index])) head += `${list[index]}: ${list[index + 1]}\r\n`;
  }
  head += method === "GET" || method === "HEAD" ? "\r\n" : `content-length: ${body?.length ?? 0}\r\n\r\n`;

  const request = new Uint8Array(head.length + (body?.length ?? 0));
  for (let index = 0; index < head.length; index += 1) request[index] = head.charCodeAt(index);
  if (body) request.set(body, head.length);
  return request;
}

/** @param {Uint8Array} bytes */
function decodeLatin1(bytes) {
  let text = "";
  // The number of arguments is limited.
  for (let start = 0; start < bytes.length; start += BUFFER_BYTES) {
    text += Reflect.apply(String.fromCharCode, null, bytes.subarray(start, start + BUFFER_BYTES));
  }
  return text;
}
