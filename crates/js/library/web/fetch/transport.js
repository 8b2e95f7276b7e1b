// One request to the host and its response, without redirects.

import { host } from "../../host.js";
import { asBytes } from "../blob/bytes.js";
import { addAbortAlgorithm } from "../events/internal.js";
import { isContent, toReader } from "./body.js";
import { offerCodings } from "./content-coding.js";
import { deleteHeader, getHeader, setDefaultHeader, setHeader } from "./header-list.js";
import { HostReader, writeBody } from "./host-body.js";
import { REQUEST_HANDLES, requestLimit, UPLOAD_HANDLES } from "./request-limit.js";

/** @typedef {import("../../host-api").HeaderList} HeaderList */
/** @typedef {import("../blob/bytes.js").ChunkReader} ChunkReader */

/**
 * @typedef {object} OutgoingRequest
 * @property {string} method
 * @property {string} url
 * @property {HeaderList} list
 * @property {import("./body.js").Content | ChunkReader | null} source
 * @property {import("./request.js").Signal | undefined} signal
 * @property {boolean} [usesSpare] Whether `reserveSpare` has reserved its handles.
 */

/** @typedef {{ status: number, list: HeaderList, reader: ChunkReader }} IncomingResponse */

const USER_AGENT = "Onrush";

/** The errors of WASI whose names do not explain them. */
const CAUSES = new Map([
  ["DnsError", "DnsError: the host's name does not resolve"],
  ["HttpResponseHeaderSectionSize", "the response has more than 100 headers, or they are too large"],
]);

/**
 * Resolves when the response's head arrives, which may be before the request's body is sent.
 * @param {OutgoingRequest} request
 * @returns {Promise<IncomingResponse>}
 */
export async function transmit(request) {
  const { list, signal } = request;
  let { source } = request;
  // A forwarded request may have no body at all, and some servers refuse an empty one in chunks.
  if (source instanceof HostReader && (getHeader(list, "content-length") ?? source.contentLength ?? null) === null) {
    if (await source.isEmpty()) source = null;
    signal?.throwIfAborted();
  }

  if (request.usesSpare) return await send(request, 0, () => {});

  const limit = requestLimit();
  let handles = source === null ? REQUEST_HANDLES : UPLOAD_HANDLES;
  const release = () => {
    limit.release(handles);
    handles = 0;
  };
  const turn = limit.acquire(handles);
  try {
    if (turn) await waitUnlessAborted(turn, signal);
    return await send({ ...request, source }, handles, release);
  } catch (error) {
    if (turn) turn.then(release);
    else release();
    throw error;
  }
}

/**
 * @param {Promise<void>} turn
 * @param {OutgoingRequest["signal"]} signal
 */
async function waitUnlessAborted(turn, signal) {
  const { promise: aborted, resolve } = Promise.withResolvers();
  const unsubscribe = signal && addAbortAlgorithm(signal, () => resolve(undefined));
  await Promise.race([turn, aborted]);
  unsubscribe?.();
  signal?.throwIfAborted();
}

/**
 * @param {OutgoingRequest} request
 * @param {number} handles
 * @param {() => void} release Called when the response's body has ended.
 * @returns {Promise<IncomingResponse>}
 */
function send(request, handles, release) {
  return new Promise((resolve, reject) => {
    const { method, url, signal } = request;
    const source = typeof request.source === "string" ? asBytes(request.source) : request.source;
    const list = completeHeaders(request.list.slice(), method, source);
    const [exchange, sink] = startRequest(method, url, list);
    const upload = source === null ? undefined : toReader(source);
    /** @type {HostReader | undefined} */
    let download;

    /** @param {unknown} reason */
    const abort = (reason) => {
      reject(reason);
      host.close(sink);
      host.close(exchange);
      upload?.cancel(reason);
      download?.cancel(reason);
    };
    const unsubscribe = signal && addAbortAlgorithm(signal, () => abort(signal.reason));

    host.awaitResponse(exchange, (error, head) => {
      if (error !== undefined) {
        unsubscribe?.();
        return abort(networkError(url, error));
      }
      download = openDownload(head[2], head[1], handles, () => {
        unsubscribe?.();
        release();
      });
      resolve({ status: head[0], list: head[1], reader: download });
    });
    if (upload) writeBody(upload, sink, getHeader(list, "content-length")).catch(abort);
    else host.finishBody(sink);
  });
}

/**
 * @param {number} handle
 * @param {HeaderList} list
 * @param {number} heldHandles
 * @param {() => void} onEnd
 */
function openDownload(handle, list, heldHandles, onEnd) {
  const limit = requestLimit();
  const observer = {
    onRead: () => limit.removeIdle(reader),
    onChunk: () => limit.addIdle(reader, heldHandles),
    onEnd() {
      limit.removeIdle(reader);
      onEnd();
    },
  };
  const reader = new HostReader(handle, observer, getHeader(list, "content-length"));
  limit.addIdle(reader, heldHandles);
  return reader;
}

/**
 * @param {string} url
 * @param {string} reason
 */
export function networkError(url, reason) {
  const cause = CAUSES.get(reason.split("(", 1)[0]) ?? reason;
  // The path and the query are not shown, because they may contain credentials.
  return new TypeError(`fetch failed for ${url.split("/", 3).join("/")}: ${cause}`);
}

/**
 * @param {string} method
 * @param {string} url
 * @param {HeaderList} list
 */
function startRequest(method, url, list) {
  try {
    return host.startRequest(method, url, list);
  } catch (error) {
    throw networkError(url, /** @type {Error} */ (error).message);
  }
}

/**
 * A stream keeps the `content-length` of the program or of its sender, because some servers refuse chunked bodies.
 * @param {HeaderList} list
 * @param {string} method
 * @param {Uint8Array<ArrayBuffer> | ChunkReader | null} source
 */
function completeHeaders(list, method, source) {
  setDefaultHeader(list, "accept", "*/*");
  setDefaultHeader(list, "user-agent", USER_AGENT);
  offerCodings(list);

  if (method === "GET" || method === "HEAD") deleteHeader(list, "content-length");
  else if (source === null || isContent(source)) setHeader(list, "content-length", `${source?.length ?? 0}`);
  else if (source.contentLength) setDefaultHeader(list, "content-length", source.contentLength);
  return list;
}
