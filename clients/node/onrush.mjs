// Onrush for functions in Node.js 18 or newer: keys, objects, SQL, calls, workflows, channels and purges at
// `ONRUSH_STATE_URL`. This file has no dependencies; copy it into your project.

import http from "node:http";

const DEV_URL = "http://127.0.0.1:7070/v1";
// A node waits at most this long for a result.
const MAX_WAIT_MS = 60_000;
// The ids of `bytea` and of its array in `pg_type`.
const BYTEA_TYPES = [17, 1001];
// Headers that describe another connection or message, if a caller passes those of its own request on.
const TRANSPORT_HEADERS = new Set([
  "accept-encoding",
  "connection",
  "content-length",
  "expect",
  "host",
  "transfer-encoding",
  "upgrade",
]);

// An idle connection is closed well before a node would close it, so that a request does not race with that.
const agent = new http.Agent({ keepAlive: true, timeout: 30_000 });
const decoder = new TextDecoder();

/** @typedef {number | string} Duration Milliseconds, or text such as `30m`. */

/**
 * Text, bytes, a `Blob` and a `ReadableStream` are sent unchanged, and other values as JSON.
 * @typedef {string | Uint8Array | ArrayBuffer | Blob | ReadableStream | object | number | boolean | null} Body
 */

/**
 * The request that a function gets; by default `POST /`.
 * @typedef {object} RequestOptions
 * @property {string} [method]
 * @property {string} [path] May have a query. It must be percent-encoded.
 * @property {Record<string, string>} [headers]
 */

/**
 * @typedef {object} QueueOptions
 * @property {string} [idempotencyKey] Makes the request safe to repeat.
 * @property {Duration} [delay]
 * @property {string} [orderKey] Calls with the same key run one at a time, in order.
 * @property {string} [key] Calls with the same key share the function's `per-key` limits.
 * @property {string} [callbackUrl] Gets the response. It must be in the caller's `egress`.
 */

/**
 * @typedef {object} AsyncCall
 * @property {string} id
 * @property {string} function
 * @property {"waiting" | "running" | "finished" | "cancelled" | "dead"} state
 * @property {number} attempts
 * @property {string} [why] Why the last attempt failed.
 */

/**
 * @typedef {object} WorkflowRun
 * @property {string} id
 * @property {string} workflow
 * @property {"running" | "finished" | "failed" | "cancelled"} state
 * @property {{number: number, action: string, state: string, why?: string}[]} steps
 * @property {string} [why] Why it failed.
 */

/** @typedef {{key: string, revision: number, size: number, expires_ms?: number}} KeyInfo */

/**
 * @typedef {object} ObjectInfo
 * @property {string} key
 * @property {number} size
 * @property {string} type
 * @property {string} digest The sha256 of its content.
 * @property {number} modified_ms
 * @property {number} [expires_ms]
 */

/** @typedef {Record<string, string | number | undefined>} Fields Parameters or headers. Undefined ones are left out. */

/**
 * A response that was read completely.
 * @typedef {{status: number, headers: Pick<Headers, "get">, bytes: Uint8Array}} Reply
 */

/** The cluster refused a request, or a call failed without a response. */
export class ApiError extends Error {
  name = "ApiError";

  /**
   * @param {Pick<Reply, "status" | "headers">} response
   * @param {{code: string, message: string} & Record<string, string | undefined>} document
   */
  constructor(response, document) {
    super(`${document.code}: ${document.message}`);
    /** Such as `forbidden`, or PostgreSQL's `23505`; `unknown` if the response is not from Onrush. */
    this.code = document.code;
    /** Onrush's code, also if `code` is PostgreSQL's. */
    this.reason = document.reason ?? document.code;
    /** For databases: the constraint that was violated, and PostgreSQL's explanation. */
    this.constraint = document.constraint;
    this.detail = document.detail;
    this.status = response.status;
    /** The id of the call, as in the logs. */
    this.invocation = document.invocation;
    /** For calls: `platform` or `function`. */
    this.origin = document.origin;
    /** Whether the request may have taken effect. */
    this.outcomeUnknown = document.code === "outcome_unknown" || document.outcome === "unknown";
    /** When the request may be repeated. */
    this.retryAfterMs = Number(response.headers.get("retry-after")) * 1000 || undefined;
  }
}

