// What functions use now: processor time, memory, and their running calls.

import { bytes, duration, number } from "./format.js";
import { live, liveCell } from "./live.js";
import { card, facts } from "./widgets.js";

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
export const usageCard = (name) =>
  card("In use", facts(Object.fromEntries(FIGURES.map(({ title, format }) => [title, figure(name, format)]))));
