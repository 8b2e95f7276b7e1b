// A random graph of modules in both formats, with cycles, in folders with their own package.json and tsconfig.json.
//
// Each module reports when it runs, and what it sees of the others. It leaves out the differences that
// docs/guides/javascript.md lists, and reads imports from a cycle only in a call: earlier, the standard throws where
// esbuild has `undefined`.

import { addJsxLibraries, classes, ENUMS, jsx, STRICTNESS } from "./features.mjs";
import { Random } from "./random.mjs";
import { addTsconfig } from "./tsconfig.mjs";

/**
 * @typedef {object} Module
 * @property {string} id
 * @property {string} path
 * @property {boolean} isEsm
 * @property {boolean} isTypeScript
 * @property {boolean} isInstalled
 * @property {import("./tsconfig.mjs").Options} options
 * @property {Module[]} targets
 */

/** How CommonJS exports `value`, `name` and `get`. */
const COMMONJS_EXPORTS = [
  "exports.value = VALUE; exports.NAME = VALUE; exports.get = () => VALUE;",
  "module.exports = { value: VALUE, NAME: VALUE, get: () => VALUE, default: 'not marked' };",
  "module.exports = Object.assign(() => {}, { value: VALUE, NAME: VALUE, get: () => VALUE });",
  `Object.defineProperty(exports, "__esModule", { value: true });
exports.default = "default of " + VALUE; exports.value = VALUE; exports.NAME = VALUE; exports.get = () => VALUE;`,
];

/** Statements that use no value of their module, so tsconfig.json decides whether it runs. */
const UNUSED_IMPORTS = [
  "import { value as LOCAL } from FROM;",
  "import * as LOCAL from FROM;",
  "import {} from FROM;",
  "import { type Shape as LOCAL } from FROM;",
  "import type { Shape as LOCAL } from FROM;",
  "export {} from FROM;",
  "export { type Shape as LOCAL } from FROM;",
  "export type { Shape as LOCAL } from FROM;",
];

/**
 * @param {number} seed
 * @returns {{ entry: string, files: Map<string, string> }}
 */
export function generateGraph(seed) {
  const random = new Random(seed);
  /** @type {Map<string, string>} */
  const files = new Map();
  addJsxLibraries(files);
  const folders = ["one", "two", "node_modules/installed"].map((name) => addFolder(random, files, name));
  const modules = Array.from({ length: 3 + random.below(8) }, (_, index) => chooseModule(random, folders, index));

  const backwardPercent = random.pick([0, 10, 25]);
  for (const [index, module] of modules.entries()) {
    if (index > 0) modules[random.below(index)].targets.push(module);
    for (const [position, other] of modules.entries()) {
      if (random.chance(position > index ? 15 : backwardPercent)) module.targets.push(other);
    }
  }
  for (const module of modules) files.set(module.path, writeModule(random, module, seed));
  return { entry: modules[0].path, files };
}

/**
 * @param {Random} random
 * @param {Map<string, string>} files
 * @param {string} name
 */
function addFolder(random, files, name) {
  const type = random.pick([undefined, "module", "commonjs"]);
  files.set(`${name}/package.json`, JSON.stringify({ type }));
  const isInstalled = name.startsWith("node_modules");
  // The settings of an installed package must have no effect.
  if (isInstalled) files.set(`${name}/tsconfig.json`, '{ "compilerOptions": { "target": "es5" } }');
  return { name, type, isInstalled, options: isInstalled ? {} : addTsconfig(random, files, name) };
}

/**
 * @param {Random} random
 * @param {ReturnType<typeof addFolder>[]} folders
 * @param {number} index
 * @returns {Module}
 */
function chooseModule(random, folders, index) {
  const { name, type, isInstalled, options } = random.pick(folders);
  const isEsm = random.chance(70);
  const commonJs = type === "module" ? ["cjs", "cts"] : ["cjs", "cts", "js", "ts"];
  const extension = random.pick(isEsm ? ["js", "mjs", "jsx", "ts", "ts", "mts", "tsx"] : commonJs);
  const path = `${name}/m${index}.${extension}`;
  return { id: `m${index}`, path, isEsm, isTypeScript: extension.includes("ts"), isInstalled, options, targets: [] };
}

/**
 * @param {Module} from
 * @param {Module} goal
 * @param {Set<Module>} seen
 * @returns {boolean}
 */