/** A call or a run has not ended in the time that the caller waited. It continues. */
export class CallPending extends Error {
  name = "CallPending";

  /**
   * @param {string} id
   * @param {string} state
   */
  constructor(id, state) {
    super(`the call ${id} has not ended: it is ${state}`);
    this.id = id;
    this.state = state;
  }
}

/** The stores, databases, functions, workflows and channels that a manifest lists. It needs no credentials. */
export class Platform {
  #url;

  /** @param {string} [url] With the API of `onrush dev`, the same code runs outside of a function. */
  constructor(url = process.env.ONRUSH_STATE_URL) {
    if (!url) {
      throw new TypeError(`ONRUSH_STATE_URL is not set: outside of a function, use ${DEV_URL} for \`onrush dev\``);
    }
    this.#url = new URL("/v1", url).href;
  }

  /**
   * Calls a function and returns its response, whatever the status. Throws an `ApiError` if there is none.
   * @param {string} name `NAME[@VERSION]` or `NAME@ALIAS`
   * @param {Body} [body]
   * @param {RequestOptions} [options]
   */
  async invoke(name, body, { method = "POST", path = "/", headers } = {}) {
    const root = `${this.#url}/functions/${segment(name)}`;
    // `fetch` resolves `..`, which would address another function or a store.
    if (!/^\/[!-~]*$/.test(path) || !new URL(root + path).href.startsWith(`${root}/`)) {
      throw new TypeError(`invalid path "${path}": expected a leading /, percent-encoding and no .., such as /a%20b`);
    }
    return functionResponse(await fetchResponse(method, root + path, { body, headers }));
  }

  /**
   * Queues a call and returns its id.
   * @param {string} name
   * @param {Body} [body]
   * @param {RequestOptions & QueueOptions} [options]
   */
  async invokeAsync(name, body, options = {}) {
    const query = { function: name, method: options.method, path: options.path };
    const headers = withOptions(options.headers, {
      "idempotency-key": options.idempotencyKey,
      "x-onrush-delay": duration(options.delay),
      "x-onrush-order-key": options.orderKey,
      "x-onrush-key": options.key,
      "x-callback-url": options.callbackUrl,
    });
    return readId(await request("POST", `${this.#url}/calls`, { query, body, headers }));
  }

  /**
   * The last response of an asynchronous call, as `invoke` returns it, or the result of a run. Waits until it has
   * ended, or throws `CallPending` after `waitMs`.
   * @param {string} id
   * @param {{waitMs?: number}} [options]
   */
  async result(id, { waitMs = Infinity } = {}) {
    const deadline = performance.now() + waitMs;
    for (;;) {
      const wait = duration(Math.min(Math.max(deadline - performance.now(), 0), MAX_WAIT_MS));
      const response = await fetchResponse("GET", `${this.#url}/calls/${segment(id)}/result`, { query: { wait } });
      // Not the status: a function can respond with 202 itself.
      const state = response.headers.get("x-onrush-call-state");
      if (state !== "waiting" && state !== "running") return functionResponse(response);

      await response.arrayBuffer();
      if (performance.now() >= deadline) throw new CallPending(id, state);
    }
  }

  /**
   * The state of an asynchronous call.
   * @param {string} id
   * @returns {Promise<AsyncCall>}
   */
  async status(id) {
    return readJson(await request("GET", `${this.#url}/calls/${segment(id)}`));
  }

  /**
   * Starts a run whose first step gets `body`, and returns its id. An `idempotencyKey` starts only one run.
   * @param {string} name
   * @param {Body} [body]
   * @param {{idempotencyKey?: string}} [options]
   */
  async startWorkflow(name, body, { idempotencyKey } = {}) {
    const headers = { "idempotency-key": idempotencyKey };
    return readId(await request("POST", `${this.#url}/workflows/${segment(name)}/runs`, { body, headers }));
  }

