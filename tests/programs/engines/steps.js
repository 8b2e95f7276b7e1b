// The steps of a program. Each takes a body, and returns a body with the same bytes.

import { readAll, split, streamOf } from "./bodies.js";

/**
 * @typedef {object} Program
 * @property {number} size Of its body.
 * @property {<Item>(items: Item[]) => Item} pick The only source of chance.
 * @property {(...values: unknown[]) => void} note Records what both engines must agree on.
 * @property {() => string} newKey
 * @property {KVNamespace} keys
 * @property {R2Bucket} objects
 * @property {string} peerUrl
 * @property {Fetcher} peer
 */

/** @typedef {(body: ReadableStream, program: Program) => ReadableStream | Promise<ReadableStream>} Step */

const ECHOES = ["whole", "streamed", "declared", "gzip", "deflate", "raw", "layers", "members", "unknown"];

/** @param {{ body: ReadableStream | null } | null | undefined} message */
function bodyOf(message) {
  if (!message) throw new Error("what was stored is missing");
  return message.body ?? streamOf();
}

/**
 * @param {BodyInit} body
 * @param {Record<string, string>} headers
 */
export function post(body, headers = {}) {
  return /** @type {RequestInit} */ ({ method: "POST", body, headers, duplex: "half" });
}

/**
 * Sends a request to the peer, with `fetch` or through its binding.
 * @type {(program: Program, path: string, init: RequestInit) => Promise<ReadableStream>}
 */
async function exchange({ pick, note, peer, peerUrl }, path, init) {
  const way = pick(["fetch", "binding"]);
  note(way, path);
  const response = await (way === "fetch" ? fetch(`${peerUrl}/${path}`, init) : peer.fetch(`/${path}`, init));
  if (!response.ok) throw new Error(`status ${response.status}: ${await response.text()}`);
  note(response.status, response.headers.get("content-encoding"), response.headers.get("x-seen"));
  return bodyOf(response);
}

/** @type {Record<string, Step>} */
export const STEPS = {
  response: (body) => bodyOf(new Response(body)),
  request: (body, { peerUrl }) => bodyOf(new Request(peerUrl, post(body))),
  blob: async (body) => (await new Response(body).blob()).stream(),
  transform: (body) => body.pipeThrough(new TransformStream()),
  fixedLength: (body, { size }) => body.pipeThrough(new (Reflect.get(globalThis, "FixedLengthStream"))(size)),

  async clone(body) {
    const response = new Response(body);
    const copy = response.clone();
    await response.arrayBuffer();
    return bodyOf(copy);
  },

  tee(body) {
    const [cancelled, kept] = body.tee();
    cancelled.cancel().catch(() => {});
    return kept;
  },

  async iterate(body) {
    const chunks = [];
    for await (const chunk of body) chunks.push(chunk);
    return streamOf(...chunks);
  },

  compress(body, { pick }) {
    const format = /** @type {CompressionFormat} */ (pick(["gzip", "deflate", "deflate-raw"]));
    return body.pipeThrough(new CompressionStream(format)).pipeThrough(new DecompressionStream(format));
  },

  sendStream: (body, program) => exchange(program, program.pick(ECHOES), post(body)),
  sendBytes: async (body, program) => exchange(program, program.pick(ECHOES), post(await readAll(body))),
  sendDeclared: (body, program) => exchange(program, "whole", post(body, { "content-length": `${program.size}` })),

  async redirect(body, { pick, note, peerUrl }) {
    const response = await fetch(`${peerUrl}/${pick([307, 308])}`, post(await readAll(body)));
    note(response.status, response.redirected, response.url.slice(peerUrl.length), response.headers.get("x-seen"));
    return bodyOf(response);
  },

  async key(body, { keys, newKey, note }) {
    const key = newKey();
    note(await keys.put(key, body, { ifAbsent: true }));
    return bodyOf({ body: await keys.get(key, "stream") });
  },

  async atomic(body, { keys, newKey, note }) {
    const key = newKey();
    const count = { increment: newKey(), max: 1 };
    note(await keys.atomic([{ put: key, value: body }, count]));
    note(await keys.atomic([{ delete: key }, count]));
    return bodyOf({ body: await keys.get(key, "stream") });
  },

  async object(body, { objects, newKey, note }) {
    const key = newKey();
    await objects.put(key, body);
    const object = await objects.get(key);
    note(object?.size, object?.etag, object?.httpMetadata?.contentType);
    return bodyOf(object);
  },

  async cache(body, { newKey, peerUrl }) {
    const url = `${peerUrl}/${newKey()}`;
    await caches.default.put(url, new Response(body));
    return bodyOf(await caches.default.match(url));
  },
};

/** @type {(path: string) => Step} */
const receiveFaulty = (path) => (body, program) => exchange(program, path, post(body));

/**
 * A chunk ends at the declared length, where a reader could take the body for complete.
 * @type {(declare: (size: number) => number) => Step}
 */
const sendWrongLength = (declare) => async (body, program) => {
  const length = declare(program.size);
  const stream = streamOf(...split(await readAll(body), length));
  return await exchange(program, "whole", post(stream, { "content-length": `${length}` }));
};

/**
 * After one of these, the program must get an error, whatever its other steps are.
 * @type {Record<string, Step>}
 */
export const FAULTS = {
  failingStream: async (body) => streamOf(split(await readAll(body))[0], null),
  failingResponse: receiveFaulty("failing"),
  longerResponse: receiveFaulty("longer"),
  shorterResponse: receiveFaulty("shorter"),
  cutGzip: receiveFaulty("cut"),
  longerRequest: sendWrongLength((size) => size >> 1),
  shorterRequest: sendWrongLength((size) => size + 1),
  requestDeclaredEmpty: sendWrongLength(() => 0),
  async integrity(body, { peerUrl }) {
    return bodyOf(await fetch(`${peerUrl}/whole`, { ...post(await readAll(body)), integrity: "sha256-0" }));
  },
};
