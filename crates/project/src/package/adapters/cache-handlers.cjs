// The two kinds of cache handlers that Next.js calls.

const { Buffer } = require("node:buffer");
const { readFileSync } = require("node:fs");
const { createRequire } = require("node:module");
const { join } = require("node:path");

const { now, readEntry, readTags, revalidateTags, writeEntry, writeTag } = require("./store.cjs");

/** How long an entry is kept. Those of earlier packages are not deleted sooner, because a rollback uses them again. */
const MAX_SECONDS = 30 * 24 * 3600;

/** Next.js serves an entry with this time, and renews it. */
const STALE = -1;

const FOLDER = "next/dist/server/lib/incremental-cache";

/** @param {string} key */
const toRoute = (key) => key.replace(/(?:\/index)?\/?$/, "") || "/";

/** The tag that keeps a page of the build from returning when its replacement expires. @param {string} key */
const replacedTag = (key) => `onrush replaced ${key}`;

/** @param {string} folder The folder `.next`. */
function readBuild(folder) {
  const load = createRequire(join(folder, "BUILD_ID"));
  const read = (name) => readFileSync(join(folder, name), "utf8");
  let cacheControls;
  try {
    cacheControls = load(`${FOLDER}/shared-cache-controls.external`).SharedCacheControls.cacheControls;
  } catch {
    // Older versions of Next.js learn how long a page is valid by rendering it once.
  }
  const { routes, dynamicRoutes } = JSON.parse(read("prerender-manifest.json"));
  /** With `dynamicParams = false`, Next.js takes a page without an entry for one that does not exist. */
  const needsEntry = (key) => dynamicRoutes?.[routes[toRoute(key)]?.srcRoute]?.fallback === false;
  return { routes, needsEntry, cacheControls };
}

/**
 * The handler for pages and for `fetch`, which Next.js creates for each request.
 * @param {() => new (context: object) => { get(key: string, context: object): Promise<object | null> }} loadFileCache
 *   Returns the handler of Next.js itself, which reads the pages of the build.
 * @param {number} builtAt
 */
function definePageCache(loadFileCache, builtAt) {
  /** @type {ReturnType<typeof readBuild>} */
  let build;

  return class PageCache {
    #files;
    /** @type {Map<string, number>} A page counts from the start of its rendering, which a revalidation may overtake. */
    #askedAt = new Map();

    constructor(context) {
      build ??= readBuild(join(context.serverDistDir, ".."));
      this.#files = new (loadFileCache())(context);
    }

    /** @param {string} key */
    async get(key, context) {
      this.#askedAt.set(key, now());
      const stored = await readEntry(key);
      const entry = stored ?? (await this.#readBuilt(key, context));
      if (!entry) return null;

      const ownTags = entry.value?.headers?.["x-next-cache-tags"]?.split(",") ?? [];
      if (!stored) ownTags.push(replacedTag(key));
      const { expired, stale } = await readTags([...ownTags, ...(context?.tags ?? []), ...(context?.softTags ?? [])]);
      if (expired >= entry.lastModified && !build.needsEntry(key)) return null;
      if (entry.cacheControl) build.cacheControls?.set(toRoute(key), entry.cacheControl);
      return Math.max(expired, stale) >= entry.lastModified ? { ...entry, lastModified: STALE } : entry;
    }

    /** The time of a file is when its node unpacked it. @param {string} key */
    async #readBuilt(key, context) {
      const entry = await this.#files.get(key, context);
      return entry && { ...entry, lastModified: Math.min(builtAt, entry.lastModified) };
    }

    /** @param {string} key */
    async set(key, value, context) {
      const lastModified = this.#askedAt.get(key) ?? now();
      this.#askedAt.delete(key);
      await writeEntry(key, { lastModified, value, cacheControl: context?.cacheControl }, MAX_SECONDS);
      if (!Object.hasOwn(build.routes, toRoute(key))) return;
      // `writeEntry` has reported a store that fails.
      await writeTag(replacedTag(key), { at: lastModified, until: 0 }).catch(() => {});
    }

    /** @param {string | string[]} tags */
    revalidateTag(tags, durations) {
      return revalidateTags([tags].flat(), durations);
    }

    resetRequestCache() {}
  };
}

/** @type {Map<string, Promise<unknown>>} */
const unfinished = new Map();

/** @param {string} key */
async function writeResult(key, pendingResult) {
  const { value, ...result } = await pendingResult;
  const chunks = [];
  for await (const chunk of value) chunks.push(chunk);
  if (result.expire <= 0) return;
  const entry = { lastModified: result.timestamp, value: { ...result, bytes: Buffer.concat(chunks) } };
  await writeEntry(key, entry, Math.min(result.expire, MAX_SECONDS));
}

/** The handler for `"use cache"`. */
const functionCache = {
  /** @param {string} key */
  async get(key) {
    await unfinished.get(key);
    const entry = await readEntry(key);
    if (!entry) return undefined;
    const { bytes, ...result } = Object(entry.value);
    const { expired, stale } = await readTags(result.tags);
    if (expired >= result.timestamp || now() > result.timestamp + result.expire * 1000) return undefined;
    const revalidate = stale >= result.timestamp ? STALE : result.revalidate;
    return { ...result, revalidate, value: new Blob([bytes]).stream() };
  },

  /** @param {string} key */
  async set(key, pendingResult) {
    // Next.js itself reports a function that fails.
    const write = writeResult(key, pendingResult).catch(() => {});
    unfinished.set(key, write);
    await write;
    if (unfinished.get(key) === write) unfinished.delete(key);
  },

  async refreshTags() {},

  /** Next.js 15 passes several arguments, and 16 a list. @param {(string | string[])[]} tags */
  getExpiration: async (...tags) => (await readTags(tags.flat())).expired,

  /** @param {string[]} tags */
  expireTags: (...tags) => revalidateTags(tags),

  updateTags: revalidateTags,
};

module.exports = { definePageCache, functionCache };
