// `list` of a bucket. Stores list only flat keys, so the folders of a delimiter are found here.

import { host } from "../../host.js";
import { decodeCursor, encodeCursor } from "./cursor.js";
import { checkPageSize, readOptions } from "./input.js";
import { mapConcurrently, request } from "./platform.js";
import { headObject } from "./r2-download.js";
import { R2Object } from "./r2-object.js";

/** @typedef {{ key: string, size: number, type: string, digest: string, modified_ms: number }} ListedObject */
/** @typedef {{ store: string, prefix: string, delimiter: string, limit: number }} Listing */

/**
 * @typedef {object} ListOptions
 * @property {string} [prefix]
 * @property {string} [delimiter]
 * @property {string} [cursor]
 * @property {string} [startAfter]
 * @property {number} [limit]
 * @property {string[]} [include]
 */

/** Has the parts of multipart uploads. It is listed only if the prefix names it. */
export const UPLOADS_FOLDER = ".multipart/";

/** Most of a page may be in one folder, and is then read in vain. */
const FOLDER_PAGE_SIZE = 100;
const MAX_KEY_BYTES = 1024;
const LAST_CHARACTER = "\u{10ffff}";

/**
 * @param {string} store
 * @param {ListOptions} [options]
 */
export async function listObjects(store, options) {
  const given = readOptions(options, ["prefix", "delimiter", "cursor", "startAfter", "limit", "include"]);
  const { prefix = "", delimiter = "", include = [] } = given;
  const unknown = include.find((name) => name !== "httpMetadata" && name !== "customMetadata");
  if (unknown) throw new TypeError(`invalid include ${unknown}: expected httpMetadata or customMetadata`);

  const listing = { store, prefix, delimiter, limit: checkPageSize(given.limit) };
  const { listed, folders, next } = await collectEntries(listing, decodeCursor(given.cursor), given.startAfter);
  const brief = listed.map(convertObject);
  const objects = include.length > 0 ? await addMetadata(store, brief) : brief;
  const page = { objects, delimitedPrefixes: folders };
  return next === undefined ? { ...page, truncated: false } : { ...page, truncated: true, cursor: encodeCursor(next) };
}

/**
 * Reads pages until there are `limit` objects and folders. `next` is the last key that they cover, if more follow.
 * @param {Listing} listing
 * @param {string | undefined} resumeAfter The `next` of the previous page, which has reported that key's folder.
 * @param {string | undefined} startAfter
 */
async function collectEntries(listing, resumeAfter, startAfter) {
  /** @type {{ listed: ListedObject[], folders: string[], next?: string }} */
  const entries = { listed: [], folders: [] };
  const isFull = () => entries.listed.length + entries.folders.length === listing.limit;
  let lastKey = resumeAfter ?? (startAfter || undefined);
  let lastFolder = resumeAfter && findFolder(listing, resumeAfter);

  for (;;) {
    const page = await readPage(listing, skipFolder(lastFolder, lastKey));
    for (const object of page.objects) {
      const folder = findFolder(listing, object.key);
      if (folder === undefined || (folder !== lastFolder && folder !== UPLOADS_FOLDER)) {
        if (isFull()) return { ...entries, next: lastKey };
        if (folder === undefined) entries.listed.push(object);
        else entries.folders.push(folder);
      }
      lastKey = object.key;
      lastFolder = folder;
    }
    if (!page.more) return entries;
    // After a folder, the remaining keys may all be in it.
    if (isFull() && lastFolder === undefined) return { ...entries, next: lastKey };
  }
}

/**
 * @param {Listing} listing
 * @param {string | undefined} after
 * @returns {Promise<{ objects: ListedObject[], more: boolean }>}
 */
async function readPage({ store, prefix, delimiter, limit }, after) {
  const query = { prefix, after, limit: delimiter ? Math.min(limit, FOLDER_PAGE_SIZE) : limit };
  return (await request("GET", `objects/${store}`, { query })).json();
}

/**
 * The key up to and including the first delimiter after the prefix.
 * @param {Listing} listing
 * @param {string} key
 */
function findFolder({ prefix, delimiter }, key) {
  if (key.startsWith(UPLOADS_FOLDER) && !prefix.startsWith(UPLOADS_FOLDER)) return UPLOADS_FOLDER;
  const index = delimiter ? key.indexOf(delimiter, prefix.length) : -1;
  return index < 0 ? undefined : key.slice(0, index + delimiter.length);
}

/**
 * The key after which the next page starts. It skips the rest of a folder, unless that would go back or be too long.
 * @param {string | undefined} folder
 * @param {string | undefined} lastKey
 */
function skipFolder(folder, lastKey) {
  if (!folder) return lastKey;
  const end = folder + LAST_CHARACTER;
  return lastKey?.startsWith(end) || host.encodeText(end).length > MAX_KEY_BYTES ? lastKey : end;
}

/** @param {ListedObject} object */
function convertObject({ key, size, type, digest, modified_ms: modifiedMs }) {
  return new R2Object({ key, size, digest, uploaded: new Date(modifiedMs), httpMetadata: { contentType: type } });
}

/**
 * A list has only the media type, so this takes a request for each object.
 * @param {string} store
 * @param {R2Object[]} objects
 */
function addMetadata(store, objects) {
  return mapConcurrently(objects, async (object) => (await headObject(store, object.key)) ?? object);
}
