// The artifact of a function: a bundle that `onrush-js-bundle` has written, or a single ES module.

/**
 * @typedef {object} BundledModule
 * @property {string} name Its path, as stack traces show it.
 * @property {"esm" | "cjs"} format
 * @property {string} code JavaScript. Emptied before the snapshot.
 * @property {[specifier: string, module: string][]} [imports] The static imports of an ES module, in order.
 * @property {[specifier: string, module: string][]} [dynamicImports] The targets of `import()`.
 * @property {[specifier: string, module: string][]} [requires] The targets of `require()`.
 * @property {string[]} [exports] The names that ES modules can import from a CommonJS module.
 * @property {string[]} [sources] The files that the code was generated from.
 * @property {string[]} [lines] For each line of generated code, where its parts come from: `COLUMN:SOURCE:LINE`, joined
 *   by commas. Columns and lines count from 1, and `SOURCE` is an index into `sources`.
 */

/**
 * @typedef {object} Program
 * @property {string} entry The name of its first module.
 * @property {boolean} [standardOrder] Whether cycles run in the order of the standard. Early bundles lack this.
 * @property {{ engine: string, reason: string }} [onlyOn] Set if the other engine cannot run it.
 * @property {boolean} [isServiceWorker] Whether it adds listeners instead of exporting handlers.
 */

const BUNDLE_START = '{"onrush-bundle":';
const FORMAT_VERSION = 1;
const PLAIN_MODULE_NAME = "index.js";

/** Precedes the first line of a CommonJS module. */
export const COMMONJS_PREFIX = "(function (exports, require, module, __filename, __dirname) {";

/**
 * The program's modules by name.
 * @type {Map<string, BundledModule>}
 */
export const modules = new Map();

/**
 * Adds the artifact's modules to `modules`.
 * @param {string} artifact
 * @returns {Program}
 */
export function openArtifact(artifact) {
  if (!artifact.startsWith(BUNDLE_START)) {
    modules.set(PLAIN_MODULE_NAME, { name: PLAIN_MODULE_NAME, format: "esm", code: artifact });
    return { entry: PLAIN_MODULE_NAME };
  }

  /** @type {Program & { "onrush-bundle": number, modules: BundledModule[] }} */
  const bundle = JSON.parse(artifact);
  if (bundle["onrush-bundle"] !== FORMAT_VERSION) {
    throw new Error("the bundle was written by a newer onrush: upgrade the cluster, or deploy with its version");
  }
  if (bundle.onlyOn?.engine === "v8") {
    throw new Error(`${bundle.onlyOn.reason}, which the snapshot engine lacks: set engine = "v8"`);
  }
  for (const module of bundle.modules) modules.set(module.name, module);
  return bundle;
}
