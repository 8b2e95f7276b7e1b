// `put` and `delete` of a bucket.

import { Blob } from "../../web/blob.js";
import { checkContent, formatSeconds, readOptions, unsupportedError } from "./input.js";
import { discard, expectSuccess, mapConcurrently, send } from "./platform.js";
import { NO_CUSTOMER_KEYS, objectPath } from "./r2-download.js";
import { formatCustomMetadata, R2Object, readDigest, toHeaders } from "./r2-object.js";
import { conditionHeaders, formatChecksums, readHttpMetadata } from "./r2-options.js";

/**
 * @typedef {object} WriteOptions
 * @property {import("./r2-options.js").Conditional | Headers} [onlyIf]
 * @property {import("./r2-object.js").HttpMetadata | Headers} [httpMetadata]
 * @property {Record<string, unknown>} [customMetadata]
 * @property {string} [storageClass]
 * @property {number} [expirationTtl]
 */

/** @typedef {WriteOptions & import("./r2-options.js").Checksums} PutOptions */

/** @type {(keyof PutOptions)[]} */
const OPTIONS = [
  "onlyIf",
  "httpMetadata",
  "customMetadata",
  "md5",
  "sha1",
  "sha256",
  "sha512",
  "storageClass",
  "expirationTtl",
];

export const UNSUPPORTED_WRITES = {
  sha384: "use md5, sha1, sha256 or sha512",
  ssecKey: NO_CUSTOMER_KEYS,
};

/**
 * Returns null if the condition does not hold.
 * @param {string} store
 * @param {string} key
 * @param {import("./input.js").Content | null} value
 * @param {PutOptions} [options]
 */
export async function putObject(store, key, value, options) {
  const path = objectPath(store, key);
  const given = readOptions(options, OPTIONS, UNSUPPORTED_WRITES);
  if ((given.storageClass ?? "Standard") !== "Standard") {
    throw unsupportedError(`the storageClass ${given.storageClass}`, "all objects are stored as Standard");
  }
  const query = { ttl: formatSeconds("expirationTtl", given.expirationTtl) };
  const checks = { ...conditionHeaders(given.onlyIf, "write"), "content-digest": formatChecksums(given) };
  const metadata = readHttpMetadata(given.httpMetadata);
  const customMetadata = readCustomMetadata(given.customMetadata ?? {});

  const body = value === null ? new Uint8Array() : checkContent(value);
  const httpMetadata = { ...metadata, contentType: metadata.contentType || findType(body) };
  const headers = { ...checks, ...toHeaders(httpMetadata), "custom-metadata": formatCustomMetadata(customMetadata) };
  const response = await send("PUT", path, { query, headers, body });
  if (response.status === 412) return discard(response);

  // The response has only the digest and the size, and a second request could describe another writer's object.
  const stored = (await expectSuccess(response)).headers;
  const digest = readDigest(stored);
  const size = Number(stored.get("object-size"));
  return new R2Object({ key: String(key), size, digest, uploaded: new Date(), httpMetadata, customMetadata });
}

/**
 * As in R2, a missing object is not an error.
 * @param {string} store
 * @param {string | string[]} keys
 */
export async function deleteObjects(store, keys) {
  const paths = [keys].flat().map((key) => objectPath(store, key));
  await mapConcurrently(paths, async (path) => {
    const response = await send("DELETE", path);
    await (response.status === 404 ? discard(response) : expectSuccess(response));
  });
}

/**
 * As in R2, values become text.
 * @param {Record<string, unknown>} metadata
 */
function readCustomMetadata(metadata) {
  if (typeof metadata !== "object") throw new TypeError("invalid customMetadata: expected an object");
  return Object.fromEntries(Object.entries(metadata).map(([name, value]) => [name, String(value).toWellFormed()]));
}

/** @param {unknown} content */
function findType(content) {
  if (typeof content === "string") return "text/plain;charset=UTF-8";
  return (content instanceof Blob && content.type) || "application/octet-stream";
}
