// Prepares a process for Next.js, without a change to the project: all processes share their cache, and route handlers
// see the address that the client asked for.

const { subscribe } = require("node:diagnostics_channel");
const { createRequire, Module } = require("node:module");
const { join } = require("node:path");
const process = require("node:process");

const { definePageCache, functionCache } = require("./cache-handlers.cjs");
const { deployed, pendingRevalidations } = require("./store.cjs");
require("./origin.cjs");

const appRequire = createRequire(join(__dirname, "../../..", deployed.folder, "package.json"));

if (!process.env.NEXT_CACHE_STORE || !process.env.ONRUSH_STATE_URL) {
  throw new Error("the cache of Next.js needs a store: list one in `stores`, and name it in NEXT_CACHE_STORE");
}

const FILE_CACHE = "next/dist/server/lib/incremental-cache/file-system-cache";
let FileCache;

/** It must not be loaded before Next.js has set up its globals. */
function loadFileCache() {
  if (!FileCache) {
    const original = new Module(appRequire.resolve(FILE_CACHE));
    original.load(original.id);
    FileCache = original.exports.default;
  }
  return FileCache;
}

/** @param {string} name A file or a module of the application. */
function find(name) {
  try {
    return appRequire.resolve(name);
  } catch {
    return undefined;
  }
}

// A `cacheHandler` of the project takes precedence.
const PageCache = definePageCache(loadFileCache, deployed.builtAt);
Reflect.set(globalThis, Symbol.for("@next/cache-handlers"), { FetchCache: PageCache, DefaultCache: functionCache });

// Next.js 14 does not know that global.
const fileCache = find(FILE_CACHE);
if (fileCache) {
  const replacement = { loaded: true, exports: { __esModule: true, default: PageCache } };
  appRequire.cache[fileCache] = Object.assign(new Module(fileCache), replacement);
}

/** Next.js responds before a revalidation is stored, and the client's next request may reach another node. */
function delayWhileRevalidating(socket) {
  for (const name of ["_write", "_writev"]) {
    if (Object.hasOwn(socket, name)) return;
    const write = socket[name].bind(socket);
    socket[name] = (...parts) =>
      pendingRevalidations.size ? Promise.all(pendingRevalidations).then(() => write(...parts)) : write(...parts);
  }
}

/** Next.js builds `request.url` from the address on which it listens. */
function correctUrl(request) {
  const { host, "x-forwarded-host": forwarded, "x-forwarded-proto": scheme } = request.headers;
  const origin = `${scheme === "https" ? "https" : "http"}://${forwarded?.split(",")[0].trim() ?? host}`;
  /** @type {string | undefined} */
  let url;
  request[Symbol.for("NextInternalRequestMeta")] = {
    get initURL() {
      return url;
    },
    set initURL(listened) {
      url = listened?.replace(/^https?:\/\/[^/]*/, () => origin);
    },
  };
}

// With this option middleware gets the same URL, and Next.js would take its rewrites for those to another server.
const settings = find("./.next/required-server-files.json");
const config = (settings && appRequire(settings).config) ?? {};
const keepsUrl = config.skipMiddlewareUrlNormalize || config.skipProxyUrlNormalize;

subscribe("http.server.request.start", ({ request, socket }) => {
  delayWhileRevalidating(socket);
  if (!keepsUrl) correctUrl(request);
});
