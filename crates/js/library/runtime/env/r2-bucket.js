// The objects of a store, in the shape of an R2 bucket.

import { formatSeconds, readOptions } from "./input.js";
import { request } from "./platform.js";
import { getObject, headObject, objectPath } from "./r2-download.js";
import { listObjects } from "./r2-list.js";
import { createMultipartUpload, R2MultipartUpload } from "./r2-multipart.js";
import { deleteObjects, putObject } from "./r2-upload.js";

/**
 * @typedef {object} SignOptions
 * @property {"GET" | "PUT"} [method]
 * @property {number} [expiresIn] Seconds for which the URL is valid.
 * @property {string} [filename] The name under which browsers save a download.
 * @property {number | string} [maxSize] The largest upload: bytes, or text such as `20MB`.
 * @property {string} [contentType] The type of an upload, such as `image/*`.
 * @property {number} [expirationTtl] Seconds after which an upload is deleted.
 * @property {boolean} [once] Whether the URL permits only one upload.
 */

/** @type {(keyof SignOptions)[]} */
const SIGN_OPTIONS = ["method", "expiresIn", "filename", "maxSize", "contentType", "expirationTtl", "once"];

/** @param {string} store */
export function createR2Bucket(store) {
  return {
    head: headObject.bind(undefined, store),
    get: getObject.bind(undefined, store),
    put: putObject.bind(undefined, store),
    delete: deleteObjects.bind(undefined, store),
    list: listObjects.bind(undefined, store),
    createSignedUrl: createSignedUrl.bind(undefined, store),
    createMultipartUpload: createMultipartUpload.bind(undefined, store),
    resumeMultipartUpload: (/** @type {string} */ key, /** @type {string} */ id) =>
      new R2MultipartUpload(store, key, id),
  };
}

/**
 * The URL is a path with a query, which any gateway serves without a token.
 * @param {string} store
 * @param {string} key
 * @param {SignOptions} [options]
 */
async function createSignedUrl(store, key, options) {
  const given = readOptions(options, SIGN_OPTIONS);
  const query = {
    sign: given.method ?? "GET",
    for: formatSeconds("expiresIn", given.expiresIn),
    filename: given.filename,
    max: given.maxSize,
    type: given.contentType,
    ttl: formatSeconds("expirationTtl", given.expirationTtl),
    once: given.once ? "true" : undefined,
  };
  const { url, expires } = await (await request("POST", objectPath(store, key), { query })).json();
  return { url, expires: new Date(expires) };
}
