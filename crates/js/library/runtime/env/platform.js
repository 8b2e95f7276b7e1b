// Requests to the HTTP interface below `$ONRUSH_STATE_URL`, and their errors.

import { STATE_URL, STATE_URL_VARIABLE, settings } from "../settings.js";
import { sendRequest } from "../transport.js";

/** @typedef {Record<string, string | number | null | undefined>} Fields Those without a value are left out. */
/** @typedef {{ query?: Fields, headers?: Fields, body?: BodyInit | null }} RequestParts */
/** @typedef {{ code: string, message: string, outcome?: string, invocation?: string }} ErrorDocument */

/** Keeps one large operation from filling the node's queues. */
const MAX_CONCURRENT_REQUESTS = 8;

/** Onrush refused a request, or a call failed without a response. */
export class OnrushError extends Error {
  /**
   * @param {number} status
   * @param {ErrorDocument} document
   * @param {string | null} [retryAfter] the response's header of that name
   */
  constructor(status, { code, message, outcome, invocation }, retryAfter) {
    super(`${code}: ${message}`);
    this.code = code;
    this.status = status;
    /** Whether the request may have taken effect. */
    this.outcomeUnknown = code === "outcome_unknown" || outcome === "unknown";
    if (invocation) this.invocation = invocation;
    if (code === "overloaded" || code === "rate_limited") {
      /** The seconds after which the request may succeed. */
      this.retryAfter = Number(retryAfter) || 1;
    }
  }
}

OnrushError.prototype.name = "OnrushError";

/** @param {string} path */
export function platformUrl(path) {
  return `${settings.variables[STATE_URL_VARIABLE] ?? STATE_URL}/${path}`;
}

/**
 * @param {string} path
 * @param {Fields} query
 */
export function withQuery(path, query) {
  const pairs = listFields(query).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
  return pairs.length > 0 ? `${path}?${pairs.join("&")}` : path;
}

/**
 * Returns a response of any status. Unlike `fetch`, it does not decompress an object with a `content-encoding`.
 * @param {string} method
 * @param {string} path
 * @param {RequestParts} [parts]
 * @returns {Promise<Response>}
 */
export async function send(method, path, { query = {}, headers = {}, body } = {}) {
  return await sendRequest(method, platformUrl(withQuery(path, query)), listFields(headers), body);
}

/**
 * Returns a successful response, and throws the error of any other.
 * @param {string} method
 * @param {string} path
 * @param {RequestParts} [parts]
 */
export async function request(method, path, parts) {
  return expectSuccess(await send(method, path, parts));
}

/** @param {Response} response */
export async function expectSuccess(response) {
  if (!response.ok) throw await readError(response);
  return response;
}

/**
 * Releases a response whose body is not needed, and returns null.
 * @param {Response} response
 */
export async function discard(response) {
  await response.body?.cancel();
  return null;
}

/** @param {Pick<Response, "status" | "text"> & {headers: Pick<Headers, "get">}} response */
export async function readError(response) {
  return parseError(response.status, await response.text(), response.headers.get("retry-after"));
}

/**
 * @param {number} status
 * @param {string} text
 * @param {string | null} [retryAfter]
 */
export function parseError(status, text, retryAfter) {
  try {
    const document = JSON.parse(text);
    if (typeof document.code === "string") return new OnrushError(status, document, retryAfter);
  } catch {
    // Not an error of Onrush.
  }
  return new OnrushError(status, { code: "unknown", message: `status ${status} ${text.slice(0, 200)}`.trim() });
}

/**
 * Maps items with a few concurrent requests. After a failure, no further item is started.
 * @template Item, Result
 * @param {Item[]} items
 * @param {(item: Item) => Promise<Result>} work
 * @returns {Promise<Result[]>}
 */
export async function mapConcurrently(items, work) {
  /** @type {Result[]} */
  const results = [];
  let next = 0;
  const drain = async () => {
    try {
      while (next < items.length) {
        const index = next++;
        results[index] = await work(items[index]);
      }
    } finally {
      next = items.length;
    }
  };
  await Promise.all(items.slice(0, MAX_CONCURRENT_REQUESTS).map(drain));
  return results;
}

/**
 * @param {Fields} fields
 * @returns {[string, string][]}
 */
function listFields(fields) {
  const given = Object.entries(fields).filter(([, value]) => value !== undefined && value !== null);
  return given.map(([name, value]) => [name, String(value)]);
}
