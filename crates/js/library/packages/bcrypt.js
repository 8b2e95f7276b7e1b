// What a script gets for the packages `bcryptjs` and `bcrypt`: the functions of both, with native code.

import { host } from "../host.js";
import { Buffer } from "../node/buffer.js";
import { invalidType } from "../node/errors.js";

const DEFAULT_COST = 10;
const MIN_COST = 4;
const MAX_COST = 31;
const MAX_KEY_BYTES = 72;
const SALT_BYTES = 16;
const DIGEST_BYTES = 23;

/** A hash is its salt, such as `$2b$10$` and 22 characters, and then its digest. */
const SALT = /^(\$2[aby]\$(\d\d)\$)([./A-Za-z\d]{22})/;
const SALT_LENGTH = 29;
const HASH_LENGTH = 60;

const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const BCRYPT_BASE64 = `./${BASE64.slice(0, 62)}`;

/**
 * @param {unknown} [rounds] The cost.
 * @param {unknown} [minor] Of the version. `bcryptjs` has a length here, which it ignores.
 */
export function genSaltSync(rounds, minor) {
  const cost = rounds || DEFAULT_COST;
  if (typeof cost !== "number") throw invalidType("rounds", "a number", rounds);
  const digits = `${Math.trunc(Math.min(Math.max(cost, MIN_COST), MAX_COST))}`.padStart(2, "0");
  return `$2${minor === "a" ? "a" : "b"}$${digits}$${encodeBase64(host.randomBytes(SALT_BYTES), SALT_BYTES)}`;
}

/**
 * @param {unknown} password
 * @param {unknown} [saltOrRounds]
 */
export function hashSync(password, saltOrRounds = DEFAULT_COST) {
  const salt = parseSalt(
    typeof saltOrRounds === "number" ? genSaltSync(saltOrRounds) : checkText(saltOrRounds, "salt"),
  );
  if (!salt) throw new Error("invalid salt: expected a number of rounds, or the result of genSalt");

  const bytes = encodePassword(password);
  // The key ends with a NUL, if that fits.
  const key = new Uint8Array(Math.min(bytes.length + 1, MAX_KEY_BYTES));
  key.set(bytes.subarray(0, MAX_KEY_BYTES));
  const digest = /** @type {Uint8Array} */ (host.crypto.bcrypt(key, salt.bytes, salt.cost));
  return salt.prefix + encodeBase64(salt.bytes, SALT_BYTES) + encodeBase64(digest, DIGEST_BYTES);
}

/**
 * @param {unknown} password
 * @param {unknown} hashed
 */
export function compareSync(password, hashed) {
  const expected = checkText(hashed, "hash");
  if (expected.length !== HASH_LENGTH || !parseSalt(expected)) return false;
  return host.crypto.isEqual(host.encodeText(hashSync(password, expected)), host.encodeText(expected));
}

export const genSalt = toAsync(genSaltSync);
export const hash = toAsync(hashSync);
export const compare = toAsync(compareSync);

/** @param {unknown} hashed */
export function getRounds(hashed) {
  return Number.parseInt(checkText(hashed, "hash").split("$")[2], 10);
}

/** @param {unknown} hashed */
export function getSalt(hashed) {
  const text = checkText(hashed, "hash");
  if (text.length !== HASH_LENGTH) throw new Error(`invalid hash: expected ${HASH_LENGTH} characters`);
  return text.slice(0, SALT_LENGTH);
}

/** @param {unknown} password */
export function truncates(password) {
  return encodePassword(password).length > MAX_KEY_BYTES;
}

/** Secure random numbers always exist, so the fallback is never needed. */
export function setRandomFallback() {}

/**
 * @param {ArrayLike<number>} bytes
 * @param {number} length
 */
export function encodeBase64(bytes, length) {
  const text = Buffer(Uint8Array.from(bytes).subarray(0, length)).toString("base64");
  return text.replace(/./g, (character) => BCRYPT_BASE64[BASE64.indexOf(character)] ?? "");
}

/**
 * @param {string} text
 * @param {number} length
 */
export function decodeBase64(text, length) {
  const standard = text.replace(/./g, (character) => BASE64[BCRYPT_BASE64.indexOf(character)] ?? "=");
  return [...Buffer(standard, "base64")].slice(0, length);
}

/** @param {string} text */
function parseSalt(text) {
  const [, prefix, digits, salt] = SALT.exec(text) ?? [];
  const cost = Number(digits);
  if (!(cost >= MIN_COST && cost <= MAX_COST)) return undefined;
  return { prefix, cost, bytes: Uint8Array.from(decodeBase64(salt, SALT_BYTES)) };
}

/**
 * UTF-8, in which `bcryptjs` also encodes lone surrogates.
 * @param {unknown} password
 * @returns {Uint8Array}
 */
function encodePassword(password) {
  if (password instanceof Uint8Array) return password;
  const text = checkText(password, "password");
  if (text.isWellFormed()) return host.encodeText(text);

  /** @param {number} unit */
  const encodeSurrogate = (unit) => [0xed, 0x80 | ((unit >> 6) & 0x3f), 0x80 | (unit & 0x3f)];
  /** @param {string} character */
  const encode = (character) =>
    character.isWellFormed() ? [...host.encodeText(character)] : encodeSurrogate(character.charCodeAt(0));
  return Uint8Array.from([...text].flatMap(encode));
}

/**
 * @param {unknown} value
 * @param {string} name
 */
function checkText(value, name) {
  if (typeof value !== "string") throw invalidType(name, "a string", value);
  return value;
}

/**
 * The result goes to the first function among the arguments, or else to a promise. A second function gets the progress.
 * @param {Function} compute
 */
function toAsync(compute) {
  return (/** @type {unknown[]} */ ...parameters) => {
    const [done, progress] = parameters.filter((parameter) => typeof parameter === "function");
    const result = Promise.try(() => {
      const value = compute(...parameters.filter((parameter) => typeof parameter !== "function"));
      progress?.(1);
      return value;
    });
    if (!done) return result;
    result.then(
      (value) => done(null, value),
      (error) => done(error),
    );
    return undefined;
  };
}

export default {
  compare,
  compareSync,
  decodeBase64,
  encodeBase64,
  genSalt,
  genSaltSync,
  getRounds,
  getSalt,
  hash,
  hashSync,
  setRandomFallback,
  truncates,
};
