// `Hash` and `Hmac` of `node:crypto`. They are not streams, and keep their input until `digest`.

import { host } from "../../host.js";
import { concatenate } from "../../web/blob/bytes.js";
import { toBytes } from "../../web/idl.js";
import { Buffer } from "../buffer.js";
import { md5 } from "./md5.js";

/** @typedef {(data: Uint8Array) => Uint8Array} Digest */

export const HASHES = ["md5", "sha1", "sha256", "sha384", "sha512"];

const MD5_BLOCK_BYTES = 64;

export class Hash {
  #compute;
  /** @type {Uint8Array[] | undefined} */
  #chunks = [];

  /** @param {Digest} compute */
  constructor(compute) {
    this.#compute = compute;
  }

  /**
   * @param {unknown} data
   * @param {string} [encoding]
   */
  update(data, encoding) {
    this.#pending().push(copyInput(data, encoding));
    return this;
  }

  /** @param {string} [encoding] */
  digest(encoding) {
    const digest = Buffer(this.#compute(concatenate(this.#pending())));
    this.#chunks = undefined;
    return encoding === undefined || encoding === "buffer" ? digest : digest.toString(encoding);
  }

  copy() {
    return new Hash(this.#compute).update(concatenate(this.#pending()));
  }

  #pending() {
    if (this.#chunks) return this.#chunks;
    const error = new Error("digest() was already called; create another hash");
    throw Object.assign(error, { code: "ERR_CRYPTO_HASH_FINALIZED" });
  }
}

/** @param {string} algorithm */
export function createHash(algorithm) {
  const name = toWebName(algorithm);
  return new Hash(name === "MD5" ? md5 : (data) => /** @type {Uint8Array} */ (host.crypto.digest(name, data)));
}

/**
 * @param {string} algorithm
 * @param {unknown} key
 * @param {{ encoding?: string }} [options]
 */
export function createHmac(algorithm, key, options) {
  const name = toWebName(algorithm);
  const secret = copyInput(key, options?.encoding);
  if (name === "MD5") return new Hash((data) => hmacMd5(secret, data));
  return new Hash((data) => /** @type {Uint8Array} */ (host.crypto.hmac(name, secret, data)));
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} data
 */
function hmacMd5(key, data) {
  const block = new Uint8Array(MD5_BLOCK_BYTES);
  block.set(key.length > MD5_BLOCK_BYTES ? md5(key) : key);
  const inner = md5(concatenate([block.map((byte) => byte ^ 0x36), data]));
  return md5(concatenate([block.map((byte) => byte ^ 0x5c), inner]));
}

/** @param {string} algorithm Such as `sha256` or `SHA-256`. */
export function toWebName(algorithm) {
  const name = `${algorithm}`.toLowerCase().replace(/^rsa-/, "").replace("-", "");
  if (HASHES.includes(name)) return name.toUpperCase().replace("SHA", "SHA-");
  throw new TypeError(`invalid hash ${algorithm}: expected ${HASHES.join(", ")}`);
}

/**
 * @param {unknown} data
 * @param {string} [encoding]
 */
export function copyInput(data, encoding) {
  return typeof data === "string" ? Buffer(data, encoding) : new Uint8Array(toBytes(data));
}
