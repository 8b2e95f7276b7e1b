// The key derivations of `node:crypto`. They block the call while they compute, also those with a callback.

import { host } from "../../host.js";
import { Buffer } from "../buffer.js";
import { checkIndex, checkType, withCode } from "../errors.js";
import { copyInput, toWebName } from "./hash.js";

/** @typedef {(error: null, key: unknown) => void} Callback */
/** @typedef {Record<string, number | undefined>} ScryptOptions */

/**
 * @typedef {object} Argon2Parameters
 * @property {unknown} message
 * @property {unknown} nonce
 * @property {unknown} [secret]
 * @property {unknown} [associatedData]
 * @property {number} memory In KiB.
 * @property {number} passes
 * @property {number} parallelism
 * @property {number} tagLength
 */

/** The engine's limit. */
const MAX_KEY_BYTES = 64 << 10;
const MAX_COST = 2 ** 31 - 1;

const DEFAULT_SCRYPT_MEMORY = 32 << 20;
const ARGON2_VERSION = 19;

/**
 * @param {unknown} password
 * @param {unknown} salt
 * @param {number} iterations
 * @param {number} length
 * @param {string} digest
 */
export function pbkdf2Sync(password, salt, iterations, length, digest) {
  if (checkIndex(iterations, "iterations", MAX_COST) === 0)
    throw new RangeError("invalid iterations: expected 1 or more");
  checkIndex(length, "keylen", MAX_KEY_BYTES);
  const key = host.crypto.pbkdf2(toWebName(digest), copyInput(password), copyInput(salt), iterations, length);
  if (!key) throw new TypeError(`invalid digest ${digest}: expected SHA-1 or SHA-2`);
  return Buffer(key);
}

/**
 * @param {unknown} password
 * @param {unknown} salt
 * @param {number} length
 * @param {ScryptOptions} [options]
 */
export function scryptSync(password, salt, length, options = {}) {
  /** @type {(name: string, alias: string, fallback: number) => number} */
  const read = (name, alias, fallback) => checkIndex(options[name] ?? options[alias] ?? 0, name, MAX_COST) || fallback;
  const cost = read("N", "cost", 16_384);
  const blockSize = read("r", "blockSize", 8);
  const parallelization = read("p", "parallelization", 1);
  checkIndex(length, "keylen", MAX_KEY_BYTES);

  /** @param {string} reason */
  const invalid = (reason) =>
    withCode(new RangeError(`invalid scrypt parameters: ${reason}`), "ERR_CRYPTO_INVALID_SCRYPT_PARAMS");
  if (cost < 2 || (cost & (cost - 1)) !== 0) throw invalid("N must be a power of two");
  const memory = 128 * blockSize * (cost + 2 + parallelization);
  if (memory > (options.maxmem || DEFAULT_SCRYPT_MEMORY)) throw invalid(`they need a maxmem of ${memory}`);
  if (length === 0) return Buffer(new Uint8Array(0));

  const logCost = 31 - Math.clz32(cost);
  const key = host.crypto.scrypt(copyInput(password), copyInput(salt), logCost, blockSize, parallelization, length);
  if (!key) throw invalid("they are too large");
  return Buffer(key);
}

/**
 * @param {string} algorithm
 * @param {Argon2Parameters} parameters
 */
export function argon2Sync(algorithm, parameters) {
  return deriveArgon2(algorithm, ARGON2_VERSION, parameters);
}

/**
 * @param {string} algorithm
 * @param {number} version
 * @param {Argon2Parameters} parameters
 */
export function deriveArgon2(algorithm, version, parameters) {
  const key = host.crypto.argon2({
    algorithm: `${algorithm}`,
    version,
    message: copyInput(parameters.message),
    nonce: copyInput(parameters.nonce),
    secret: copyInput(parameters.secret ?? ""),
    associatedData: copyInput(parameters.associatedData ?? ""),
    memory: checkIndex(parameters.memory, "memory", MAX_COST),
    passes: checkIndex(parameters.passes, "passes", MAX_COST),
    parallelism: checkIndex(parameters.parallelism, "parallelism", 2 ** 24 - 1),
    tagLength: checkIndex(parameters.tagLength, "tagLength", MAX_KEY_BYTES),
  });
  if (key) return Buffer(key);
  throw new RangeError(
    "invalid Argon2 parameters: expected argon2d, argon2i or argon2id, a salt of 8 bytes or more, a result of 4 or " +
      "more, at most 32 bytes of associated data, at least one pass and one lane, and 8 KiB of memory for each lane",
  );
}

export const pbkdf2 = withCallback(pbkdf2Sync);
export const scrypt = withCallback(scryptSync);
export const argon2 = withCallback(argon2Sync);

/**
 * Invalid parameters throw, as in Node.
 * @param {Function} derive
 */
function withCallback(derive) {
  return (/** @type {unknown[]} */ ...parameters) => {
    const callback = /** @type {Callback} */ (parameters.pop());
    checkType(callback, "function", "callback");
    const key = derive(...parameters);
    queueMicrotask(() => callback(null, key));
  };
}
