// What functions use now: processor time, memory, and their running calls.

import { bytes, duration, number } from "./format.js";
import { live, liveBlock, liveCell } from "./live.js";
import { card, facts, hint } from "./widgets.js";

/** @type {{title: string, format: (usage: FunctionUsage) => string}[]} */
const FIGURES = [
  { title: "Cores", format: ({ cores }) => number(cores) },
  { title: "Memory", format: ({ memory_bytes }) => (memory_bytes ? bytes(memory_bytes) : "–") },
  {
    title: "Running",
    format: ({ running_calls, oldest_call_ms }) =>
      running_calls && oldest_call_ms
        ? `${running_calls}, oldest ${duration(oldest_call_ms).replaceAll(" ", "\u00a0")}`
        : `${running_calls}`,
  },
];

/** @param {string} name @param {(usage: FunctionUsage) => string} format */
const figure = (name, format) =>
  liveCell(() => {
    const usage = live.stats?.functions.find((numbers) => numbers.name === name)?.usage;
    return usage ? format(usage) : "–";
  });

/** @template Row @param {(row: Row) => string} nameOf */
export const usageColumns = (nameOf) =>
  FIGURES.map(({ title, format }) => ({
    title,
    class: "number minor wrapping",
    cell: (/** @type {Row} */ row) => figure(nameOf(row), format),
  }));

/** @param {string} name */
export const usageCard = (name, heading = "In use") =>
  card(heading, facts(Object.fromEntries(FIGURES.map(({ title, format }) => [title, figure(name, format)]))));

/** Below these, a script's own code is not what its calls cost, or the cost does not matter. */
const COMPUTING_MS = 0.5;
const COMPUTING_CORES = 0.05;

/** Points to the other engine while a script on snapshots computes. @param {string} name @param {Version} version */
export function engineAdvice(name, { runtime, engine }) {
  const isComputing = () => {
    const numbers = live.stats?.functions.find((it) => it.name === name);
    const cores = numbers?.usage?.cores ?? 0;
    return cores >= COMPUTING_CORES && cores * 1000 >= COMPUTING_MS * (numbers?.calls_per_s ?? 0);
  };
  const text =
    'This script spends its time computing. `engine = "v8"` compiles its code, which is several times faster.';
  return runtime === "js" && engine !== "v8" && liveBlock(isComputing, (is) => is && card("Engine", hint(text)));
}
