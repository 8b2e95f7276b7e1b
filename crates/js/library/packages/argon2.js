// What a script gets for the package `@node-rs/argon2`, whose own code is a native addon of Node.

import { host } from "../host.js";
import { Buffer } from "../node/buffer.js";
import { deriveArgon2 } from "../node/crypto/password.js";

/**
 * @typedef {object} Options
 * @property {number} [algorithm]
 * @property {number} [version]
 * @property {number} [memoryCost] In KiB.
 * @property {number} [timeCost]
 * @property {number} [parallelism]
 * @property {number} [outputLen]
 * @property {Uint8Array} [secret]
 * @property {Uint8Array} [salt]
 */

/** @typedef {string | Uint8Array} Input */

export const Algorithm = { Argon2d: 0, Argon2i: 1, Argon2id: 2 };
export const Version = { V0x10: 0, V0x13: 1 };

/** By the values of these enums. */
const ALGORITHMS = ["argon2d", "argon2i", "argon2id"];
const VERSIONS = [16, 19];

const SALT_BYTES = 16;

/** The PHC string format. */
const HASH = /^\$(argon2(?:d|i|id))(?:\$v=(\d+))?\$([^$]+)\$([\w+/]+)\$([\w+/]+)$/;

/**
 * @param {Input} message
 * @param {Options | null} [options]
 */
function derive(message, options) {
  const algorithm = ALGORITHMS[options?.algorithm ?? Algorithm.Argon2id];
  const version = VERSIONS[options?.version ?? Version.V0x13];
  const { memoryCost: memory = 19_456, timeCost: passes = 2, parallelism = 1, outputLen = 32, secret } = options ?? {};
  const nonce = options?.salt ?? host.randomBytes(SALT_BYTES);

  const parameters = { message, nonce, secret, memory, passes, parallelism, tagLength: outputLen };
  const prefix = `$${algorithm}$v=${version}$m=${memory},t=${passes},p=${parallelism}$${toBase64(nonce)}`;
  return { prefix, digest: deriveArgon2(algorithm, version, parameters) };
}

/** @param {Uint8Array} bytes */
function toBase64(bytes) {
  return Buffer(bytes).toString("base64").replaceAll("=", "");
}

/** @type {(password: Input, options?: Options | null) => Uint8Array} */
export const hashRawSync = (password, options) => derive(password, options).digest;

/** @type {(password: Input, options?: Options | null) => string} */
export const hashSync = (password, options) => {
  const { prefix, digest } = derive(password, options);
  return `${prefix}$${toBase64(digest)}`;
};

/** @type {(hashed: Input, password: Input, options?: Options | null) => boolean} */
export const verifySync = (hashed, password, options) => {
  const match = HASH.exec(typeof hashed === "string" ? hashed : host.decodeText(hashed));
  if (!match) throw new Error("invalid hash: expected the form $argon2id$v=19$m=19456,t=2,p=1$SALT$DIGEST");
  const [, algorithm, version = VERSIONS[0], list, salt, digest] = match;
  const { m, t, p, data = "" } = Object.fromEntries(list.split(",").map((pair) => pair.split("=")));

  const expected = Buffer(digest, "base64");
  const actual = deriveArgon2(algorithm, Number(version), {
    message: password,
    nonce: Buffer(salt, "base64"),
    secret: options?.secret,
    associatedData: Buffer(data, "base64"),
    memory: Number(m),
    passes: Number(t),
    parallelism: Number(p),
    tagLength: expected.length,
  });
  return host.crypto.isEqual(actual, expected);
};

export const hashRaw = toAsync(hashRawSync);
export const hash = toAsync(hashSync);
export const verify = toAsync(verifySync);

/**
 * The hash starts immediately, so a signal counts only if it is already aborted.
 * @param {Function} compute
 */
function toAsync(compute) {
  return async (/** @type {unknown[]} */ ...parameters) => {
    /** @type {AbortSignal | undefined} */ (parameters[compute.length])?.throwIfAborted();
    return compute(...parameters);
  };
}

export default { Algorithm, Version, hash, hashRaw, hashRawSync, hashSync, verify, verifySync };
