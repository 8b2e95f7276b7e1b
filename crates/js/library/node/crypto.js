// `node:crypto`: hashes, HMAC, key derivation and random numbers. The bundler has the list of these exports too.

import { host } from "../host.js";
import { crypto as webcrypto } from "../web/crypto.js";
import { toBytes } from "../web/idl.js";
import { Buffer } from "./buffer.js";
import { createHash, createHmac, HASHES } from "./crypto/hash.js";
import { argon2, argon2Sync, pbkdf2, pbkdf2Sync, scrypt, scryptSync } from "./crypto/password.js";
import { checkType } from "./errors.js";

/** @typedef {(error: null, value: unknown) => void} Callback */

/** `randomInt` draws 48 bits, as in Node. */
const RANDOM_BYTES = 6;
const RANDOM_RANGE = 2 ** 48;

export { argon2, argon2Sync, createHash, createHmac, pbkdf2, pbkdf2Sync, scrypt, scryptSync, webcrypto };
export const { subtle } = webcrypto;
export const getRandomValues = webcrypto.getRandomValues.bind(webcrypto);
export const randomUUID = webcrypto.randomUUID.bind(webcrypto);

export function getHashes() {
  return HASHES.slice();
}

/**
 * @param {string} algorithm
 * @param {unknown} data
 * @param {string} [encoding]
 */
export function hash(algorithm, data, encoding = "hex") {
  return createHash(algorithm).update(data).digest(encoding);
}

/**
 * @param {ArrayBuffer | ArrayBufferView} left
 * @param {ArrayBuffer | ArrayBufferView} right
 */
export function timingSafeEqual(left, right) {
  const leftBytes = toBytes(left);
  const rightBytes = toBytes(right);
  if (leftBytes.length !== rightBytes.length) throw new RangeError("invalid buffers: expected the same length");
  return host.crypto.isEqual(leftBytes, rightBytes);
}

/**
 * @param {number} size
 * @param {Callback} [callback]
 */
export function randomBytes(size, callback) {
  return deliver(Buffer(host.randomBytes(checkRange("size", size, 2 ** 31 - 1)).buffer), callback);
}

/**
 * @template {ArrayBuffer | ArrayBufferView} Target
 * @param {Target} target
 * @param {number} [offset] In elements of a typed array, like `size`.
 * @param {number} [size]
 */
export function randomFillSync(target, offset = 0, size = undefined) {
  const bytes = toBytes(target);
  const elementBytes = Number(Reflect.get(target, "BYTES_PER_ELEMENT") ?? 1);
  const rest = bytes.length / elementBytes - checkRange("offset", offset, bytes.length / elementBytes);
  bytes.set(host.randomBytes(checkRange("size", size ?? rest, rest) * elementBytes), offset * elementBytes);
  return target;
}

/** @param {unknown[]} values `[min,] max[, callback]`, where `max` is excluded. */
export function randomInt(...values) {
  const callback = /** @type {Callback | undefined} */ (typeof values.at(-1) === "function" ? values.pop() : undefined);
  const [min, max] = /** @type {number[]} */ (values[1] === undefined ? [0, values[0]] : values);
  const range = max - min;
  if (!Number.isSafeInteger(min) || !Number.isSafeInteger(max) || range < 1 || range >= RANDOM_RANGE) {
    throw new RangeError(`invalid range from ${min} to ${max}: expected whole numbers, from 1 to 2 ** 48 - 1 apart`);
  }

  // Numbers from the incomplete last multiple of the range would favour small results.
  for (;;) {
    const number = host.randomBytes(RANDOM_BYTES).reduce((sum, byte) => sum * 256 + byte, 0);
    if (number < RANDOM_RANGE - (RANDOM_RANGE % range)) return deliver(min + (number % range), callback);
  }
}

/**
 * @param {string} name
 * @param {number} value
 * @param {number} max
 */
function checkRange(name, value, max) {
  checkType(value, "number", name);
  if (value >= 0 && value <= max) return Math.floor(value);
  throw new RangeError(`invalid ${name} ${value}: expected 0 to ${max}`);
}

/**
 * @template Value
 * @param {Value} value
 * @param {Callback | undefined} callback
 */
function deliver(value, callback) {
  if (callback === undefined) return value;
  checkType(callback, "function", "callback");
  queueMicrotask(() => callback(null, value));
  return undefined;
}

export default {
  argon2,
  argon2Sync,
  createHash,
  createHmac,
  getHashes,
  getRandomValues,
  hash,
  pbkdf2,
  pbkdf2Sync,
  randomBytes,
  randomFillSync,
  randomInt,
  randomUUID,
  scrypt,
  scryptSync,
  subtle,
  timingSafeEqual,
  webcrypto,
};
