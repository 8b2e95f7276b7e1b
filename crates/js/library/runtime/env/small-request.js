// Requests below `$ONRUSH_STATE_URL` whose bodies are in memory. They use the engine's callbacks directly: `Request`,
// `Response`, streams and their promises would cost twice as much as a whole call that does nothing.

import { host } from "../../host.js";
import { concatenate } from "../../web/blob/bytes.js";
import { REQUEST_HANDLES, requestLimit, UPLOAD_HANDLES } from "../../web/fetch/request-limit.js";
import { networkError } from "../../web/fetch/transport.js";
import { STATE_URL_VARIABLE, settings } from "../settings.js";
import { parseError, platformUrl } from "./platform.js";

/** @typedef {import("../../host-api").Bytes} Bytes */
/** @typedef {import("../../host-api").HeaderList} HeaderList */

/**
 * @template Result
 * @typedef {(status: number, content: Bytes, list: HeaderList) => Result} Converter
 */

/** @typedef {import("../../host-api").Completion<[status: number, list: HeaderList, content: Bytes]>} Completion */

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
  const limit = requestLimit();
  const handles = content ? UPLOAD_HANDLES : REQUEST_HANDLES;

  /** @type {(resolve: (result: Result) => void, reject: (error: unknown) => void) => void} */
  const start = (resolve, reject) => {
    /** @type {Completion} */
    const finish = (error, response) => {
      try {
        if (error === undefined) resolve(convert(response[0], response[2], response[1]));
        else reject(networkError(platformUrl(path), error));
      } catch (thrown) {
        reject(thrown);
      }
      limit.release(handles);
    };

    const isDirect = settings.variables[STATE_URL_VARIABLE] === undefined && (content?.length ?? 0) <= MAX_WHOLE_BYTES;
    try {
      (isDirect ? host.requestState : sendAsStream)(method, path, list, content, finish);
    } catch (error) {
      limit.release(handles);
      reject(networkError(platformUrl(path), /** @type {Error} */ (error).message));
    }
  };

  const turn = limit.acquire(handles);
  return turn ? turn.then(() => new Promise(start)) : new Promise(start);
}

/**
 * @param {string} method
 * @param {string} path
 * @param {HeaderList} list
 * @param {Uint8Array | null} content
 * @param {Completion} finish
 */
function sendAsStream(method, path, list, content, finish) {
  const [exchange, sink] = host.startRequest(method, platformUrl(path), list);
  if (content) host.write(sink, content, (error) => (error ? host.close : host.finishBody)(sink));
  else host.finishBody(sink);

  host.awaitResponse(exchange, (error, head) => {
    if (error !== undefined) return finish(error, /** @type {never} */ (undefined));
    /** @type {Bytes[]} */
    const chunks = [];
    /** @type {import("../../host-api").Completion<Bytes | null>} */
    const receive = (failure, chunk) => {
      if (!chunk) return finish(failure, [head[0], head[1], concatenate(chunks)]);
      chunks.push(chunk);
      host.read(head[2], receive);
    };
    host.read(head[2], receive);
  });
}

/**
 * The text of a successful response. Throws the error of any other.
 * @param {number} status
 * @param {Bytes} content
 */
export function expectText(status, content) {
  const text = host.decodeText(content);
  if (status > 299) throw parseError(status, text);
  return text;
}
