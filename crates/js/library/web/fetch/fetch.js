// The function `fetch`: schemes, redirects, and the response.

import { host } from "../../host.js";
import { routeToOrigin } from "../../runtime/origin-server.js";
import { HREF, ORIGIN, PASSWORD, USERNAME } from "../url/parts.js";
import { Body, isContent } from "./body.js";
import { decodeContent } from "./content-coding.js";
import { readDataUrl } from "./data-url.js";
import { deleteHeader, getHeader, setDefaultHeader } from "./header-list.js";
import { bodyOf } from "./message.js";
import { createRequestState, headerListOf, optionsOf } from "./request.js";
import { createResponse, isNullBodyStatus, isRedirectStatus } from "./response.js";
import { STATUS_TEXTS } from "./status-text.js";
import { networkError, transmit } from "./transport.js";

/** @typedef {import("./transport.js").OutgoingRequest} OutgoingRequest */

const MAX_REDIRECTS = 20;
const CREDENTIAL_HEADERS = ["authorization", "cookie", "proxy-authorization"];
const BODY_HEADERS = ["content-encoding", "content-language", "content-length", "content-location", "content-type"];

/**
 * What the option `cache` tells the node's cache, and all others on the way.
 * @type {Record<string, string>}
 */
const CACHE_DIRECTIVES = {
  "no-cache": "no-cache",
  "no-store": "no-cache, no-store",
  "only-if-cached": "only-if-cached",
  reload: "no-cache",
};

/**
 * @param {unknown} input
 * @param {unknown} [init]
 */
export async function fetch(input, init = undefined) {
  const state = createRequestState(input, init);
  const { cache, redirect, integrity } = optionsOf(state);
  if (integrity !== "") throw new TypeError("fetch does not support integrity; check the body with crypto.subtle");

  /** @type {OutgoingRequest} */
  const request = {
    method: state.method,
    url: routeToOrigin(withoutFragment(state.url)),
    list: headerListOf(state),
    source: bodyOf(state)?.take() ?? null,
    signal: state.followedSignal,
  };
  if (Object.hasOwn(CACHE_DIRECTIVES, cache)) setDefaultHeader(request.list, "cache-control", CACHE_DIRECTIVES[cache]);
  try {
    return request.url.startsWith("data:") ? fetchData(request) : await fetchHttp(request, redirect);
  } catch (error) {
    if (!isContent(request.source)) request.source?.cancel(error);
    throw error;
  }
}

/** @param {OutgoingRequest} request */
function fetchData(request) {
  request.signal?.throwIfAborted();
  const { bytes, type } = readDataUrl(request.url);
  const body = request.method === "HEAD" ? null : new Body(bytes);
  return createFetchedResponse({ body, status: 200, list: ["content-type", type], url: request.url });
}

/**
 * @param {OutgoingRequest} request Each redirect changes it.
 * @param {string} redirectMode
 */
async function fetchHttp(request, redirectMode) {
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects += 1) {
    request.signal?.throwIfAborted();
    const { status, list, reader } = await transmit(request);
    const isRedirect = redirectMode !== "manual" && isRedirectStatus(status);
    const location = isRedirect ? getHeader(list, "location") : null;
    const isRefused = isRedirect && redirectMode === "error";
    const hasBody = location === null && !isRefused && request.method !== "HEAD" && !isNullBodyStatus(status);
    if (!hasBody) reader.cancel();

    if (isRefused) throw networkError(request.url, 'the response is a redirect, and redirect is "error"');
    if (location === null) {
      const body = hasBody ? new Body(decodeContent(reader, list)) : null;
      return createFetchedResponse({ body, status, list, url: request.url, isRedirected: redirects > 0 });
    }
    applyRedirect(request, status, location);
  }
  throw networkError(request.url, `more than ${MAX_REDIRECTS} redirects`);
}

/**
 * @param {OutgoingRequest} request
 * @param {number} status
 * @param {string} location
 */
function applyRedirect(request, status, location) {
  const { method, url, list, source } = request;
  // Each character of a header is one byte, and servers send UTF-8.
  const escaped = location.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`);
  const target = host.parseUrl(escaped, url);
  if (!target || !/^https?:/.test(target[HREF]) || target[USERNAME] !== "" || target[PASSWORD] !== "") {
    throw networkError(url, "invalid location of a redirect: expected an http or https URL without credentials");
  }

  const becomesGet = status === 303 ? method !== "HEAD" : status <= 302 && method === "POST";
  if (becomesGet) {
    if (!isContent(source)) source?.cancel();
    request.method = "GET";
    request.source = null;
    for (const name of BODY_HEADERS) deleteHeader(list, name);
  } else if (source !== null && !isContent(source)) {
    throw networkError(url, "a redirect needs the body again, but it is a stream; send a string, bytes or a Blob");
  }

  if (target[ORIGIN] !== host.parseUrl(url, undefined)?.[ORIGIN]) {
    for (const name of CREDENTIAL_HEADERS) deleteHeader(list, name);
  }
  request.url = withoutFragment(target[HREF]);
}

/** @param {import("./response.js").ResponseState} state */
function createFetchedResponse(state) {
  return createResponse({ ...state, statusText: STATUS_TEXTS[state.status], type: "basic", isImmutable: true });
}

/** @param {string} url */
function withoutFragment(url) {
  return url.split("#", 1)[0];
}
