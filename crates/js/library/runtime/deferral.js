// Which modules each call has to evaluate, because a module needs something that only a call has.

import { modules } from "./bundle.js";
import { processVariables } from "./settings.js";

/**
 * The modules with these names, and all that reach one of them through `import` or `require`.
 * @param {string[]} names
 * @returns {Set<string>}
 */
export function withImporters(names) {
  const found = new Set(names);
  if (found.size === 0) return found;

  const edges = [...modules.values()].flatMap(({ name, imports = [], requires = [] }) =>
    [...imports, ...requires].map(([, target]) => ({ name, target })),
  );
  const importers = Map.groupBy(edges, (edge) => edge.target);
  // A set's iterator also visits what is added meanwhile.
  for (const target of found) {
    for (const { name } of importers.get(target) ?? []) found.add(name);
  }
  return found;
}

/**
 * The global variables and `process.env`, without calling their getters.
 * @returns {unknown[]}
 */
export function listGlobals() {
  const list = [];
  for (const holder of [globalThis, processVariables]) {
    for (const key of Reflect.ownKeys(holder)) list.push(key, Object.getOwnPropertyDescriptor(holder, key)?.value);
  }
  return list;
}

/**
 * Whether later modules may depend on one that has just run, although they do not import it: it has changed a global,
 * or it exports nothing and so exists for its side effects.
 * @param {Record<string, unknown>} namespace
 * @param {unknown[]} globalsBefore
 */
export function hasSideEffects(namespace, globalsBefore) {
  const globals = listGlobals();
  if (globals.length !== globalsBefore.length) return true;
  if (globals.some((value, index) => !Object.is(value, globalsBefore[index]))) return true;

  // A CommonJS module without exports has an empty object as its default.
  const isEmpty = (/** @type {unknown} */ value) => value?.constructor === Object && Object.keys(value).length === 0;
  return Object.keys(namespace).every((key) => key === "default" && isEmpty(namespace.default));
}
