// Requests below `$ONRUSH_STATE_URL` whose bodies are in memory. They use the engine directly: `Request`,
// `Response`, streams and their promises would cost twice as much as a whole call that does nothing.

import { host } from "../../host.js";
import { concatenate } from "../../web/blob/bytes.js";
import { REQUEST_HANDLES, requestLimit, UPLOAD_HANDLES } from "../../web/fetch/request-limit.js";
import { networkError } from "../../web/fetch/transport.js";
import { STATE_URL_VARIABLE, settings } from "../settings.js";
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
  return sendInTurn(method, path, list, content).then((response) => convert(...response));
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
  return sendInTurn(method, path, list, content).then(([status, bytes]) => convert(status, host.decodeText(bytes)));
}

/** @param {Uint8Array | null} content */
function isDirect(content) {
  return settings.variables[STATE_URL_VARIABLE] === undefined && (content?.length ?? 0) <= MAX_WHOLE_BYTES;
}

/**
 * Called by the engine for a request that has no response.
 * @param {string} reason
 * @returns {never}
 */
export function throwStateFailure(reason) {
  throw networkError(platformUrl(""), reason);
}

/**
 * @param {string} method
 * @param {string} path
 * @param {HeaderList} list
 * @param {Uint8Array | null} content
 * @returns {Promise<WholeResponse>}
 */
async function sendInTurn(method, path, list, content) {
  const limit = requestLimit();
  const handles = content ? UPLOAD_HANDLES : REQUEST_HANDLES;
  const turn = limit.acquire(handles);
  if (turn) await turn;
  try {
    return await sendAsStream(method, path, list, content);
  } catch (error) {
    return throwStateFailure(/** @type {Error} */ (error).message);
  } finally {
    limit.release(handles);
  }
}

/**
 * @param {string} method
 * @param {string} path
 * @param {HeaderList} list
 * @param {Uint8Array | null} content
 * @returns {Promise<WholeResponse>}
 */
function sendAsStream(method, path, list, content) {
  const [exchange, sink] = host.startRequest(method, platformUrl(path), list);
  if (content) host.write(sink, content, (error) => (error ? host.close : host.finishBody)(sink));
  else host.finishBody(sink);

  return new Promise((resolve, reject) => {
    host.awaitResponse(exchange, (error, head) => {
      if (error !== undefined) return reject(new Error(error));
      /** @type {Bytes[]} */
      const chunks = [];
      /** @type {import("../../host-api").Completion<Bytes | null>} */
      const receive = (failure, chunk) => {
        if (failure !== undefined) return reject(new Error(failure));
        if (!chunk) return resolve([head[0], concatenate(chunks), head[1]]);
        chunks.push(chunk);
        host.read(head[2], receive);
      };
      host.read(head[2], receive);
    });
  });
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
