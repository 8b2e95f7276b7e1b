// Multipart uploads of a bucket. Stores have none, so each part is an object that expires, and `complete` copies them.

import { host } from "../../host.js";
import { ReadableStream } from "../../web/streams.js";
import { withCaller } from "../stack-trace.js";
import { readOptions } from "./input.js";
import { OnrushError } from "./platform.js";
import { getObject, objectPath } from "./r2-download.js";
import { listObjects, UPLOADS_FOLDER } from "./r2-list.js";
import { R2ObjectBody } from "./r2-object.js";
import { readHttpMetadata } from "./r2-options.js";
import { deleteObjects, putObject, UNSUPPORTED_WRITES } from "./r2-upload.js";

/** @typedef {{ partNumber: number, etag: string }} UploadedPart */
/** @typedef {import("./r2-upload.js").WriteOptions} WriteOptions */
/** @typedef {Pick<WriteOptions, "httpMetadata" | "customMetadata" | "storageClass">} Options */

/** Both as in R2. */
const EXPIRY = { expirationTtl: 7 * 86_400 };
const MAX_PARTS = 10_000;

const ID_BYTES = 16;
const UPLOAD_ID = /^[0-9a-f]{32}$/;

/** The object in an upload's folder that has the upload's key as its content, and the metadata of the result. */
const DESCRIPTION = "upload";

/**
 * @param {string} store
 * @param {string} key
 * @param {Options} [options]
 */
export async function createMultipartUpload(store, key, options) {
  objectPath(store, key);
  const given = readOptions(options, ["httpMetadata", "customMetadata", "storageClass"], UNSUPPORTED_WRITES);
  const id = host.randomBytes(ID_BYTES).toHex();
  const content = host.encodeText(String(key));
  const httpMetadata = readHttpMetadata(given.httpMetadata);
  await putObject(store, `${UPLOADS_FOLDER}${id}/${DESCRIPTION}`, content, { ...given, httpMetadata, ...EXPIRY });
  return new R2MultipartUpload(store, key, id);
}

export class R2MultipartUpload {
  #store;
  #folder;

  /**
   * @param {string} store
   * @param {string} key
   * @param {string} uploadId
   */
  constructor(store, key, uploadId) {
    this.key = String(key);
    this.uploadId = uploadId;
    this.#store = store;
    this.#folder = `${UPLOADS_FOLDER}${uploadId}/`;
  }

  /**
   * @param {number} partNumber
   * @param {import("./input.js").Content} value
   * @param {object} [options]
   * @returns {Promise<UploadedPart>}
   */
  async uploadPart(partNumber, value, options) {
    readOptions(options, [], UNSUPPORTED_WRITES);
    const partKey = this.#partKey(partNumber);
    await this.#readDescription();
    const part = await putObject(this.#store, partKey, value, EXPIRY);
    return { partNumber, etag: String(part?.etag) };
  }

  /** @param {UploadedPart[]} parts */
  async complete(parts) {
    if (!Array.isArray(parts) || parts.length === 0) {
      throw new TypeError("invalid parts: expected a list with at least one result of uploadPart");
    }
    const { httpMetadata, customMetadata } = await this.#readDescription();
    const stored = await this.#listObjects();
    const sorted = parts.toSorted((first, second) => first.partNumber - second.partNumber);
    const sources = sorted.map(({ partNumber, etag }, index) => {
      const key = this.#partKey(partNumber);
      if (stored.get(key) !== etag || partNumber === sorted[index - 1]?.partNumber) throw invalidPart(partNumber);
      return { key, partNumber, etag };
    });

    const content = /** @type {globalThis.ReadableStream} */ (ReadableStream.from(readParts(this.#store, sources)));
    const object = await putObject(this.#store, this.key, content, { httpMetadata, customMetadata });
    await deleteObjects(this.#store, [...stored.keys()]);
    return object;
  }

  async abort() {
    await this.#readDescription();
    await deleteObjects(this.#store, [...(await this.#listObjects()).keys()]);
  }

  /** @param {number} partNumber */
  #partKey(partNumber) {
    if (Number.isInteger(partNumber) && partNumber >= 1 && partNumber <= MAX_PARTS) return this.#folder + partNumber;
    throw new RangeError(`invalid partNumber ${partNumber}: expected a whole number from 1 to ${MAX_PARTS}`);
  }

  /** Clients usually send the id, so it must not reach the upload of another key. */
  async #readDescription() {
    const object = UPLOAD_ID.test(this.uploadId) ? await getObject(this.#store, this.#folder + DESCRIPTION) : null;
    if (object instanceof R2ObjectBody && (await object.text()) === this.key) return object;
    const message = `${this.key} has no upload ${this.uploadId}; it may have been completed, aborted or expired`;
    throw new OnrushError(404, { code: "not_found", message });
  }

  /** @returns {Promise<Map<string, string>>} The etag of each key. */
  async #listObjects() {
    const etags = new Map();
    let cursor;
    do {
      const page = await listObjects(this.#store, { prefix: this.#folder, cursor });
      for (const { key, etag } of page.objects) etags.set(key, etag);
      cursor = "cursor" in page ? page.cursor : undefined;
    } while (cursor);
    return etags;
  }
}

for (const name of /** @type {const} */ (["uploadPart", "complete", "abort"])) {
  Reflect.set(R2MultipartUpload.prototype, name, withCaller(R2MultipartUpload.prototype[name]));
}

/**
 * Fails if a part is replaced or removed meanwhile, which leaves the upload's key unchanged.
 * @param {string} store
 * @param {(UploadedPart & { key: string })[]} parts
 */
async function* readParts(store, parts) {
  for (const { key, partNumber, etag } of parts) {
    const object = await getObject(store, key, { onlyIf: { etagMatches: etag } });
    if (!(object instanceof R2ObjectBody)) throw invalidPart(partNumber);
    yield* object.body ?? [];
  }
}

/** @param {number} partNumber */
function invalidPart(partNumber) {
  const message = `part ${partNumber} was not uploaded with this etag, or is listed twice`;
  return new OnrushError(400, { code: "bad_request", message });
}
