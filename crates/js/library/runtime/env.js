// The second argument of handlers: variables, secrets, and the bindings that the manifest lists.

import { createAssets } from "./env/assets.js";
import { createChannel } from "./env/channel.js";
import { createDatabase } from "./env/database.js";
import { createImages } from "./env/images.js";
import { createKvNamespace } from "./env/kv-namespace.js";
import { createNamedBindings, withoutNamed } from "./env/named-bindings.js";
import { createQueue } from "./env/queue.js";
import { createR2Bucket } from "./env/r2-bucket.js";
import { createService } from "./env/service.js";
import { createWorkflow } from "./env/workflow.js";
import { defineVariables, settings } from "./settings.js";
import { withCallers } from "./stack-trace.js";

/** @typedef {{ name: string, owner: string, methods: object }} Binding `owner` names the manifest's entry. */

/**
 * Runs before the snapshot, so it does no I/O. Throws if two entries of the manifest need the same name.
 * @returns {Record<string, unknown>}
 */
export function createEnv() {
  /** @type {Record<string, unknown>} */
  const env = defineVariables({});
  for (const [name, bindings = []] of Object.entries(Object.groupBy(listBindings(), (binding) => binding.name))) {
    if (Object.hasOwn(env, name)) {
      throw nameClash(name, bindings[0].owner, settings.secrets.includes(name) ? "a secret" : "a variable");
    }
    env[name] = withCallers(mergeBindings(bindings));
  }
  return Object.assign(env, createNamedBindings());
}

/** @returns {Binding[]} */
function listBindings() {
  const stores = withoutNamed(settings.stores, ["keys", "objects"]).flatMap((store) => [
    { name: toConstant(store), owner: `the keys of the store ${store}`, methods: createKvNamespace(store) },
    { name: `${toConstant(store)}_BUCKET`, owner: `the objects of the store ${store}`, methods: createR2Bucket(store) },
  ]);
  const functions = withoutNamed(settings.calls, ["service", "function"]).map((name) => ({
    name: toConstant(name),
    owner: `the function ${name}`,
    methods: { ...createService(name), ...createQueue(name) },
  }));
  const workflows = [...new Set(settings.workflows)].map((name) => ({
    name: toConstant(name),
    owner: `the workflow ${name}`,
    methods: createWorkflow(name),
  }));
  const channels = [...new Set(settings.channels)].map((name) => ({
    name: toConstant(name),
    owner: `the channel ${name}`,
    methods: createChannel(name),
  }));
  const databases = [...new Set(settings.databases)].map((name) => ({
    name: toConstant(name),
    owner: `the database ${name}`,
    methods: createDatabase(name),
  }));
  const assets = settings.hasAssets ? [{ name: "ASSETS", owner: "the assets", methods: createAssets() }] : [];
  const images = settings.hasPictures ? [{ name: "IMAGES", owner: "the pictures", methods: createImages() }] : [];
  return [...stores, ...functions, ...workflows, ...channels, ...databases, ...assets, ...images];
}

/**
 * A function often has the name of its store or workflow. They share one object, since their methods differ.
 * @param {Binding[]} bindings
 * @returns {object}
 */
function mergeBindings(bindings) {
  for (const [index, { name, owner, methods }] of bindings.entries()) {
    const overlaps = (/** @type {Binding} */ other) => Object.keys(methods).some((key) => key in other.methods);
    const earlier = bindings.slice(0, index).find(overlaps);
    if (earlier) throw nameClash(name, earlier.owner, owner);
  }
  return Object.assign({}, ...bindings.map((binding) => binding.methods));
}

/**
 * @param {string} name
 * @param {string} first
 * @param {string} second
 */
function nameClash(name, first, second) {
  return new Error(`env.${name} would be both ${first} and ${second}: rename one of them in the manifest`);
}

/** @param {string} name */
function toConstant(name) {
  return name.toUpperCase().replaceAll("-", "_");
}
