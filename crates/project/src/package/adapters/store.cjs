// The entries and tags of Next.js in a store of the cluster. Entries are objects, and tags are keys. While the store
// fails, a process uses what it remembers.

const { Buffer } = require("node:buffer");
const { createHash } = require("node:crypto");
const { readFileSync } = require("node:fs");
const http = require("node:http");
const { join } = require("node:path");
const process = require("node:process");
const v8 = require("node:v8");

const MEMORY_BYTES = 32 << 20;
/** What a record takes in memory without its content. */
const RECORD_BYTES = 256;
const READ_TIMEOUT_MS = 2000;
const WRITE_TIMEOUT_MS = 10_000;
/** After a failed read, pages do not wait for the store for this long. */
const PAUSE_MS = 2000;
/** A tag must outlive the entries that it invalidates. */
const TAG_TTL = "366d";
/** Each tag has two keys, and a request may name 100. */
const TAGS_PER_READ = 50;

/** @type {{ builtAt: number, digest: string, folder: string }} The deploy writes it. `folder` has `.next`. */
const deployed = JSON.parse(readFileSync(join(__dirname, "build.json"), "utf8"));

// Next.js later replaces `fetch` and `Date.now` with versions that affect the page that is being rendered.
const now = Date.now;
const agent = new http.Agent({ keepAlive: true });

/** @typedef {{ lastModified: number, value: unknown, cacheControl?: unknown }} Entry */

/** @type {Map<string, { value: unknown, bytes: number }>} The least recently used first. */
const memory = new Map();
let usedBytes = 0;
let pausedUntil = 0;

/** @type {Set<Promise<unknown>>} */
const pendingRevalidations = new Set();

/** @param {string} name @param {unknown} value @param {number} bytes */
function remember(name, value, bytes) {
  usedBytes += bytes - (memory.get(name)?.bytes ?? 0);
  memory.delete(name);
  memory.set(name, { value, bytes });
  for (const [oldest, record] of memory) {
    if (usedBytes <= MEMORY_BYTES) break;
    memory.delete(oldest);
    usedBytes -= record.bytes;
  }
}

/** @template T @param {string} name @returns {T | undefined} */
function recall(name) {
  const record = memory.get(name);
  if (record) remember(name, record.value, record.bytes);
  return /** @type {T | undefined} */ (record?.value);
}

/** @param {string} folder @param {string} text */
function nameOf(folder, text) {
  return `next/${folder}/${createHash("sha256").update(text).digest("base64url").slice(0, 32)}`;
}

/**
 * @param {"GET" | "PUT"} method
 * @param {"keys" | "objects"} kind
 * @param {string} rest What follows the name of the store.
 * @param {{ body?: string | Uint8Array, headers?: Record<string, string> }} [options]
 * @returns {Promise<{ status: number, etag?: string, body: Uint8Array }>}
 */
function send(method, kind, rest, { body, headers } = {}) {
  const url = `${process.env.ONRUSH_STATE_URL}/${kind}/${process.env.NEXT_CACHE_STORE}${rest}`;
  const signal = AbortSignal.timeout(method === "GET" ? READ_TIMEOUT_MS : WRITE_TIMEOUT_MS);
  return new Promise((resolve, reject) => {
    const request = http.request(url, { method, headers, agent, signal }, (response) => {
      const status = response.statusCode;
      response.toArray().then((chunks) => {
        const body = Buffer.concat(chunks);
        if (status < 400 || (status === 404 && method === "GET")) resolve({ status, etag: response.headers.etag, body });
        else reject(new Error(`status ${status}: ${body}`));
      }, reject);
    });
    request.on("error", (error) => {
      const wasClosed = request.reusedSocket && ["ECONNRESET", "EPIPE"].includes(error.code);
      if (wasClosed) resolve(send(method, kind, rest, { body, headers }));
      else reject(error);
    });
    request.end(body);
  });
}

/** @param {() => Promise<void>} read */
async function tryToRead(read) {
  if (now() < pausedUntil) return;
  try {
    await read();
  } catch (error) {
    if (now() >= pausedUntil) console.error(`cannot read the cache of Next.js, so pages may be outdated: ${error}`);
    pausedUntil = now() + PAUSE_MS;
  }
}

/** @typedef {{ etag?: string, entry?: Entry, bytes: number }} KnownEntry `etag` is of the object that was last seen. */

