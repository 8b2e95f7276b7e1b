// Run by ../modules.sh: compare.mjs COUNT FIRST. Keeps the files of graphs that differ, and prints where they are.

import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { generateGraph } from "./graph.mjs";

/** Graphs in one function, because a deploy costs more than a graph. */
const BATCH = 20;

/** Each graph appends to its list in `logs`: at the top level, and in the checks that run in a call. */
const RECORDER = `
globalThis.logs = {};
globalThis.checks = [];
globalThis.record = (seed, label, read) => {
  let value;
  try {
    value = JSON.stringify(read(), (_, part) => (part === undefined ? "undefined" : part));
  } catch (error) {
    value = "throws " + error.name;
  }
  (logs[seed] ??= []).push(label + ": " + value);
};
export default {
  async fetch() {
    for (const check of checks) await check();
    return Response.json(logs);
  },
};`;

const PRINT_RESPONSE = `import app from "./bundle.mjs"; console.log(await (await app.fetch()).text());`;

/**
 * @param {string} folder
 * @param {string | undefined} program
 * @param {string[]} parameters
 * @returns {string}
 */
function run(folder, program, ...parameters) {
  const { status, stdout, stderr, error } = spawnSync(program, parameters, { cwd: folder, encoding: "utf8" });
  if (status !== 0) throw new Error(`${program} failed: ${error ?? stderr}`);
  return stdout;
}

/**
 * @param {string} folder
 * @param {number[]} seeds
 */
function writeProject(folder, seeds) {
  const files = new Map([
    ["package.json", "{}"],
    ["recorder.js", RECORDER],
    ["print.mjs", PRINT_RESPONSE],
  ]);
  let index = 'export { default } from "./recorder.js";\n';
  for (const seed of seeds) {
    const graph = generateGraph(seed);
    for (const [name, text] of graph.files) files.set(`${seed}/${name}`, text);
    index += `import "./${seed}/${graph.entry}";\n`;
  }
  for (const [name, text] of files.set("index.js", index)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
}

/**
 * Returns the first difference of each graph that has one.
 * @param {string} folder
 * @param {number[]} seeds
 * @returns {Promise<string[]>}
 */
async function findDifferences(folder, seeds) {
  const { ESBUILD, ONRUSH, ONRUSH_GATEWAY } = process.env;
  run(folder, ESBUILD, "index.js", "--bundle", "--format=esm", "--target=es2022", "--outfile=bundle.mjs");
  const expected = JSON.parse(run(folder, "node", "print.mjs"));

  run(folder, ONRUSH, "deploy", "graphs", "--js", "index.js");
  const response = await fetch(`${ONRUSH_GATEWAY}/function/graphs`, { headers: { connection: "close" } });
  if (!response.ok) throw new Error(`the call failed: ${await response.text()}`);
  const actual = await response.json();

  const differences = [];
  for (const seed of seeds) {
    const wanted = [...expected[seed], "the end"];
    const got = [...(actual[seed] ?? []), "the end"];
    const index = wanted.findIndex((line, position) => line !== got[position]);
    if (index >= 0) differences.push(`seed ${seed}:\n  esbuild: ${wanted[index]}\n  onrush:  ${got[index]}`);
  }
  return differences;
}

/**
 * Returns the number of graphs that differ.
 * @param {number[]} seeds
 * @returns {Promise<number>}
 */
async function compare(seeds) {
  const folder = mkdtempSync(join(tmpdir(), "onrush-modules-"));
  writeProject(folder, seeds);
  let differences = [];
  try {
    differences = await findDifferences(folder, seeds);
  } catch (error) {
    if (seeds.length > 1) {
      rmSync(folder, { recursive: true });
      let count = 0;
      for (const seed of seeds) count += await compare([seed]);
      if (count === 0) throw error;
      return count;
    }
    differences = [`seed ${seeds[0]}: ${error}`];
  }

  for (const difference of differences) console.log(`${difference}\n  files:   ${folder}`);
  if (differences.length === 0) rmSync(folder, { recursive: true });
  return differences.length;
}

const [count, first] = process.argv.slice(2).map(Number);
if (!(count > 0 && Number.isInteger(first))) throw new Error("expected a number of graphs and the first seed");

const seeds = Array.from({ length: count }, (_, index) => first + index);
let differing = 0;
while (seeds.length > 0) differing += await compare(seeds.splice(0, BATCH));
console.log(`modules: ${count - differing} of ${count} graphs agree with esbuild`);
process.exit(differing === 0 ? 0 : 1);
