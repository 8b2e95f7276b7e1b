// The modules of the script, for stack traces. `src/v8/files.rs` describes their files.

import { Deno } from "./deno.js";

/** As in `runtime/bundle.js`. */
export const COMMONJS_PREFIX = "(function (exports, require, module, __filename, __dirname) {";

export const MODULE_FOLDER = Deno.mainModule.replace(/[^/]*$/, "");

const MODULE_FILE = /^(\d+)\.[cm]js(?:\?\/)?$/;

/** @type {Map<string, import("../runtime/bundle.js").BundledModule>} */
const descriptions = new Map();

/** @param {string} name */
export function readJson(name) {
  return JSON.parse(Deno.readTextFileSync(new URL(name, MODULE_FOLDER)));
}

/** @param {string} url */
function findNumber(url) {
  return url.startsWith(MODULE_FOLDER) ? MODULE_FILE.exec(url.slice(MODULE_FOLDER.length))?.[1] : undefined;
}

/** By the URLs of their files. */
export const modules = {
  has: (/** @type {string} */ url) => findNumber(url) !== undefined,

  /** @param {string} url */
  get(url) {
    const number = findNumber(url);
    if (number === undefined) return undefined;
    if (!descriptions.has(number)) descriptions.set(number, readJson(`${number}.map`));
    return descriptions.get(number);
  },
};

/**
 * Replaces the URLs of modules in a message of Deno with their names.
 * @param {string} text
 */
export function nameModules(text) {
  return text.replace(/file:\/\/\S*?\/\d+\.[cm]js(?:\?\/)?/g, (url) => modules.get(url)?.name ?? url);
}
