// `require` of an ES module.
//
// QuickJS damages a module that is imported or linked while it is being evaluated, which a cycle through `require`
// would do. So each required module has an importer that is linked in advance, and `require` evaluates only that.

import { host } from "../host.js";
import { modules } from "./bundle.js";

/** @type {Map<string, Record<string, unknown>>} */
const namespaces = new Map();

/**
 * The modules whose `require` has not returned yet.
 * @type {Set<string>}
 */
const loading = new Set();

/** Links the ES modules that can be required, without evaluating them. */
export function linkRequiredModules() {
  const targets = [...modules.values()].flatMap(({ requires = [] }) => requires.map(([, target]) => target));
  for (const name of new Set(targets)) {
    if (modules.get(name)?.format === "esm") link(name);
  }
}

/** @param {string} name */
function link(name) {
  const linker = `${name}?linker`;
  const interrupter = `${name}?interrupter`;
  addModule(importerOf(name), [name], 'import "0";');
  // The interrupter runs first. It stops the evaluation, and passes out the namespace, which exists after linking.
  addModule(interrupter, [linker], 'import get from "0"; throw { namespace: get() };');
  const code = 'import "0"; import "1"; import * as all from "2"; export default function () { return all; }';
  addModule(linker, [interrupter, importerOf(name), name], code);
  try {
    host.importNow(linker);
  } catch (thrown) {
    // An error of linking has no namespace. `require` throws it again, where the program may expect it.
    namespaces.set(name, Object(thrown).namespace);
  }
}

/**
 * @param {string} name
 * @returns {unknown}
 */
export function requireEsModule(name) {
  if (!loading.has(name)) evaluate(name);

  // Getters, because exports may change, and have no value yet in a cycle. Unlike a namespace, this can be patched.
  const namespace = namespaces.get(name) ?? {};
  const exports = {};
  for (const key of Object.getOwnPropertyNames(namespace)) {
    const set = (/** @type {unknown} */ value) => Object.defineProperty(exports, key, { value, writable: true });
    Object.defineProperty(exports, key, { get: () => namespace[key], set, enumerable: true, configurable: true });
  }
  return Object.defineProperty(exports, "__esModule", { value: true });
}

/** @param {string} name */
function evaluate(name) {
  loading.add(name);
  try {
    const isDone = host.importNow(importerOf(name));
    if (!isDone) throw new Error(`cannot require ${name}, which awaits at its top level; import it`);
  } finally {
    loading.delete(name);
  }
}

/** @param {string} name */
function importerOf(name) {
  return `${name}?required`;
}

/**
 * @param {string} name
 * @param {string[]} targets The code imports each of them by its index.
 * @param {string} code
 */
function addModule(name, targets, code) {
  modules.set(name, { name, format: "esm", code, imports: targets.map((target, index) => [String(index), target]) });
}
