// Requests below `$ONRUSH_STATE_URL` whose bodies are in memory. They use the engine's callbacks directly: `Request`,
// `Response`, streams and their promises would cost twice as much as a whole call that does nothing.

import { host } from "../../host.js";
import { concatenate } from "../../web/blob/bytes.js";
import { readFailure } from "../../web/fetch/host-body.js";
import { REQUEST_HANDLES, requestLimit, UPLOAD_HANDLES } from "../../web/fetch/request-limit.js";
import { networkError } from "../../web/fetch/transport.js";
import { parseError, platformUrl } from "./platform.js";

/** @typedef {import("../../host-api").Bytes} Bytes */
/** @typedef {import("../../host-api").HeaderList} HeaderList */

/**
 * @template Result
 * @typedef {(status: number, content: Bytes, list: HeaderList) => Result} Converter
 */

const NO_CONTENT = new Uint8Array(0);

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
    const url = platformUrl(path);
    /** @type {HeaderList} */
    let responseList;
    let status = 0;
    let body = 0;
    /** @type {Bytes[]} */
    const chunks = [];

    /** @param {unknown} error */
    const fail = (error) => {
      limit.release(handles);
      reject(error);
    };

    /** @type {import("../../host-api").Completion<Bytes | null>} */
    const receive = (error, chunk) => {
      if (error !== undefined) return fail(readFailure(error));
      if (chunk) {
        chunks.push(chunk);
        return host.read(body, receive);
      }
      try {
        resolve(convert(status, chunks.length > 1 ? concatenate(chunks) : (chunks[0] ?? NO_CONTENT), responseList));
        limit.release(handles);
      } catch (thrown) {
        fail(thrown);
      }
    };

    try {
      const opened = host.startRequest(method, url, list);
      if (content) host.write(opened[1], content, (error) => (error ? host.close : host.finishBody)(opened[1]));
      else host.finishBody(opened[1]);

      host.awaitResponse(opened[0], (error, head) => {
        if (error !== undefined) return fail(networkError(url, error));
        status = head[0];
        responseList = head[1];
        body = head[2];
        host.read(body, receive);
      });
    } catch (error) {
      fail(networkError(url, /** @type {Error} */ (error).message));
    }
  };

  const turn = limit.acquire(handles);
  return turn ? turn.then(() => new Promise(start)) : new Promise(start);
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
