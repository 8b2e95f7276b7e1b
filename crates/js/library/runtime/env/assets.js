// The files of the function's version, in the shape of Workers' binding `ASSETS`.

import { Request } from "../../web/fetch.js";
import { deleteHeader, setDefaultHeader } from "../../web/fetch/header-list.js";
import { describeRequest, offerCodings, toFileResponse } from "../transport.js";
import { download, dropBody } from "./download.js";
import { unsupportedError } from "./input.js";
import { readTarget, toAbsolute } from "./service.js";

const NOT_MODIFIED = 304;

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
  const request = input instanceof Request && init === undefined ? input : createRequest(input, init);
  const { method, url, list: given } = describeRequest(request);
  const list = given.slice();
  deleteHeader(list, "content-length");
  setDefaultHeader(list, "accept-encoding", "identity");
  offerCodings(list);

  const signal = init?.signal;
  signal?.throwIfAborted();
  const file = await download(method, `assets${readTarget(url)}`, list);
  const hasBody = method !== "HEAD" && file.status !== NOT_MODIFIED && !signal?.aborted;
  if (hasBody) signal?.addEventListener("abort", () => dropBody(file, signal.reason));
  else dropBody(file);
  signal?.throwIfAborted();
  return toFileResponse(file, hasBody);
}

/**
 * @param {RequestInfo | URL} input
 * @param {RequestInit | undefined} init
 */
function createRequest(input, init) {
  const base = input instanceof Request ? input : undefined;
  const options = { method: init?.method ?? base?.method, headers: init?.headers ?? base?.headers };
  return new Request(base?.url ?? toAbsolute(input), options);
}
