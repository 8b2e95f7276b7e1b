// The steps that all algorithms share: finding one by name, and checking what a key may be used for.

import { toEnum, toSequence } from "../idl.js";
import { fail } from "./errors.js";
import { checkRestrictions } from "./jwk.js";
import { createKey, openKey } from "./key.js";
import { ECDSA, ED25519, RSA_PSS, RSASSA, toPublicKey } from "./key-pairs.js";
import { readName, readParameters } from "./parameters.js";
import { AES_CBC, AES_GCM, HKDF, HMAC, PBKDF2 } from "./secret-keys.js";

/** @import { Algorithm, Jwk, Key, Operation, Parameters } from "./types" */

/**
 * @template {Operation} O
 * @typedef {{ algorithm: Algorithm & Required<Pick<Algorithm, O>>, parameters: Parameters }} Selection
 */

/** @typedef {Pick<Key, "extractable" | "usages">} Permissions */

const ALGORITHMS = [HMAC, RSASSA, RSA_PSS, ECDSA, ED25519, AES_GCM, AES_CBC, PBKDF2, HKDF];
const BY_NAME = new Map(ALGORITHMS.map((algorithm) => [algorithm.name.toLowerCase(), algorithm]));
const USAGES = ["encrypt", "decrypt", "sign", "verify", "deriveKey", "deriveBits", "wrapKey", "unwrapKey"];

/**
 * The specification's "normalize an algorithm".
 * @template {Operation} O
 * @param {unknown} identifier
 * @param {O} operation
 * @returns {Selection<O>}
 */
export function select(identifier, operation) {
  const name = readName(identifier);
  // Only ASCII letters ignore case, but `toLowerCase` also turns the Kelvin sign into "k".
  const algorithm = name.includes("\u212a") ? undefined : BY_NAME.get(name.toLowerCase());
  if (!algorithm?.[operation]) {
    const names = ALGORITHMS.filter((other) => other[operation]).map((other) => other.name);
    fail("NotSupported", `the algorithm "${name}" is not supported for ${operation}; expected ${names.join(", ")}`);
  }
  const parameters = readParameters(identifier, algorithm.name, algorithm.members[operation] ?? []);
  return /** @type {Selection<O>} */ ({ algorithm, parameters });
}

/**
 * @param {unknown} handle
 * @param {Parameters} parameters
 * @param {string} usage
 * @returns {Key}
 */
export function useKey(handle, { name }, usage) {
  const key = openKey(handle);
  if (key.algorithm.name !== name) fail("InvalidAccess", `the key is for ${key.algorithm.name}, not for ${name}`);
  if (!key.usages.includes(usage)) fail("InvalidAccess", `the key's usages do not include ${usage}`);
  return key;
}

/**
 * @param {unknown} extractable
 * @param {unknown} usages
 * @returns {Permissions}
 */
export function toPermissions(extractable, usages) {
  const given = toSequence(usages, "keyUsages").map((usage) => toEnum(usage, USAGES, "key usage"));
  return { extractable: Boolean(extractable), usages: USAGES.filter((usage) => given.includes(usage)) };
}

/**
 * @param {Selection<"generateKey">} selection
 * @param {Permissions} permissions
 */
export function generateKey({ algorithm, parameters }, { extractable, usages }) {
  checkUsages(usages, algorithm.usages);
  const material = algorithm.generateKey(parameters);
  if (material.type === "secret") return finishKey({ ...material, extractable, usages });

  const only = (/** @type {string} */ usage) => usages.filter((other) => other === usage);
  return {
    publicKey: finishKey({ ...toPublicKey(material), extractable: true, usages: only("verify") }),
    privateKey: finishKey({ ...material, extractable, usages: only("sign") }),
  };
}

/**
 * @param {Selection<"importKey">} selection
 * @param {string} format
 * @param {Uint8Array | Jwk} data The key takes ownership of the bytes.
 * @param {Permissions} permissions
 */
export function importKey({ algorithm, parameters }, format, data, permissions) {
  checkUsages(permissions.usages, algorithm.usages);
  if (permissions.extractable && !algorithm.exportKey) fail("Syntax", `keys of ${algorithm.name} are not extractable`);

  const key = { ...algorithm.importKey(parameters, format, data), ...permissions };
  if (key.type !== "secret") checkUsages(key.usages, [key.type === "private" ? "sign" : "verify"]);
  if (!(data instanceof Uint8Array)) checkRestrictions(data, algorithm.sign ? "sig" : "enc", key);
  return finishKey(key);
}

/**
 * @param {string} format
 * @param {Key} key
 * @returns {import("../../host-api").Bytes | Jwk}
 */
export function exportKey(format, key) {
  const { algorithm } = select(key.algorithm.name, "exportKey");
  if (!key.extractable) fail("InvalidAccess", "the key is not extractable");
  const data = algorithm.exportKey(key, format);
  return data instanceof Uint8Array ? data.slice() : { ...data, key_ops: [...key.usages], ext: true };
}

/**
 * @param {string[]} usages
 * @param {string[]} allowed
 */
function checkUsages(usages, allowed) {
  const wrong = usages.find((usage) => !allowed.includes(usage));
  if (wrong) fail("Syntax", `the key cannot have the usage ${wrong}; expected ${allowed.join(", ")}`);
}

/** @param {Key} key */
function finishKey(key) {
  if (key.type !== "public" && key.usages.length === 0) fail("Syntax", `a ${key.type} key needs at least one usage`);
  return createKey(key);
}
