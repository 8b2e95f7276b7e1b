// `require`. A CommonJS module is read when it is first required, and evaluated in sloppy mode.

import { COMMONJS_PREFIX, MODULE_FOLDER, readJson } from "./bundle.js";
import * as workers from "./workers-module.js";

/**
 * The deferred namespaces of the ES modules that can be required.
 * @type {Map<number, Record<string, unknown>>}
 */
export const namespaces = new Map();

/**
 * For each module that has `import()`, an `eval` that resolves its specifiers.
 * @type {Map<number, (source: string) => Function>}
 */
export const evaluators = new Map();

/** @type {Map<number, { exports: unknown }>} */
const started = new Map();

const evaluateGlobally = Reflect.get(globalThis, "eval");

/**
 * @param {number} number
 * @returns {unknown}
 */
export function requireModule(number) {
  const namespace = namespaces.get(number);
  if (namespace) return requireEsModule(namespace);
  const known = started.get(number);
  if (known) return known.exports;

  /** @type {{ name: string, code: string, requires: Record<string, number> }} */
  const { name, code, requires } = readJson(`${number}.cjs`);
  const body = code.replace(/^\uFEFF?#!/, "//");
  const source = `${COMMONJS_PREFIX}${body}\n})\n//# sourceURL=${MODULE_FOLDER}${number}.cjs`;
  const factory = (evaluators.get(number) ?? evaluateGlobally)(source);
  const require = (/** @type {string} */ specifier) =>
    Object.hasOwn(requires, specifier) ? requireModule(requires[specifier]) : requireBuiltIn(name, specifier);
  const state = { exports: {}, id: name, filename: name, loaded: false, require };
  started.set(number, state);
  try {
    factory.call(state.exports, state.exports, require, state, name, name.replace(/\/?[^/]*$/, "") || ".");
  } catch (error) {
    started.delete(number);
    throw error;
  }
  state.loaded = true;
  return state.exports;
}

/**
 * @param {string} importer
 * @param {string} specifier
 */
function requireBuiltIn(importer, specifier) {
  if (specifier === "cloudflare:workers") return workers;
  const builtIn = Reflect.get(globalThis, "process").getBuiltinModule(String(specifier));
  if (builtIn) return builtIn;
  // Packages test the code to tell a missing optional dependency from a broken one.
  const error = new Error(`${importer} imports "${specifier}", which is not part of the deploy`);
  throw Object.assign(error, { code: "MODULE_NOT_FOUND" });
}

/** @param {Record<string, unknown>} namespace Any use of it evaluates its module. */
function requireEsModule(namespace) {
  let keys;
  try {
    keys = Object.getOwnPropertyNames(namespace);
  } catch (error) {
    if (!(error instanceof TypeError && /deferred module/i.test(error.message))) throw error;
    // The module is being evaluated, so its exports can be read only later.
    return new Proxy({}, { get: (_, key) => key === "__esModule" || Reflect.get(namespace, key) });
  }

  // Getters, because exports may change. Unlike a namespace, this can be patched.
  const exports = {};
  for (const key of keys) {
    const set = (/** @type {unknown} */ value) => Object.defineProperty(exports, key, { value, writable: true });
    Object.defineProperty(exports, key, { get: () => namespace[key], set, enumerable: true, configurable: true });
  }
  return Object.defineProperty(exports, "__esModule", { value: true });
}
