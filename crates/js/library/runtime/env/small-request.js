// Requests below `$ONRUSH_STATE_URL` whose bodies are in memory. They use the engine directly: `Request`,
// `Response`, streams and their promises would cost twice as much as a whole call that does nothing.

import { host } from "../../host.js";
import { STATE_URL_VARIABLE, settings } from "../settings.js";
import { sendRequest } from "../transport.js";
import { parseError, platformUrl } from "./platform.js";

/** @typedef {import("../../host-api").Bytes} Bytes */
/** @typedef {import("../../host-api").HeaderList} HeaderList */
/** @typedef {[status: number, content: Bytes, list: HeaderList]} WholeResponse */

/**
 * @template Result
 * @typedef {(status: number, content: Bytes, list: HeaderList) => Result} Converter
 */

/** A larger body is streamed to the node. */
const MAX_WHOLE_BYTES = 64 << 10;

/**
 * Resolves to the result of `convert`, for a response of any status.
 * @template Result
 * @param {string} method
 * @param {string} path With its query.
 * @param {HeaderList} list
 * @param {Uint8Array | null} content
 * @param {Converter<Result>} convert
 * @returns {Promise<Result>}
 */
export function sendSmall(method, path, list, content, convert) {
  if (isDirect(content)) return host.requestState(method, path, list, content, convert, false);
  return sendAsStream(method, path, list, content).then((response) => convert(...response));
}

/**
 * The same for a response that is text. It is cheaper, because `convert` gets no headers.
 * @template Result
 * @param {string} method
 * @param {string} path
 * @param {HeaderList} list
 * @param {Uint8Array | null} content
 * @param {(status: number, text: string) => Result} convert
 * @returns {Promise<Result>}
 */
export function sendForText(method, path, list, content, convert) {
  if (isDirect(content)) return host.requestState(method, path, list, content, convert, true);
  return sendAsStream(method, path, list, content).then(([status, bytes]) => convert(status, host.decodeText(bytes)));
}

/** @param {Uint8Array | null} content */
export function isDirect(content) {
  return settings.variables[STATE_URL_VARIABLE] === undefined && (content?.length ?? 0) <= MAX_WHOLE_BYTES;
}

/**
 * @param {string} method
 * @param {string} path
 * @param {HeaderList} list
 * @param {Uint8Array | null} content
 * @returns {Promise<WholeResponse>}
 */
async function sendAsStream(method, path, list, content) {
  const response = await sendRequest(method, platformUrl(path), toPairs(list), /** @type {Bytes | null} */ (content));
  return [response.status, await response.bytes(), [...response.headers].flat()];
}

/**
 * @param {HeaderList} list
 * @returns {[string, string][]}
 */
export function toPairs(list) {
  /** @type {[string, string][]} */
  const pairs = [];
  for (let index = 0; index < list.length; index += 2) pairs.push([list[index], list[index + 1]]);
  return pairs;
}

/**
 * The text of a successful response. Throws the error of any other.
 * @param {number} status
 * @param {string} text
 */
export function expectText(status, text) {
  if (status > 299) throw parseError(status, text);
  return text;
}
