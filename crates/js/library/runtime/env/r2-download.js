// `head` and `get` of a bucket.

import { getHeader, toHeaderValue } from "../../web/fetch/header-list.js";
import { toResponse } from "../transport.js";
import { download, dropBody } from "./download.js";
import { encodeSegment, readOptions } from "./input.js";
import { discard, OnrushError, parseError, readError, request } from "./platform.js";
import { describeObject, R2Object, R2ObjectBody } from "./r2-object.js";
import { conditionHeaders, rangeHeaders } from "./r2-options.js";

/** @typedef {import("./r2-options.js").Conditional} Conditional */
/** @typedef {{ onlyIf?: Conditional | Headers, range?: import("./r2-options.js").Range | Headers }} GetOptions */

/**
 * The size comes from `content-range`, because responses inside a node have no `content-length`. This range selects all
 * of any object, and gets the status 200 only for an empty one.
 */
const WHOLE_OBJECT = `bytes=-${Number.MAX_SAFE_INTEGER}`;

export const NO_CUSTOMER_KEYS = "encrypt the content with crypto.subtle";

/**
 * @param {string} store
 * @param {string} key
 */
export function objectPath(store, key) {
  return `objects/${store}/${encodeSegment("key", key)}`;
}

/**
 * @param {string} store
 * @param {string} key
 */
export async function headObject(store, key) {
  const path = objectPath(store, key);
  const response = await download("HEAD", path, []);
  const { status, list } = response;
  dropBody(response);
  if (status === 404) return null;
  if (status > 299) {
    // The response to `HEAD` has no room for the error's message.
    await discard(await request("GET", path));
    throw parseError(status, "");
  }
  return new R2Object(describeObject(key, Number(getHeader(list, "content-length")), list));
}

/**
 * If the condition does not hold, the object has no body.
 * @param {string} store
 * @param {string} key
 * @param {GetOptions} [options]
 */
export async function getObject(store, key, options) {
  const { onlyIf, range } = readOptions(options, ["onlyIf", "range"], { ssecKey: NO_CUSTOMER_KEYS });
  const conditions = onlyIf === undefined ? undefined : conditionHeaders(onlyIf, "read");
  const part = range === undefined ? {} : rangeHeaders(range);
  const read = (selection = {}) =>
    download("GET", objectPath(store, key), toList({ ...conditions, range: WHOLE_OBJECT, ...selection }));

  let response = await read(part);
  // The client's range was invalid or its `if-range` outdated, so it gets the whole object.
  if (part.range && response.status === 200) {
    dropBody(response);
    response = await read();
  }

  const { status, list } = response;
  if (status === 404) return dropBody(response);
  if (status === 304 || status === 412 || status === 416) {
    dropBody(response);
    if (status !== 416) return await headObject(store, key);
    throw new OnrushError(416, { code: "bad_request", message: `the range ${part.range} is outside the object` });
  }
  if (status > 299) throw await readError(toResponse(response, true));

  const { size, offset, length } = parseContentRange(getHeader(list, "content-range"));
  const description = describeObject(key, size, list);
  // Workers' code expects `range` if it has asked for one, and often takes its presence for a reason to send 206.
  if (part.range || (range && "offset" in range)) description.range = { offset, length };
  if (!(response.source instanceof Uint8Array)) response.source.contentLength = `${length}`;
  return new R2ObjectBody(description, response);
}

/** @param {import("./platform.js").Fields} fields */
function toList(fields) {
  const list = [];
  for (const name of Object.keys(fields)) {
    if (fields[name] !== undefined && fields[name] !== null) list.push(name, toHeaderValue(fields[name]));
  }
  return list;
}

/** @param {string | null} header */
function parseContentRange(header) {
  const [offset, last, size] = header?.match(/\d+/g)?.map(Number) ?? [0, -1, 0];
  return { size, offset, length: last + 1 - offset };
}
