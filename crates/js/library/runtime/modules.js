// Links the program's modules: ES modules through QuickJS, CommonJS through `require`, and each kind to the other.

import { host } from "../host.js";
import asyncHooks from "../node/async_hooks.js";
import buffer from "../node/buffer.js";
import crypto from "../node/crypto.js";
import events from "../node/events.js";
import "../node/http.js";
import path from "../node/path.js";
import process from "../node/process.js";
import util from "../node/util.js";
import argon2 from "../packages/argon2.js";
import bcrypt from "../packages/bcrypt.js";
import { COMMONJS_PREFIX, modules } from "./bundle.js";
import "./node-server-module.js";
import { linkRequiredModules, requireEsModule } from "./require-esm.js";
import * as workers from "./workers-module.js";

/** @typedef {import("./bundle.js").BundledModule} BundledModule */

/** @type {Map<string, unknown>} */
const NODE_MODULES = new Map(Object.entries({ async_hooks: asyncHooks, buffer, crypto, events, path, process, util }));

/** Packages that the bundler leaves out, because the engine has them with native code. */
const NATIVE_PACKAGES = new Map([
  ["@node-rs/argon2", { name: "onrush:packages/argon2.js", exports: argon2 }],
  ["bcrypt", { name: "onrush:packages/bcrypt.js", exports: bcrypt }],
  ["bcryptjs", { name: "onrush:packages/bcrypt.js", exports: bcrypt }],
]);

const THIS_MODULE = "onrush:runtime/modules.js";
const WORKERS_MODULE = "cloudflare:workers";

/** Only `import` declarations get these. Packages probe for `http` with `require` and `import()` to find a client. */
const SERVER_MODULES = new Map([
  ["cloudflare:node", "onrush:runtime/node-server-module.js"],
  ["http", "onrush:node/http.js"],
  ["node:http", "onrush:node/http.js"],
]);
let isCompiling = false;

/**
 * The ES modules that QuickJS has compiled.
 * @type {Set<string>}
 */
const compiled = new Set();

/**
 * The CommonJS modules. `state` exists once the evaluation has started.
 * @type {Map<string, { factory: (...parameters: unknown[]) => void, state?: { exports: unknown } }>}
 */
const commonJs = new Map();

/** Compiles every module, so that a syntax error refuses the deploy and no call has to parse. */
export function compileModules() {
  isCompiling = true;
  for (const module of modules.values()) {
    if (module.format === "cjs") {
      const source = `${COMMONJS_PREFIX}${compilableCode(module)}\n})`;
      commonJs.set(module.name, { factory: host.compileFunction(module.name, source) });
    } else if (!compiled.has(module.name)) {
      host.compileModule(module.name);
    }
  }
  linkRequiredModules();
  isCompiling = false;
}

/**
 * @param {string} importer
 * @param {string} specifier
 * @returns {string}
 */
export function resolveImport(importer, specifier) {
  if (specifier === THIS_MODULE) return specifier;
  if (specifier === WORKERS_MODULE) return "onrush:runtime/workers-module.js";
  const { imports = [], dynamicImports = [] } = modules.get(importer) ?? {};
  const name =
    findTarget(imports, specifier) ?? findTarget(dynamicImports, specifier) ?? NATIVE_PACKAGES.get(specifier)?.name;
  const server = isCompiling ? SERVER_MODULES.get(specifier) : undefined;
  return name ?? server ?? `onrush:node/${nodeModuleName(importer, specifier, "ERR_MODULE_NOT_FOUND")}.js`;
}

/**
 * The source of an ES module. For a CommonJS module, it is one that exports what `require` returns.
 * @param {string} name
 * @returns {string}
 */
export function takeModuleSource(name) {
  const module = modules.get(name);
  if (!module) throw new ReferenceError(`the bundle has no module ${name}`);
  compiled.add(name);
  if (module.format === "esm") return compilableCode(module);

  const names = (module.exports ?? []).filter((key) => key !== "default").map((key) => JSON.stringify(key));
  return [
    `import { requireModule } from "${THIS_MODULE}";`,
    `const all = requireModule(${JSON.stringify(name)});`,
    'export default all?.__esModule && "default" in all ? all.default : all;',
    ...names.map((key, index) => `const value${index} = all?.[${key}]; export { value${index} as ${key} };`),
  ].join("");
}

/**
 * @param {string} name
 * @returns {unknown}
 */
export function requireModule(name) {
  const entry = commonJs.get(name);
  if (!entry) return requireEsModule(name);
  if (entry.state) return entry.state.exports;

  const require = (/** @type {string} */ specifier) => requireFrom(name, specifier);
  const state = { exports: {}, id: name, filename: name, loaded: false, require };
  entry.state = state;
  try {
    entry.factory.call(state.exports, state.exports, require, state, name, name.replace(/\/?[^/]*$/, "") || ".");
  } catch (error) {
    entry.state = undefined;
    throw error;
  }
  state.loaded = true;
  return state.exports;
}

/**
 * @param {string} importer
 * @param {string} specifier
 * @returns {unknown}
 */
function requireFrom(importer, specifier) {
  if (specifier === WORKERS_MODULE) return workers;
  const name = findTarget(modules.get(importer)?.requires ?? [], specifier);
  if (name) return requireModule(name);
  const native = NATIVE_PACKAGES.get(specifier);
  return native?.exports ?? NODE_MODULES.get(nodeModuleName(importer, specifier, "MODULE_NOT_FOUND"));
}

/**
 * @param {[string, string][]} targets
 * @param {string} specifier
 * @returns {string | undefined}
 */
function findTarget(targets, specifier) {
  return targets.find(([other]) => other === specifier)?.[1];
}

/**
 * Throws if the specifier does not name one of the modules of Node that exist here.
 * @param {string} importer
 * @param {string} specifier
 * @param {string} code Packages test it to tell a missing optional dependency from a broken one.
 * @returns {string}
 */
function nodeModuleName(importer, specifier, code) {
  const name = String(specifier).replace(/^node:/, "");
  if (NODE_MODULES.has(name)) return name;
  const available = [...NODE_MODULES.keys()].join(", ");
  const message =
    `${importer} imports "${specifier}", which is not part of the deploy. Of Node's modules, only ${available} ` +
    'exist on this engine; for others, set engine = "v8"';
  throw Object.assign(new Error(message), { code });
}

/**
 * @param {BundledModule} module
 * @returns {string}
 */
function compilableCode(module) {
  // The engine passes source as a C string. In strings, templates and regular expressions, the escape means the same.
  return module.code.replaceAll("\0", "\\x00").replace(/^\uFEFF?#!/, "//");
}
