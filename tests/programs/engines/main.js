// `/SEED?ENGINE` passes a body through a random chain of steps, and reports what it has seen on the way.

import { readAll, split, streamOf } from "./bodies.js";
import { FAULTS, post, STEPS } from "./steps.js";

/** @typedef {import("./bodies.js").Bytes} Bytes */
/** @typedef {import("./steps.js").Program} Program */

/** Bodies of up to 64 KiB take other paths than larger ones. A fault needs bytes to cut. */
const SIZES = [100, 65_536, 65_537, 300_000];
const TINY_SIZES = [0, 1];

/** A prime, so that chunks in a wrong order give other bytes. */
const PATTERN_BYTES = 251;

/**
 * Chooses with the generator Mulberry32.
 * @param {number} seed
 * @returns {Program["pick"]}
 */
function createPicker(seed) {
  let state = seed;
  return (items) => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return items[((mixed ^ (mixed >>> 14)) >>> 0) % items.length];
  };
}

/** @type {(size: number, seed: number) => Bytes} */
function createContent(size, seed) {
  const bytes = new Uint8Array(size);
  for (let at = 0; at < Math.min(size, PATTERN_BYTES); at += 1) bytes[at] = at * 7 + seed;
  for (let filled = PATTERN_BYTES; filled < size; filled *= 2) bytes.copyWithin(filled, 0, filled);
  return bytes;
}

/** @param {Bytes} bytes */
async function describe(bytes) {
  return `${bytes.length} bytes with the hash ${new Uint8Array(await crypto.subtle.digest("SHA-256", bytes))}`;
}

/**
 * @param {number} seed
 * @param {Omit<Program, "size" | "pick" | "note">} bindings
 */
async function runProgram(seed, bindings) {
  const pick = createPicker(seed);
  const faults = Object.keys(FAULTS);
  const fault = seed % 3 === 0 ? faults[(seed / 3) % faults.length] : undefined;
  const size = pick(fault ? SIZES : [...TINY_SIZES, ...SIZES]);
  const names = Array.from({ length: pick([2, 3, 4]) }, () => pick(Object.keys(STEPS)));
  if (fault) names.splice(pick([0, 1]), 0, fault);

  /** @type {unknown[]} */
  const notes = [];
  /** @type {Program} */
  const program = { ...bindings, size, pick, note: (...values) => void notes.push(values) };
  const content = createContent(size, seed);
  const refuse = (/** @type {unknown} */ reason) => Response.json({ size, names, notes, reason }, { status: 500 });
  let result;
  try {
    let body = streamOf(...split(content));
    for (const name of names) body = await (STEPS[name] ?? FAULTS[name])(body, program);
    result = await describe(await readAll(body));
  } catch (error) {
    // The step in which a fault shows depends on timing.
    return fault ? Response.json({ size, names }) : refuse(String(error));
  }

  if (fault || result !== (await describe(content))) return refuse(`no error, and ${result}`);
  return Response.json({ size, names, notes });
}

/**
 * @param {Request} request
 * @param {string} peerUrl
 */
async function listDifferences(request, peerUrl) {
  const brotli = await fetch(`${peerUrl}/brotli`);
  const isDecoded = (await brotli.text()) === "ok" && !brotli.headers.has("content-encoding");
  const redirected = await fetch(`${peerUrl}/302`, post(streamOf(Uint8Array.of(1)))).catch(() => null);
  let requestHeaders = "can be changed";
  try {
    request.headers.set("x-changed", "1");
  } catch {
    requestHeaders = "are immutable";
  }
  return Response.json({
    brotli: isDecoded ? "is decoded" : brotli.headers.has("content-encoding") && "stays encoded",
    streamedPost302: redirected?.redirected ? "is followed" : "fails",
    requestHeaders,
  });
}

/** @type {ExportedHandler<{ DATA: KVNamespace, DATA_BUCKET: R2Bucket }>} */
export default {
  fetch(request, env) {
    const { origin, pathname, search } = new URL(request.url);
    const engine = search.slice(1);
    const peerUrl = `${origin}/function/peer-${engine}`;
    if (pathname === "/differences") return listDifferences(request, peerUrl);

    const seed = Number(pathname.slice(1));
    let usedKeys = 0;
    return runProgram(seed, {
      keys: env.DATA,
      objects: env.DATA_BUCKET,
      newKey: () => `${engine}/${seed}/${++usedKeys}`,
      peer: Reflect.get(env, `PEER_${engine.toUpperCase()}`),
      peerUrl,
    });
  },
};
