// The function's settings, as far as its script sees them (`src/settings.rs`).

import { host } from "../host.js";

/**
 * @typedef {object} Settings
 * @property {Record<string, string>} variables
 * @property {string[]} secrets The names of their variables.
 * @property {string[]} stores
 * @property {string[]} calls
 * @property {string[]} workflows
 * @property {string[]} channels
 * @property {string[]} databases
 * @property {boolean} hasAssets
 * @property {boolean} hasPictures
 * @property {boolean} isWorker Whether the variable `WORKER_BINDINGS` is set, as for each project with a Wrangler file.
 * @property {Record<string, NamedBinding | null>} bindings From the variable `WORKER_BINDINGS`; null hides a variable.
 */

/**
 * A binding under a name of the code's choice. It has one of these properties; `function` comes with `queue`.
 * @typedef {object} NamedBinding
 * @property {string} [keys]
 * @property {string} [objects]
 * @property {string} [service]
 * @property {string} [function]
 * @property {string} [queue]
 * @property {boolean} [assets]
 * @property {unknown} [json]
 */

/** As in `onrush-wasm`. */
export const STATE_URL = "http://state.onrush.internal/v1";
export const STATE_URL_VARIABLE = "ONRUSH_STATE_URL";

/**
 * Filled before the program is evaluated.
 * @type {Settings}
 */
export const settings = {
  variables: {},
  secrets: [],
  stores: [],
  calls: [],
  workflows: [],
  channels: [],
  databases: [],
  hasAssets: false,
  hasPictures: false,
  isWorker: false,
  bindings: {},
};

/**
 * `process.env`
 * @type {Record<string, string | undefined>}
 */
export const processVariables = {};

/** @param {Settings} given */
export function applySettings(given) {
  Object.assign(settings, given);
  const { WORKER_BINDINGS = "{}", ...variables } = given.variables;
  settings.isWorker = "WORKER_BINDINGS" in given.variables;
  settings.bindings = JSON.parse(WORKER_BINDINGS);
  settings.variables = Object.fromEntries(
    Object.entries(variables).filter(([name]) => !Object.hasOwn(settings.bindings, name)),
  );
  // As in bundles of Wrangler, unless the manifest sets it.
  processVariables.NODE_ENV = "production";
  defineVariables(processVariables);
}

/**
 * Adds the variables and secrets to an object. A secret is read from the host only when it is used.
 * @template {object} T
 * @param {T} target
 * @returns {T}
 */
export function defineVariables(target) {
  const { variables, secrets, stores, calls, workflows, channels, databases, hasAssets, hasPictures } = settings;
  const hasLists = [stores, calls, workflows, channels, databases].some((names) => names.length > 0);
  const hasStateUrl = hasAssets || hasPictures || hasLists;
  if (hasStateUrl) defineValue(target, STATE_URL_VARIABLE, STATE_URL);
  for (const name of secrets) {
    Object.defineProperty(target, name, {
      get: () => host.variable(name),
      set: (value) => defineValue(target, name, value),
      enumerable: true,
      configurable: true,
    });
  }
  for (const [name, value] of Object.entries(variables)) defineValue(target, name, value);
  return target;
}

/**
 * @param {object} target
 * @param {string} name
 * @param {unknown} value
 */
function defineValue(target, name, value) {
  Object.defineProperty(target, name, { value, writable: true, enumerable: true, configurable: true });
}
