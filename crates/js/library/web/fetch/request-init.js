// The members of `RequestInit` other than the headers, the body and the signal.

import { host } from "../../host.js";
import { toEnum } from "../idl.js";
import { HREF, PASSWORD, USERNAME } from "../url/parts.js";
import { parseOrThrow } from "../url/url.js";
import { isToken } from "./header-list.js";

/** Only `cache`, `redirect` and `integrity` affect `fetch`. The others are for browsers, and only have getters. */
export const DEFAULT_OPTIONS = {
  cache: "default",
  credentials: "same-origin",
  integrity: "",
  keepalive: false,
  mode: "cors",
  redirect: "follow",
  referrer: "about:client",
  referrerPolicy: "",
};

/** As on Workers, a function that forwards its request passes redirects, and their cookies, on to its caller. */
export const INCOMING_OPTIONS = { ...DEFAULT_OPTIONS, redirect: "manual" };

/** @typedef {typeof DEFAULT_OPTIONS} RequestOptions */

const REFERRER_POLICIES = [
  "",
  "no-referrer",
  "no-referrer-when-downgrade",
  "origin",
  "origin-when-cross-origin",
  "same-origin",
  "strict-origin",
  "strict-origin-when-cross-origin",
  "unsafe-url",
];

/** @type {[name: string, convert: (value: unknown, name: string) => unknown][]} */
const CONVERTERS = [
  ["cache", oneOf(["default", "no-store", "reload", "no-cache", "force-cache", "only-if-cached"])],
  ["credentials", oneOf(["omit", "same-origin", "include"])],
  ["duplex", oneOf(["half"])],
  ["integrity", (value) => `${value}`],
  ["keepalive", Boolean],
  ["mode", oneOf(["same-origin", "no-cors", "cors"])],
  ["priority", oneOf(["high", "low", "auto"])],
  ["redirect", oneOf(["follow", "error", "manual"])],
  ["referrer", toReferrer],
  ["referrerPolicy", oneOf(REFERRER_POLICIES)],
];

const STANDARD_METHODS = ["GET", "POST", "PUT", "DELETE", "HEAD", "OPTIONS"];
const FORBIDDEN_METHODS = ["CONNECT", "TRACE", "TRACK"];

/**
 * @param {Record<string, unknown>} init
 * @param {RequestOptions} inherited
 * @returns {RequestOptions}
 */
export function readOptions(init, inherited) {
  let options = inherited;
  for (let index = 0; index < CONVERTERS.length; index += 1) {
    const name = CONVERTERS[index][0];
    const value = init[name];
    if (value !== undefined) options = { ...options, [name]: CONVERTERS[index][1](value, name) };
  }
  if (init.window !== undefined && init.window !== null) throw new TypeError("invalid window: expected null");
  return options;
}

/** @param {unknown} value */
export function toMethod(value) {
  const method = `${value}`;
  const upper = method.toUpperCase();
  if (!isToken(method) || FORBIDDEN_METHODS.includes(upper)) {
    throw new TypeError(`invalid method ${JSON.stringify(method)}: expected one such as GET or POST`);
  }
  return STANDARD_METHODS.includes(upper) ? upper : method;
}

/** @param {unknown} value */
export function toRequestUrl(value) {
  const parts = parseOrThrow(`${value}`, undefined);
  if (parts[USERNAME] !== "" || parts[PASSWORD] !== "") {
    throw new TypeError("the URL of a request has credentials; send them in the header authorization");
  }
  return parts[HREF];
}

/**
 * @param {string[]} allowed
 * @returns {(value: unknown, name: string) => string}
 */
function oneOf(allowed) {
  return (value, name) => toEnum(value, allowed, name);
}

/** @param {unknown} value */
function toReferrer(value) {
  const text = `${value}`;
  if (text === "") return text;
  // A server has no base URL, so a relative referrer stands for the default.
  if (!host.parseUrl(text, undefined) && host.parseUrl(text, "http://localhost/")) return DEFAULT_OPTIONS.referrer;
  return parseOrThrow(text, undefined)[HREF];
}