  /**
   * Sends a signal, which is kept until the run reaches its step. Throws `conflict` if the run has ended.
   * @param {string} run
   * @param {string} name
   * @param {Body} [body]
   */
  async signal(run, name, body) {
    await request("POST", `${this.#url}/runs/${segment(run)}/signals/${segment(name)}`, { body });
  }

  /**
   * The state of a run and of its steps.
   * @param {string} id
   * @returns {Promise<WorkflowRun>}
   */
  async runStatus(id) {
    return readJson(await request("GET", `${this.#url}/runs/${segment(id)}`));
  }

  /**
   * Sends an event to a channel's subscribers, and returns its id. With `latest`, it replaces all earlier ones.
   * @param {string} channel Such as `live/score`.
   * @param {Body} body
   * @param {{latest?: boolean}} [options]
   */
  async publish(channel, body, { latest = false } = {}) {
    const query = { latest: latest ? "true" : undefined };
    return readId(await request("POST", `${this.#url}/channels/${segment(channel)}`, { query, body }));
  }

  /**
   * Drops each cached response of the namespace that matches any item, on all nodes.
   * @param {{urls?: string[], prefixes?: string[], tags?: string[], functions?: string[]}} selection
   * @returns {Promise<{confirmed: string[], unconfirmed: string[]}>} Nodes. The unconfirmed ones catch up later.
   */
  async purge(selection) {
    return readJson(await request("POST", `${this.#url}/cache/purge`, { body: selection }));
  }

  /**
   * A PostgreSQL database that a manifest defines.
   * @param {string} name
   */
  database(name) {
    return new Database(this.#url, name);
  }

  /** A key-value store. It needs no setup. */
  keys(store = "default") {
    return new KeyStore(`${this.#url}/keys/${segment(store)}`);
  }

  /** A store of objects. It needs no setup. */
  objects(store = "default") {
    return new ObjectStore(`${this.#url}/objects/${segment(store)}`);
  }
}

/**
 * `bigint`, `numeric` and times are strings, so that they stay exact. `bytea` is a `Buffer`.
 * @typedef {object} QueryResult
 * @property {Record<string, any>[]} rows
 * @property {number | null} rowCount The rows that it returned or changed.
 * @property {string} command
 * @property {{name: string, dataTypeID: number}[]} fields
 */

/** A database, from `Platform.database`. No connection is held between requests. */
export class Database {
  #url;

  /**
   * @param {string} url
   * @param {string} name
   */
  constructor(url, name) {
    /** For `neonConfig.fetchEndpoint` of `@neondatabase/serverless`. */
    this.fetchEndpoint = `${url}/sql`;
    /** For its `neon()`. */
    this.connectionString = `postgresql://function@api.sql.onrush.internal/${segment(name)}`;
    this.#url = `${this.fetchEndpoint}/${segment(name)}`;
  }

