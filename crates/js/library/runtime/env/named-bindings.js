// The bindings of `WORKER_BINDINGS`, which have the names of a project's Wrangler file instead of derived ones.

import { settings } from "../settings.js";
import { withCallers } from "../stack-trace.js";
import { createAssets } from "./assets.js";
import { createKvNamespace } from "./kv-namespace.js";
import { createQueue } from "./queue.js";
import { createR2Bucket } from "./r2-bucket.js";
import { createService } from "./service.js";

/** @returns {Record<string, unknown>} */
export function createNamedBindings() {
  const entries = Object.entries(settings.bindings);
  return Object.fromEntries(entries.flatMap(([name, binding]) => (binding ? [[name, create(name, binding)]] : [])));
}

/**
 * @param {string} name
 * @param {import("../settings.js").NamedBinding} binding
 */
function create(name, binding) {
  return "json" in binding ? binding.json : withCallers(createMethods(name, binding));
}

/**
 * @param {string} name
 * @param {import("../settings.js").NamedBinding} binding
 */
function createMethods(name, binding) {
  if (binding.keys) return createKvNamespace(binding.keys);
  if (binding.objects) return createR2Bucket(binding.objects);
  if (binding.service) return createService(binding.service);
  if (binding.function) return createQueue(binding.function, binding.queue);
  if (binding.assets) return createAssets();
  throw new Error(`WORKER_BINDINGS: ${name} has none of keys, objects, service, function, assets and json`);
}

/**
 * The stores or functions of a list that have no named binding, and so get a derived one.
 * @param {string[]} names
 * @param {("keys" | "objects" | "service" | "function")[]} kinds
 */
export function withoutNamed(names, kinds) {
  const named = Object.values(settings.bindings).flatMap((binding) => kinds.map((kind) => binding?.[kind]));
  return [...new Set(names)].filter((name) => !named.includes(name));
}
