// The files of the function's version, in the shape of Workers' binding `ASSETS`.

import { Body } from "../../web/fetch/body.js";
import { decodeContent } from "../../web/fetch/content-coding.js";
import { getHeader, setDefaultHeader } from "../../web/fetch/header-list.js";
import { createRequestState, headerListOf, Request } from "../../web/fetch/request.js";
import { createResponse, isNullBodyStatus } from "../../web/fetch/response.js";
import { transmit } from "../../web/fetch/transport.js";
import { unsupportedError } from "./input.js";
import { platformUrl } from "./platform.js";
import { readTarget, toAbsolute } from "./service.js";

export function createAssets() {
  return { fetch: fetchAsset };
}

/**
 * Returns the response that a browser would get for the URL's path and query. The body of a request stays unused.
 * @param {RequestInfo | URL} input
 * @param {RequestInit} [init]
 */
async function fetchAsset(input, init) {
  if ((init?.redirect ?? "manual") !== "manual" && !(init instanceof Request)) {
    throw unsupportedError(`redirect: "${init?.redirect}" for assets`, "read the response's location");
  }
  const base = input instanceof Request ? input : undefined;
  const options = { method: init?.method ?? base?.method, headers: init?.headers ?? base?.headers };
  const state = createRequestState(base?.url ?? toAbsolute(input), { ...options, signal: init?.signal });
  const { method, followedSignal: signal } = state;
  const url = platformUrl(`assets${readTarget(state.url)}`);
  const requestList = headerListOf(state);
  setDefaultHeader(requestList, "accept-encoding", "identity");

  signal?.throwIfAborted();
  const { status, list, reader } = await transmit({ method, url, list: requestList, source: null, signal });
  if (method === "HEAD" || isNullBodyStatus(status)) {
    reader.cancel();
    return createResponse({ status, list, body: null });
  }

  // The program reads the content decoded. If it only passes the body on, its client gets the compressed file.
  const coding = getHeader(list, "content-encoding");
  const decoded = decodeContent(reader, list);
  if (coding !== null && decoded !== reader) decoded.encoded = { coding, reader };
  return createResponse({ status, list, body: new Body(decoded) });
}
