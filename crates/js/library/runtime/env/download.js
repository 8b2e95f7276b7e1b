// Reads of files and objects. A large body stays on the node until the script reads it, so that a response can name it
// instead of copying it. The other side is `held_bodies.rs` in `onrush-store-api`.

import { host } from "../../host.js";
import { readOnce } from "../../web/blob/bytes.js";
import { deleteHeader, findHeader } from "../../web/fetch/header-list.js";
import { mayLeaveUnopened, openRequest } from "../transport.js";
import { parseError, platformUrl } from "./platform.js";
import { expectText, isDirect, sendForText, sendSmall } from "./small-request.js";

/** @typedef {import("../../host-api").Bytes} Bytes */
/** @typedef {import("../../host-api").HeaderList} HeaderList */
/** @typedef {import("../../web/blob/bytes.js").ChunkReader} ChunkReader */
/** @typedef {{ status: number, list: HeaderList, source: Bytes | ChunkReader }} Download */

const HOLD_HEADER = "x-onrush-hold";
export const HELD_HEADER = "x-onrush-held";

/** The node has a body that is read whole in memory, outside of the function's limit. A key's value may be as large. */
export const MAX_WHOLE_BYTES = 1 << 20;

/** @implements {ChunkReader} */
export class HeldBody {
  /**
   * Undefined once the body is opened, cancelled or passed on.
   * @type {string | undefined}
   */
  #id;
  /** @type {Promise<ChunkReader> | undefined} */
  #opened;
  /** @type {{ reason: unknown } | undefined} */
  #cancellation;
  /** Up to this length, the first read gets all of it. */
  maxWholeBytes = 0;

  /** @param {string} ticket */
  constructor(ticket) {
    const [id, length] = ticket.split(" ");
    this.#id = id;
    this.contentLength = length;
  }

  get isUnopened() {
    return this.#id !== undefined;
  }

  /** For the header of a response, whose body this then becomes. */
  takeId() {
    const id = this.#id;
    this.#id = undefined;
    return id;
  }

  /**
   * Makes it an ordinary stream. A read reports a failure.
   * @param {boolean} isLate Whether the script has it already.
   */
  open(isLate) {
    const id = this.takeId();
    if (id) this.#opened = openStream(`bodies/${id}`, isLate);
    return this.#opened?.then(ignore, ignore);
  }

  async read() {
    if (this.#id && Number(this.contentLength) <= this.maxWholeBytes) {
      this.#opened = sendSmall("GET", `bodies/${this.takeId()}`, [], null, toOneChunk);
    }
    if (this.#id) this.open(true);
    const reader = await this.#opened;
    if (this.#cancellation) throw this.#cancellation.reason;
    return reader ? await reader.read() : null;
  }

  /** All of it, with any byte order mark. Undefined if it must be read as bytes. */
  readText() {
    if (!this.#id || Number(this.contentLength) > MAX_WHOLE_BYTES) return undefined;
    return sendForText("GET", `bodies/${this.takeId()}`, [], null, expectText);
  }

  /** @param {unknown} [reason] */
  cancel(reason) {
    this.#cancellation ??= { reason };
    if (this.#id) sendForText("DELETE", `bodies/${this.takeId()}`, [], null, ignore).catch(ignore);
    this.#opened?.then((reader) => reader.cancel(reason), ignore);
  }
}

/**
 * Resolves to a response of any status, whose body is not decoded. The request has no body, and may be sent twice.
 * @param {string} method
 * @param {string} path With its query.
 * @param {HeaderList} list
 * @returns {Promise<Download>}
 */
export async function download(method, path, list) {
  if (isDirect(null)) {
    const response = await host.requestState(method, path, [...list, HOLD_HEADER, "1"], null, toDownload, false);
    const position = findHeader(response.list, HELD_HEADER, 0);
    if (position < 0) return response;

    const ticket = response.list[position + 1];
    if (ticket !== "none") {
      const source = new HeldBody(ticket);
      deleteHeader(response.list, "content-length");
      deleteHeader(response.list, HELD_HEADER);
      response.list.push("content-length", source.contentLength);
      if (!mayLeaveUnopened(source)) await source.open(false);
      return { ...response, source };
    }
  }
  return await openRequest(method, platformUrl(path), list, false);
}

/**
 * Whether a client can decode a file that the script has requested with other headers.
 * @param {string | null} accepted The client's `accept-encoding`.
 * @param {string} coding
 */
export function acceptsCoding(accepted, coding) {
  const entries = (accepted ?? "").toLowerCase().split(",");
  const find = (/** @type {string} */ name) => entries.find((entry) => entry.split(";")[0].trim() === name);
  const entry = find(coding) ?? find("*");
  return entry !== undefined && Number(entry.split("=")[1] ?? 1) > 0;
}

/**
 * Releases a body that is not needed, and returns null.
 * @param {Download} response
 * @param {unknown} [reason]
 */
export function dropBody({ source }, reason = undefined) {
  if (!(source instanceof Uint8Array)) source.cancel(reason);
  return null;
}

/** @type {(status: number, source: Bytes, list: HeaderList) => Download} */
function toDownload(status, source, list) {
  return { status, list, source };
}

/**
 * @param {string} path
 * @param {boolean} isLate
 */
async function openStream(path, isLate) {
  const { status, source } = await openRequest("GET", platformUrl(path), [], isLate);
  if (status === 200) return source;
  throw parseError(status, host.decodeText((await source.read()) ?? new Uint8Array()));
}

/** @type {(status: number, content: Bytes) => ChunkReader} */
function toOneChunk(status, content) {
  if (status !== 200) expectText(status, host.decodeText(content));
  return readOnce(content);
}

function ignore() {}
