// The files of the function's version, in the shape of Workers' binding `ASSETS`.

import { Request } from "../../web/fetch.js";
import { requestFile } from "../transport.js";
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
  const request = new Request(base?.url ?? toAbsolute(input), { ...options, signal: init?.signal });
  return await requestFile(platformUrl(`assets${readTarget(request.url)}`), request);
}
