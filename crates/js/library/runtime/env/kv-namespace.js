// The keys of a store, in the shape of Workers KV.

import { host } from "../../host.js";
import { asBytes, toText } from "../../web/blob/bytes.js";
import { Response } from "../../web/fetch.js";
import { getHeader } from "../../web/fetch/header-list.js";
import { toBytes } from "../../web/idl.js";
import { toStream } from "../transport.js";
import { decodeCursor, encodeCursor } from "./cursor.js";
import { checkContent, checkPageSize, encodeSegment, formatSeconds, isBytes, readOptions } from "./input.js";
import { mapConcurrently, send, withQuery } from "./platform.js";
import { expectText, sendForText, sendSmall } from "./small-request.js";

/** @typedef {import("../../host-api").Bytes} Bytes */
/** @typedef {string | { type?: string, cacheTtl?: number }} ReadOptions */
/** @typedef {{ expiration?: number, expirationTtl?: number }} Expiry */
/** @typedef {{ ifAbsent?: boolean, ifRevision?: number | null }} Condition */
/** @typedef {Condition & Record<string, unknown>} AtomicEntry */
/** @typedef {(content: Bytes | string) => unknown} Reader */
/** @typedef {{ value?: string, value_base64?: string }} ListedValue */
/** @typedef {{ key: string, revision: number, expires_ms?: number } & ListedValue} ListedKey */
/** @typedef {{ keys: ListedKey[], more: boolean }} KeyPage */

/** @type {Record<string, Reader>} */
const READERS = {
  // Unlike the text of a response, a value keeps its byte order mark.
  text: (content) => (typeof content === "string" ? content : host.decodeText(content)),
  json: (content) => JSON.parse(toText(content)),
  arrayBuffer: (content) => (content.length > 0 ? asBytes(content).buffer : new ArrayBuffer(0)),
  stream: toStream,
};

const UNSUPPORTED = { metadata: "a key has only its value, so store the metadata in the value" };

/** Limits of a request for several keys: the node's, and half of the longest URL. */
const MAX_NAMED_KEYS = 100;
const MAX_QUERY_LENGTH = 32_000;

const PRECONDITION_FAILED = 412;

/** @param {string} store */
export function createKvNamespace(store) {
  const storePath = `keys/${store}`;
  const keyPath = (/** @type {unknown} */ key) => `${storePath}/${encodeSegment("key", key)}`;

  /**
   * @param {string | string[]} keys
   * @param {ReadOptions | undefined} options
   * @param {typeof toEntry} [wrap]
   */
  const read = async (keys, options, wrap) => {
    const reader = options === undefined ? READERS.text : findReader(options);
    const age = typeof options === "object" ? toAgeParameter(options?.cacheTtl) : "";
    if (Array.isArray(keys)) return readMany(`${storePath}?${age && `${age}&`}`, keys, reader, wrap);
    const path = age ? `${keyPath(keys)}?${age}` : keyPath(keys);
    if (reader === READERS.text && !wrap) return await sendForText("GET", path, [], null, toTextOrNull);
    return await sendSmall("GET", path, [], null, (status, content, list) => {
      if (status === 404) return wrap ? wrap(null, null) : null;
      if (status !== 200) expectText(status, host.decodeText(content));
      return wrap ? wrap(reader(content), Number(getHeader(list, "etag")?.slice(1, -1))) : reader(content);
    });
  };

  return {
    /** @type {(keys: string | string[], options?: ReadOptions) => unknown} */
    get: (keys, options) => read(keys, options),

    /** @type {(keys: string | string[], options?: ReadOptions) => unknown} */
    getWithMetadata: (keys, options) => read(keys, options, toEntry),

    /**
     * With a condition, returns whether the value was written.
     * @param {string} key
     * @param {import("./input.js").Content | number | boolean} value
     * @param {Expiry & Condition} [options]
     */
    async put(key, value, options) {
      const content = isPrimitive(value) ? String(value) : checkContent(value);
      if (options === undefined || options === null) return await write("PUT", keyPath(key), undefined, content);

      const given = readOptions(options, ["expiration", "expirationTtl", "ifAbsent", "ifRevision"], UNSUPPORTED);
      return await write("PUT", withTtl(keyPath(key), "?", given), readCondition(options), content);
    },

    /**
     * With a condition, returns whether it held.
     * @param {string} key
     * @param {Condition} [options]
     */
    async delete(key, options) {
      // `keys.map(namespace.delete)` passes an index.
      const condition = typeof options === "object" ? options : undefined;
      readOptions(condition, ["ifRevision"]);
      return await write("DELETE", keyPath(key), condition ? readCondition(condition) : undefined, null);
    },

    /** @param {{ prefix?: string, limit?: number, cursor?: string, values?: string | boolean }} [options] */
    async list(options) {
      const { prefix, limit, cursor, values } = readOptions(options, ["prefix", "limit", "cursor", "values"]);
      const reader = values ? findReader(values === true ? "text" : values) : undefined;
      const query = {
        prefix,
        limit: checkPageSize(limit === 0 ? undefined : limit),
        after: decodeCursor(cursor),
        values: reader && "true",
      };
      return convertPage(await readPage(withQuery(storePath, query)), reader);
    },

    /**
     * Adds to a counter atomically, and returns the sum. The expiry applies only if that creates the counter.
     * @param {string} key
     * @param {number} [amount]
     * @param {Expiry} [options]
     */
    increment(key, amount = 1, options = undefined) {
      // Not `async`, which would add a second promise.
      try {
        let path = `${keyPath(key)}?add=${amount === 1 ? "1" : encodeURIComponent(amount)}`;
        if (options !== undefined) path = withTtl(path, "&", readOptions(options, ["expiration", "expirationTtl"]));
        return sendForText("POST", path, [], null, toSum);
      } catch (error) {
        return Promise.reject(error);
      }
    },

    /**
     * Applies all entries or none. Returns their results, or null if a condition or a bound fails.
     * @param {AtomicEntry[]} entries
     */
    async atomic(entries) {
      if (!Array.isArray(entries)) throw new TypeError("invalid entries: expected an array");
      const body = JSON.stringify({ atomic: await Promise.all(entries.map(encodeEntry)) });
      return await sendForText("POST", storePath, [], host.encodeText(body), toResults);
    },
  };
}