  /**
   * Runs one statement, with values for `$1`, `$2` and so on.
   * @param {string} text
   * @param {unknown[]} [parameters]
   */
  async query(text, parameters) {
    return decodeBytes(readJson(await request("POST", this.#url, { body: toStatement(text, parameters) })));
  }

  /**
   * Runs all statements or none.
   * @param {(string | [string, unknown[]?])[]} statements
   * @param {{isolationLevel?: string, readOnly?: boolean, deferrable?: boolean}} [options]
   * @returns {Promise<QueryResult[]>}
   */
  async transaction(statements, { isolationLevel, readOnly, deferrable } = {}) {
    const queries = statements.map((entry) => (Array.isArray(entry) ? toStatement(...entry) : toStatement(entry)));
    const headers = {
      "neon-batch-isolation-level": isolationLevel,
      "neon-batch-read-only": readOnly?.toString(),
      "neon-batch-deferrable": deferrable?.toString(),
    };
    const { results } = readJson(await request("POST", this.#url, { body: `{"queries":[${queries}]}`, headers }));
    return results.map(decodeBytes);
  }
}

/**
 * @param {string} query
 * @param {unknown[]} [parameters]
 */
function toStatement(query, parameters = []) {
  return `{"query":${JSON.stringify(query)},"params":${toJson(parameters)}}`;
}

/**
 * `JSON.stringify` would refuse big integers, and lose `NaN` and the sign of zero.
 * @param {unknown} value
 * @returns {string}
 */
function toJson(value) {
  if (Object.is(value, -0)) return "-0";
  if (typeof value === "number" && !Number.isFinite(value)) return `"${value}"`;
  if (value === null || ["number", "bigint", "boolean"].includes(typeof value)) return String(value);
  // Replaces half of a surrogate pair, as any conversion to UTF-8 does.
  if (typeof value === "string") return JSON.stringify(value.replace(/\p{Surrogate}/gu, "\ufffd"));
  if (typeof value !== "object") throw new TypeError(`invalid parameter: ${typeof value}; pass null for NULL`);
  if (Array.isArray(value)) return `[${Array.from(value, toJson)}]`;
  if (value instanceof Date) return `"${formatDate(value)}"`;

  const view = value instanceof ArrayBuffer ? new DataView(value) : value;
  if (!ArrayBuffer.isView(view)) return JSON.stringify(value, checkHasJson);
  return `"\\\\x${Buffer.from(view.buffer, view.byteOffset, view.byteLength).toString("hex")}"`;
}

/**
 * Refuses what `JSON.stringify` would turn into `null` or `{}`, such as `NaN`, a promise, a map or a blob.
 * @this {Record<string, unknown>}
 * @param {string} key
 * @param {unknown} value
 */
function checkHasJson(key, value) {
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`invalid value: ${value} has no JSON`);
  if (value === null && this[key] instanceof Date) throw new TypeError("invalid value: an invalid date has no JSON");
  if (typeof value !== "object" || value === null) return value;
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (kind === "Object" || kind === "Array") return value;
  throw new TypeError(`invalid value: a ${kind} has no JSON; await or convert it`);
}

/**
 * PostgreSQL has no year 0, and no sign before a year.
 * @param {Date} date
 */
function formatDate(date) {
  const year = date.getUTCFullYear();
  const text = date.toISOString().replace(/^[+-]?\d+/, String(year > 0 ? year : 1 - year).padStart(4, "0"));
  return year > 0 ? text : `${text} BC`;
}

/**
 * JSON has no type for bytes, so they arrive in hex.
 * @param {QueryResult} result
 */
function decodeBytes(result) {
  /** @type {(value: unknown) => unknown} */
  const fromHex = (value) => {
    if (Array.isArray(value)) return value.map(fromHex);
    return typeof value === "string" && value.startsWith("\\x") ? Buffer.from(value.slice(2), "hex") : value;
  };
  for (const [name, type] of new Map(result.fields.map((field) => [field.name, field.dataTypeID]))) {
    if (BYTEA_TYPES.includes(type)) for (const row of result.rows) row[name] = fromHex(row[name]);
  }
  return result;
}

/** The value of a key, and the revision that wrote it. */
export class Value {
  /**
   * @param {Uint8Array} data
   * @param {number} revision
   */
  constructor(data, revision) {
    this.data = data;
    this.revision = revision;
  }

  text() {
    return decoder.decode(this.data);
  }

  json() {
    return JSON.parse(this.text());
  }
}

/** A key-value store, from `Platform.keys`. A condition that does not hold throws `conflict`. */
export class KeyStore {
  #url;

  /** @param {string} url */
  constructor(url) {
    this.#url = url;
  }

  /**
   * The value, or null if there is no such key. A `local` read needs no majority, and may miss the latest writes.
   * @param {string} key
   * @param {{local?: boolean}} [options]
   */
  async get(key, { local = false } = {}) {
    const query = { consistency: local ? "local" : undefined };
    const reply = await request("GET", `${this.#url}/${segment(key)}`, { query }).catch(nullIfMissing);
    // A copy, because small buffers share their memory.
    return reply && new Value(new Uint8Array(reply.bytes), Number(readEtag(reply)));
  }

  /**
   * Stores a value and returns its revision.
   * @param {string} key
   * @param {Body} value
   * @param {{ttl?: Duration, ifAbsent?: boolean, ifRevision?: number}} [options]
   */
  async put(key, value, { ttl, ifAbsent, ifRevision } = {}) {
    const parts = { query: { ttl: duration(ttl) }, body: value, headers: conditions(ifAbsent, ifRevision) };
    return Number(readEtag(await request("PUT", `${this.#url}/${segment(key)}`, parts)));
  }

  /**
   * Adds to a counter atomically and returns its new value. `ttl` applies only if that creates the counter.
   * @param {string} key
   * @param {number} [amount]
   * @param {{ttl?: Duration}} [options]
   */
  async add(key, amount = 1, { ttl } = {}) {
    const query = { add: amount, ttl: duration(ttl) };
    const text = decoder.decode((await request("POST", `${this.#url}/${segment(key)}`, { query })).bytes);
    if (Number.isSafeInteger(Number(text))) return Number(text);
    throw new RangeError(`the counter is now ${text}, which a number cannot express; get() returns it as text`);
  }

  /**
   * Applies all entries or none, such as `{ increment: "stock", amount: -1, min: 0 }`. Returns the sum for each
   * `increment` and true for the others, or null if a condition or a bound fails.
   * @param {Record<string, unknown>[]} entries
   * @returns {Promise<(true | number)[] | null>}
   */
  async atomic(entries) {
    const atomic = entries.map(({ value, ...entry }) => {
      if (Object.values(entry).includes(undefined)) throw new TypeError("an entry has an option that is undefined");
      if (!(value instanceof Uint8Array)) return { ...entry, value };
      return { ...entry, valueBase64: btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join("")) };
    });
    const reply = await request("POST", this.#url, { body: { atomic } }).catch(nullIfConflict);
    if (!reply) return null;
    /** @type {(true | number)[]} */
    const results = readJson(reply);
    if (results.every((result) => result === true || Number.isSafeInteger(result))) return results;
    throw new RangeError("a counter is now more than a number can express; get() returns it as text");
  }

  /**
   * Deletes a key. Without a condition, it succeeds if there is none.
   * @param {string} key
   * @param {{ifRevision?: number}} [options]
   */
  async delete(key, { ifRevision } = {}) {
    await request("DELETE", `${this.#url}/${segment(key)}`, { headers: conditions(false, ifRevision) });
  }

  /**
   * The keys in the order of their bytes. Pages are fetched as they are needed.
   * @param {string} [prefix]
   * @param {{pageSize?: number}} [options]
   * @returns {AsyncGenerator<KeyInfo>}
   */
  list(prefix = "", { pageSize } = {}) {
    return listPages(this.#url, "keys", { prefix: prefix || undefined, limit: pageSize });
  }
}

/** A store of objects, from `Platform.objects`. A condition that does not hold throws `conflict`. */
export class ObjectStore {
  #url;

  /** @param {string} url */
  constructor(url) {
    this.#url = url;
  }

  /**
   * A response with the object's content and headers, or null if there is no such object.
   * @param {string} key
   */
  async get(key) {
    const response = await fetchResponse("GET", `${this.#url}/${segment(key)}`, {});
    return response.ok ? response : nullIfMissing(toError(await readReply(response)));
  }

  /**
   * Stores an object and returns its sha256. `headers` are those that downloads return, such as `cache-control`.
   * @param {string} key
   * @param {Body} content
   * @param {{contentType?: string, headers?: Fields, ttl?: Duration, ifAbsent?: boolean, ifDigest?: string}} [options]
   */
  async put(key, content, { contentType, headers, ttl, ifAbsent, ifDigest } = {}) {
    const all = withOptions(headers, { "content-type": contentType, ...conditions(ifAbsent, ifDigest) });
    const parts = { query: { ttl: duration(ttl) }, body: content, headers: all };
    return readEtag(await request("PUT", `${this.#url}/${segment(key)}`, parts));
  }

  /**
   * Deletes an object. Throws `not_found` if there is none.
   * @param {string} key
   */
  async delete(key) {
    await request("DELETE", `${this.#url}/${segment(key)}`);
  }

  /**
   * The objects in the order of their keys. Pages are fetched as they are needed.
   * @param {string} [prefix]
   * @param {{pageSize?: number}} [options]
   * @returns {AsyncGenerator<ObjectInfo>}
   */
  list(prefix = "", { pageSize } = {}) {
    return listPages(this.#url, "objects", { prefix: prefix || undefined, limit: pageSize });
  }

  /**
   * A path with a query that any gateway serves without a token.
   * @param {string} key
   * @param {"GET" | "PUT"} [method]
   * @param {object} [options]
   * @param {Duration} [options.validFor]
   * @param {number | string} [options.maxSize] The largest upload: bytes, or text such as `20MB`.
   * @param {string} [options.contentType] The type of an upload, such as `image/*`.
   * @param {Duration} [options.ttl] When an upload expires.
   * @param {boolean} [options.once] Whether the URL permits only one upload.
   * @param {string} [options.filename] The name under which browsers save a download.
   * @returns {Promise<{url: string, expires: string}>}
   */
  async sign(key, method = "GET", { validFor, maxSize, contentType, ttl, once, filename } = {}) {
    const limits = { for: duration(validFor), max: maxSize, type: contentType, ttl: duration(ttl), filename };
    const query = { sign: method, ...limits, once: once ? "true" : undefined };
    return readJson(await request("POST", `${this.#url}/${segment(key)}`, { query }));
  }
}

/** @typedef {{query?: Fields, headers?: Fields, body?: Body}} RequestParts */

/**
 * The parts of a request as they are sent.
 * @param {string} url
 * @param {RequestParts} parts
 */
function encodeRequest(url, { query, headers, body }) {
  const pairs = defined(query).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
  const named = defined(headers).map(([name, value]) => [name.toLowerCase(), value]);
  /** @type {Record<string, string>} */
  const sent = Object.fromEntries(named);
  const isRaw = body === undefined || typeof body === "string" || isBytes(body) || isStream(body);
  if (!isRaw) sent["content-type"] ??= "application/json";
  if (typeof body === "string") sent["content-type"] ??= "text/plain;charset=UTF-8";

  const content = /** @type {BodyInit | undefined} */ (isRaw ? body : JSON.stringify(body, checkHasJson));
  return { target: pairs.length ? `${url}?${pairs.join("&")}` : url, headers: sent, content };
}

/**
 * @param {unknown} body
 * @returns {body is ArrayBuffer | ArrayBufferView}
 */
function isBytes(body) {
  return ArrayBuffer.isView(body) || body instanceof ArrayBuffer;
}

/** @param {unknown} body */
function isStream(body) {
  return typeof body === "object" && (body instanceof Blob || body instanceof ReadableStream);
}

/**
 * Returns a response of any status, as a stream. No request is repeated, and no redirect followed.
 * @param {string} method
 * @param {string} url
 * @param {RequestParts} parts
 */
function fetchResponse(method, url, parts) {
  const { target, headers, content } = encodeRequest(url, parts);
  // `fetch` requires `duplex` for a stream.
  const options = { method, headers, body: content, duplex: "half" };
  return fetch(target, { ...options, redirect: "manual" });
}

/**
 * The same without streams, for a third of the processor time of `fetch`.
 * @param {string} method
 * @param {string} url
 * @param {RequestParts} parts
 * @returns {Promise<Reply>}
 */
function exchange(method, url, parts) {
  const { target, headers, content } = encodeRequest(url, parts);
  for (const name of Object.keys(headers)) if (TRANSPORT_HEADERS.has(name)) delete headers[name];

  return new Promise((resolve, reject) => {
    /** @param {Error} cause */
    const fail = (cause) => reject(new TypeError(`the request to Onrush failed: ${cause.message}`, { cause }));
    const sent = http.request(target, { method, headers, agent }, (response) => {
      /** @type {Uint8Array[]} */
      const chunks = [];
      response.on("data", (chunk) => chunks.push(chunk)).on("error", fail);
      response.on("end", () => {
        const headers = { get: (name) => response.headers[name] ?? null };
        resolve({ status: response.statusCode, headers, bytes: Buffer.concat(chunks) });
      });
    });
    sent.on("error", fail).end(isBytes(content) ? copyBytes(content) : content);
  });
}

/**
 * The caller may change its bytes before they are sent.
 * @param {ArrayBuffer | ArrayBufferView} bytes
 */
function copyBytes(bytes) {
  const view = ArrayBuffer.isView(bytes) ? bytes : new DataView(bytes);
  return new Uint8Array(view.buffer, view.byteOffset, view.byteLength).slice();
}

/**
 * Returns a successful response, and throws the error of any other.
 * @param {string} method
 * @param {string} url
 * @param {RequestParts} [parts]
 */
async function request(method, url, parts = {}) {
  const needsFetch = isStream(parts.body) || !url.startsWith("http:");
  const reply = await (needsFetch ? fetchResponse(method, url, parts).then(readReply) : exchange(method, url, parts));
  if (reply.status >= 300) throw toError(reply);
  return reply;
}

/**
 * Only responses of functions name the node that ran them, so a function's own 404 is not taken for an error.
 * @param {Response} response
 */
async function functionResponse(response) {
  if (!response.headers.has("x-onrush-node")) throw toError(await readReply(response));
  return response;
}

/**
 * @param {Response} response
 * @returns {Promise<Reply>}
 */
async function readReply(response) {
  return { status: response.status, headers: response.headers, bytes: new Uint8Array(await response.arrayBuffer()) };
}

/** @param {Reply} reply */
function toError(reply) {
  const text = decoder.decode(reply.bytes);
  try {
    const document = JSON.parse(text);
    if (typeof document.code === "string") return new ApiError(reply, document);
  } catch {
    // Not an error of Onrush.
  }
  return new ApiError(reply, { code: "unknown", message: `status ${reply.status}: ${text.slice(0, 200)}` });
}

/** @param {unknown} error */
function nullIfConflict(error) {
  if (error instanceof ApiError && error.code === "conflict") return null;
  throw error;
}

/** @param {unknown} error */
function nullIfMissing(error) {
  if (error instanceof ApiError && error.code === "not_found") return null;
  throw error;
}

/** @param {Reply} reply */
function readJson(reply) {
  return JSON.parse(decoder.decode(reply.bytes));
}

/**
 * @param {Reply} reply
 * @returns {string}
 */
function readId(reply) {
  return readJson(reply).id;
}

/** @param {Reply} reply */
function readEtag(reply) {
  return (reply.headers.get("etag") ?? "").replaceAll('"', "");
}

/**
 * @param {string} url
 * @param {"keys" | "objects"} member
 * @param {Fields} query
 */
async function* listPages(url, member, query) {
  /** @type {string | undefined} */
  let after;
  do {
    const page = readJson(await request("GET", url, { query: { ...query, after } }));
    yield* page[member];
    after = page.more ? page[member].at(-1)?.key : undefined;
  } while (after !== undefined);
}

/**
 * A name or key as one segment of a path, so that it cannot address anything else.
 * @param {string} text
 */
function segment(text) {
  // URLs resolve `.` and `..` even if they are encoded.
  if (typeof text !== "string" || ["", ".", ".."].includes(text)) {
    throw new TypeError(`invalid name or key ${JSON.stringify(text)}: expected text other than "", "." and ".."`);
  }
  return encodeURIComponent(text);
}

/** @param {Duration | undefined} value */
function duration(value) {
  if (typeof value !== "number") return value;
  if (!(value >= 0 && value < Infinity)) {
    throw new TypeError(`invalid duration ${value}: expected a finite time that is not negative`);
  }
  return `${Math.ceil(value)}ms`;
}

/**
 * The headers of a conditional write.
 * @param {boolean | undefined} ifAbsent
 * @param {string | number | undefined} etag
 */
function conditions(ifAbsent, etag) {
  return { "if-none-match": ifAbsent ? "*" : undefined, "if-match": etag === undefined ? undefined : `"${etag}"` };
}

/**
 * The fields that have a value, as pairs of texts.
 * @param {Fields} [fields]
 */
function defined(fields = {}) {
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  return entries.map(([name, value]) => [name, String(value)]);
}

/**
 * Adds the `options` that have a value to the caller's `headers`.
 * @param {Fields | undefined} headers
 * @param {Fields} options
 * @returns {Fields}
 */
function withOptions(headers, options) {
  return { ...headers, ...Object.fromEntries(defined(options)) };
}