/** Keeps the newer of two entries. @param {string} name @param {KnownEntry} seen */
function rememberEntry(name, seen) {
  /** @type {KnownEntry | undefined} */
  const known = recall(name);
  const isOlder = (seen.entry?.lastModified ?? 0) < (known?.entry?.lastModified ?? 0);
  const { entry, bytes } = known && isOlder ? known : seen;
  remember(name, { etag: seen.etag ?? known?.etag, entry, bytes }, bytes + RECORD_BYTES);
}

/** @param {Uint8Array} bytes @returns {Entry | undefined} */
function parseEntry(bytes) {
  try {
    return v8.deserialize(bytes);
  } catch {
    // A newer Node.js has written it.
    return undefined;
  }
}

/** Each package has its own entries, and all share the tags. @param {string} key */
const nameOfEntry = (key) => nameOf("entries", `${deployed.digest} ${key}`);

/** @param {string} key @returns {Promise<Entry | undefined>} */
async function readEntry(key) {
  const name = nameOfEntry(key);
  /** @returns {KnownEntry | undefined} */
  const findKnown = () => recall(name);
  await tryToRead(async () => {
    const known = findKnown();
    const headers = known?.etag ? { "if-none-match": known.etag } : undefined;
    const { status, etag, body } = await send("GET", "objects", `/${name}`, { headers });
    if (status === 304 && known) rememberEntry(name, known);
    if (status !== 200) return;
    const entry = parseEntry(body);
    rememberEntry(name, entry ? { etag, entry, bytes: body.length } : { etag, bytes: 0 });
  });
  return findKnown()?.entry;
}

/** @param {string} key @param {Entry} entry @param {number} seconds How long it is kept. */
async function writeEntry(key, entry, seconds) {
  const name = nameOfEntry(key);
  const body = v8.serialize(entry);
  rememberEntry(name, { entry, bytes: body.length });
  try {
    const { etag } = await send("PUT", "objects", `/${name}?ttl=${Math.ceil(seconds)}`, { body });
    rememberEntry(name, { etag, entry, bytes: body.length });
  } catch (error) {
    console.error(`cannot write the cache of Next.js, so other processes will render the page again: ${error}`);
  }
}

/** @typedef {{ at: number, until: number }} Revalidation Older entries may be served until `until`. */

/** @param {string} name @param {Revalidation} revalidation */
function rememberRevalidation(name, revalidation) {
  /** @type {Revalidation | undefined} */
  const known = recall(name);
  if (!known || known.at <= revalidation.at) remember(name, revalidation, RECORD_BYTES);
}

/**
 * The last times at which one of the tags has made entries unusable, and has made them stale.
 * @param {string[]} tags
 * @returns {Promise<{ expired: number, stale: number }>}
 */
async function readTags(tags) {
  const names = [...new Set(tags)].flatMap((tag) => [nameOf("expired", tag), nameOf("stale", tag)]);
  for (let start = 0; start < names.length; start += 2 * TAGS_PER_READ) {
    const query = names.slice(start, start + 2 * TAGS_PER_READ).join("&key=");
    await tryToRead(async () => {
      const { body } = await send("GET", "keys", `?key=${query}`);
      for (const { key, value } of JSON.parse(String(body)).keys) rememberRevalidation(key, JSON.parse(value));
    });
  }

  const times = { expired: 0, stale: 0 };
  for (const name of names) {
    /** @type {Revalidation | undefined} */
    const found = recall(name);
    if (!found) continue;
    const kind = found.until <= now() ? "expired" : "stale";
    times[kind] = Math.max(times[kind], found.at);
  }
  return times;
}

/** @param {string} tag @param {Revalidation} revalidation */
function writeTag(tag, revalidation) {
  const name = nameOf(revalidation.until ? "stale" : "expired", tag);
  rememberRevalidation(name, revalidation);
  return send("PUT", "keys", `/${name}?ttl=${TAG_TTL}`, { body: JSON.stringify(revalidation) });
}

/**
 * @param {string[]} tags
 * @param {{ expire?: number }} [durations] With them, entries are served for `expire` seconds while they are renewed.
 */
async function revalidateTags(tags, durations) {
  const at = now();
  const isImmediate = !durations || durations.expire === 0;
  const until = isImmediate ? 0 : Math.min(at + (durations.expire ?? Infinity) * 1000, Number.MAX_SAFE_INTEGER);
  const writes = tags.map((tag) => writeTag(tag, { at, until }));
  const pending = Promise.allSettled(writes);
  pendingRevalidations.add(pending);
  await pending;
  pendingRevalidations.delete(pending);
  await Promise.all(writes);
}

module.exports = { deployed, now, pendingRevalidations, readEntry, readTags, revalidateTags, writeEntry, writeTag };