/**
 * @param {unknown} value
 * @param {number | null} revision
 */
function toEntry(value, revision) {
  return { value, metadata: null, cacheStatus: null, revision };
}

/**
 * @param {number} status
 * @param {string} text
 */
function toTextOrNull(status, text) {
  return status === 404 ? null : expectText(status, text);
}

/**
 * @param {number} status
 * @param {string} text
 */
function toSum(status, text) {
  const sum = +expectText(status, text);
  if (Number.isSafeInteger(sum)) return sum;
  throw new RangeError(`the counter is now ${text}, which a number cannot express; get() returns it as text`);
}

/**
 * The node checks the entry. This refuses only what JSON would drop, and lets a value be anything that `put` takes.
 * @param {AtomicEntry} entry
 */
async function encodeEntry(entry) {
  readCondition(entry);
  for (const name of ["amount", "min", "max"]) {
    if (name in entry && !Number.isSafeInteger(entry[name])) throw new TypeError(`invalid ${name}: expected an integer`);
  }
  const { value, expirationTtl, ...rest } = entry;
  const encoded = expirationTtl === undefined ? rest : { ...rest, expirationTtl: checkTtl(expirationTtl) };
  if (value === undefined) return encoded;
  if (isPrimitive(value)) return { ...encoded, value: String(value).toWellFormed() };
  return { ...encoded, valueBase64: (await new Response(checkContent(value)).bytes()).toBase64() };
}

/** @param {unknown} seconds */
function checkTtl(seconds) {
  if (Number.isFinite(seconds)) return seconds;
  throw new TypeError(`invalid expirationTtl ${seconds}: expected a number of seconds`);
}

/**
 * @param {number} status
 * @param {string} text
 */
function toResults(status, text) {
  if (status === PRECONDITION_FAILED) return null;
  /** @type {(true | number)[]} */
  const results = JSON.parse(expectText(status, text));
  if (results.every((result) => result === true || Number.isSafeInteger(result))) return results;
  throw new RangeError(`the results are ${text}, which numbers cannot express; get() returns a counter as text`);
}

/** @param {unknown} value */
function isPrimitive(value) {
  const type = typeof value;
  return type === "string" || type === "number" || type === "boolean" || type === "bigint";
}

/**
 * Returns undefined if there is no condition.
 * @param {string} method
 * @param {string} path
 * @param {string[] | undefined} condition A header list.
 * @param {BodyInit | null} body
 * @returns {Promise<boolean | undefined>}
 */
function write(method, path, condition, body) {
  /** @type {(status: number, text: string) => boolean | undefined} */
  const convert = (status, text) => {
    if (status === PRECONDITION_FAILED) return false;
    expectText(status, text);
    return condition && true;
  };
  const list = condition ?? [];
  if (body === null) return sendForText(method, path, list, null, convert);
  if (typeof body === "string") return sendForText(method, path, list, host.encodeText(body), convert);
  // A copy, because the request may have to wait for its turn.
  if (isBytes(body)) return sendForText(method, path, list, new Uint8Array(toBytes(body)), convert);

  const sent = send(method, path, { headers: list.length > 0 ? { [list[0]]: list[1] } : {}, body });
  return sent.then(async (response) => convert(response.status, await response.text()));
}

/**
 * A missing key has the revision null, so `ifRevision: null` is `ifAbsent`.
 * @param {Condition} options
 * @returns {string[] | undefined} A header list.
 */