function reaches(from, goal, seen = new Set()) {
  if (seen.has(from)) return false;
  seen.add(from);
  return from === goal || from.targets.some((target) => reaches(target, goal, seen));
}

/**
 * @param {Random} random
 * @param {Module} module
 * @param {Module} target
 */
function chooseSpecifier(random, module, target) {
  const specifiers = [`${module.isInstalled ? "../.." : ".."}/${target.path}`];
  if (target.isInstalled) specifiers.push(target.path.replace("node_modules/", ""));
  if (!module.isInstalled) specifiers.push(`@/${target.path}`);
  const specifier = random.pick(specifiers);
  return JSON.stringify(random.chance(30) ? specifier.replace(/\.[jt]sx?$/, "") : specifier);
}

/**
 * Returns a statement that links to the target, and an expression that reads from it.
 * @param {Random} random
 * @param {Module} module
 * @param {Module} target
 * @returns {string[]}
 */
function chooseLink(random, module, target) {
  const members = "[LOCAL.value, LOCAL.get(), LOCAL.default, LOCAL.count]";
  const required = ["const LOCAL = require(FROM);", `[${members}, LOCAL.__esModule]`];
  if (random.chance(10)) return ["checks.push(async () => { const LOCAL = await import(FROM); SEE });", members];
  if (!module.isEsm) {
    return module.isTypeScript && random.chance(50) ? ["import LOCAL = require(FROM);", members] : required;
  }
  if (module.isTypeScript && random.chance(30)) return [random.pick(UNUSED_IMPORTS)];
  return random.pick([
    ["import FROM;"],
    ["import LOCAL from FROM;", "[typeof LOCAL, LOCAL, LOCAL?.value]"],
    ["import { value as LOCAL } from FROM;", "LOCAL"],
    ["import { get as LOCAL } from FROM;", "LOCAL()"],
    ["import * as LOCAL from FROM;", members],
    ["import * as LOCAL from FROM;", `[${target.targets.map(({ id }) => `LOCAL.only_${id}`)}]`],
    ["export * from FROM;"],
    ["export * as LOCAL from FROM;"],
    ["export { default as LOCAL } from FROM;"],
    required,
  ]);
}

/**
 * @param {Random} random
 * @param {Module} module
 * @param {number} seed
 */
function writeModule(random, module, seed) {
  const { id, options } = module;
  const [head, elements] = module.path.endsWith("x") ? jsx(random, options) : [];
  const see = `const see = (label, read) => record(${seed}, "${module.path} " + label, read);`;
  const links = [];
  const body = [];
  for (const [index, target] of module.targets.entries()) {
    const [statement, expression] = chooseLink(random, module, target);
    const specifier = chooseSpecifier(random, module, target);
    const fill = (/** @type {string} */ text) => text.replaceAll("LOCAL", `${id}_${index}`).replace("FROM", specifier);
    const look = `see("sees ${target.id} as ${id}_${index}", () => ${expression});`;
    links.push(fill(statement.replace("SEE", look)));
    if (!expression || statement.includes("SEE")) continue;
    if (!reaches(target, module)) body.push(fill(look));
    body.push(`checks.push(() => { ${fill(look)} });`);
  }

  if (module.isTypeScript) body.push(classes(random, options), random.chance(20) ? ENUMS : "");
  // esbuild's bundle is strict throughout, so it is a reference only where the code must be strict.
  if (module.isEsm || (module.isTypeScript && (options.alwaysStrict ?? options.strict))) body.push(STRICTNESS);
  // This moves the evaluation of all later modules from the snapshot into the call.
  if (random.below(400) === 0) body.push("globalThis.started = Date.now();");

  const esm = `export const value = VALUE, NAME = VALUE; export function get() { return VALUE; }
export default "default of " + VALUE; export let count = 0; checks.unshift(() => count++);`;
  const exports = (module.isEsm ? esm : random.pick(COMMONJS_EXPORTS)).replaceAll("VALUE", `"${id}"`);
  // In a cycle, esbuild gives importers only the names that CommonJS has assigned so far.
  const lines = [head, see, exports.replaceAll("NAME", `only_${id}`), 'see("starts", () => 1);', ...links];
  return [...lines, ...body, elements, 'see("ends", () => 1);'].join("\n");
}
