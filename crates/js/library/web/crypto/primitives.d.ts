// What `engine/src/crypto.rs` offers. Invalid input gives undefined. Lengths are in bytes.

import type { Bytes } from "../../host-api";

/** "RSA", "P-256", "P-384" or "Ed25519". */
export type Family = string;

/**
 * The big-endian numbers of a key, with the private ones last.
 * RSA: n, e; d, p, q, dp, dq, qi. Curves: the uncompressed point; d. Ed25519: x; d.
 */
export type KeyParts = Uint8Array[];

/** With a salt length, RSA uses PSS. */
export type Scheme = { hash?: string; saltLength?: number };

/** `memory` is in KiB. */
export type Argon2Input = { algorithm: string } & Record<
  "message" | "nonce" | "secret" | "associatedData",
  Uint8Array
> &
  Record<"version" | "memory" | "passes" | "parallelism" | "tagLength", number>;

type Outcome = Bytes | undefined;

export interface Primitives {
  /** The time depends only on the lengths. */
  isEqual(left: Uint8Array, right: Uint8Array): boolean;

  digest(hash: string, data: Uint8Array): Outcome;
  hmac(hash: string, key: Uint8Array, data: Uint8Array): Outcome;
  hkdf(hash: string, key: Uint8Array, salt: Uint8Array, info: Uint8Array, length: number): Outcome;
  pbkdf2(hash: string, password: Uint8Array, salt: Uint8Array, iterations: number, length: number): Outcome;

  /** The key has 1 to 72 bytes, the salt 16, and the result 24. */
  bcrypt(key: Uint8Array, salt: Uint8Array, cost: number): Outcome;
  scrypt(password: Uint8Array, salt: Uint8Array, logN: number, r: number, p: number, length: number): Outcome;
  argon2(input: Argon2Input): Outcome;

  encryptCbc(key: Uint8Array, iv: Uint8Array, data: Uint8Array): Outcome;
  decryptCbc(key: Uint8Array, iv: Uint8Array, data: Uint8Array): Outcome;
  encryptGcm(key: Uint8Array, iv: Uint8Array, data: Uint8Array, additional: Uint8Array, tagLength: number): Outcome;
  decryptGcm(key: Uint8Array, iv: Uint8Array, data: Uint8Array, additional: Uint8Array, tagLength: number): Outcome;

  generateRsaKey(bits: number, exponent: number): KeyParts | undefined;
  /** Validates a key. The public part of a private key on a curve, and RSA's dp, dq and qi, are computed anew. */
  completeKey(family: Family, key: KeyParts): KeyParts | undefined;
  decodeSpki(family: Family, der: Uint8Array): KeyParts | undefined;
  decodePkcs8(family: Family, der: Uint8Array): KeyParts | undefined;
  encodeSpki(family: Family, key: KeyParts): Outcome;
  encodePkcs8(family: Family, key: KeyParts): Outcome;

  sign(family: Family, key: KeyParts, scheme: Scheme, data: Uint8Array): Outcome;
  verify(family: Family, key: KeyParts, scheme: Scheme, data: Uint8Array, signature: Uint8Array): boolean;
}