function readCondition(options) {
  const { ifAbsent = null, ifRevision } = options;
  if (ifAbsent !== null && typeof ifAbsent !== "boolean") throw new TypeError("invalid ifAbsent: expected a boolean");
  if (!("ifRevision" in options)) return ifAbsent ? ["if-none-match", "*"] : ifAbsent === false ? [] : undefined;

  if (ifAbsent) throw new TypeError("invalid options: expected ifAbsent or ifRevision, not both");
  if (ifRevision === null) return ["if-none-match", "*"];
  if (Number.isSafeInteger(ifRevision) && Number(ifRevision) >= 0) return ["if-match", `"${ifRevision}"`];
  throw new TypeError(`invalid ifRevision ${ifRevision}: expected the revision that getWithMetadata() returned`);
}

/**
 * @param {string} start The path and the query, up to the first key.
 * @param {string[]} keys
 * @param {Reader} reader
 * @param {(value: unknown, revision: number | null) => unknown} wrap
 */
async function readMany(start, keys, reader, wrap = (value) => value) {
  /** @type {Map<string, ListedKey>} */
  const found = new Map();
  await mapConcurrently(splitIntoRequests(keys), async (parameters) => {
    for (let rest = parameters; rest.length > 0; ) {
      const page = await readPage(start + rest.join("&"));
      for (const entry of page.keys) found.set(entry.key, entry);
      rest = page.more ? rest.slice(rest.indexOf(toKeyParameter(page.keys.at(-1)?.key)) + 1) : [];
    }
  });

  return new Map(
    keys.map((key) => {
      const entry = found.get(String(key));
      return [key, entry ? wrap(readValue(entry, reader), entry.revision) : wrap(null, null)];
    }),
  );
}

/**
 * @param {string[]} keys
 * @returns {string[][]} The parameters of each request.
 */
function splitIntoRequests(keys) {
  /** @type {string[][]} */
  const requests = [];
  let length = Infinity;
  for (const parameter of new Set(keys.map(toKeyParameter))) {
    length += parameter.length + 1;
    if (length > MAX_QUERY_LENGTH || requests.at(-1)?.length === MAX_NAMED_KEYS) {
      requests.push([]);
      length = parameter.length;
    }
    requests.at(-1)?.push(parameter);
  }
  return requests;
}

/** @param {unknown} key */
function toKeyParameter(key) {
  return `key=${encodeSegment("key", key)}`;
}

/**
 * @param {string} path
 * @returns {Promise<KeyPage>}
 */
async function readPage(path) {
  return JSON.parse(await sendForText("GET", path, [], null, expectText));
}

/**
 * @param {ListedKey} entry
 * @param {Reader} reader
 */
function readValue(entry, reader) {
  return reader(entry.value ?? Uint8Array.fromBase64(entry.value_base64 ?? ""));
}

/**
 * Nothing for a read that must be current.
 * @param {number | null | undefined} seconds
 */
function toAgeParameter(seconds) {
  if (seconds === undefined || seconds === null || seconds === 0) return "";
  return `cache_ttl=${formatSeconds("cacheTtl", seconds)}`;
}

/** @param {ReadOptions} options */
function findReader(options) {
  const type = typeof options === "string" ? options : (readOptions(options, ["type", "cacheTtl"]).type ?? "text");
  if (Object.hasOwn(READERS, type)) return READERS[type];
  throw new TypeError(`invalid type ${JSON.stringify(type)}: expected ${Object.keys(READERS).join(", ")}`);
}

/**
 * With both options, the key expires at the earlier time.
 * @param {string} path
 * @param {string} separator
 * @param {Expiry} expiry
 */
function withTtl(path, separator, { expiration, expirationTtl }) {
  let seconds = expirationTtl;
  if (expiration !== undefined) {
    const remaining = expiration - Date.now() / 1000;
    if (!(remaining > 0)) {
      throw new RangeError(`invalid expiration ${expiration}: expected a future time, in seconds since 1970`);
    }
    seconds = Math.min(remaining, expirationTtl ?? Infinity);
  }
  return seconds === undefined ? path : `${path}${separator}ttl=${formatSeconds("expirationTtl", seconds)}`;
}

/**
 * @param {KeyPage} page
 * @param {Reader | undefined} reader
 */
function convertPage(page, reader) {
  const keys = page.keys.map((entry) => {
    const { key: name, expires_ms: expiresMs, revision } = entry;
    const key = expiresMs === undefined ? { name } : { name, expiration: Math.floor(expiresMs / 1000) };
    return reader ? { ...key, value: readValue(entry, reader), revision } : key;
  });
  const last = keys.at(-1);
  if (!page.more || !last) return { keys, list_complete: true, cacheStatus: null };
  return { keys, list_complete: false, cursor: encodeCursor(last.name), cacheStatus: null };
}
