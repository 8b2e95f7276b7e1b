// All functions, those in trouble first, and all schedules.

import { getChosen } from "../api.js";
import { dayColumns, readDay } from "../chart.js";
import { fill, h } from "../dom.js";
import { fullName, time } from "../format.js";
import { failingNames, liveBlock, numbersOfFunction } from "../live.js";
import { usageColumns } from "../usage.js";
import {
  badge,
  below,
  buttonLink,
  card,
  field,
  functionLink,
  heading,
  hint,
  loaded,
  numberColumns,
  panel,
  table,
  textInput,
} from "../widgets.js";
import { triggerList } from "./triggers.js";

const PAGE_SIZE = 15;

/** @param {PageContext} context */
export function functionsPage({ signal }) {
  const filter = textInput({ type: "search" });
  const list = h("div");
  /** @type {DeployedFunction[]} */
  let functions = [];
  /** @type {Day | null} */
  let day = null;
  let start = 0;

  const drawPage = (/** @type {string[]} */ failing) => {
    const matches = functions.filter((named) => fullName(named).includes(filter.value.trim().toLowerCase()));
    const rank = (/** @type {Named} */ named) => Number(!failing.includes(fullName(named)));
    matches.sort((a, b) => rank(a) - rank(b));
    if (start >= matches.length) start = 0;
    const end = Math.min(start + PAGE_SIZE, matches.length);
    /** @type {(label: string, to: number) => Child} */
    const turn = (label, to) => h("button", { type: "button", onclick: () => showFrom(to) }, label);
    return [
      functionTable(matches.slice(start, end), failing, day),
      matches.length > PAGE_SIZE &&
        h(
          "p",
          { class: "row" },
          `${start + 1} to ${end} of ${matches.length}`,
          start > 0 && turn("Previous", start - PAGE_SIZE),
          end < matches.length && turn("Next", end),
        ),
    ];
  };
  const showFrom = (/** @type {number} */ first) => {
    start = first;
    fill(list, liveBlock(failingNames, drawPage));
  };
  filter.addEventListener("input", () => showFrom(0));

  const read = () => Promise.all([getChosen("functions", signal), readDay(signal).catch(() => null)]);
  const draw = (/** @type {[DeployedFunction[], Day | null]} */ data) => {
    [functions, day] = data;
    if (!functions.length)
      return hint(
        "No functions yet. Drop a file under Deploy, or run " +
          "`onrush new hello --template typescript && cd hello && onrush up`.",
      );
    showFrom(start);
    return list;
  };
  return [
    heading("Functions", buttonLink("#/deploy", "Deploy a function")),
    panel(h("div", { class: "row" }, field("Filter by name", filter)), loaded(signal, read, draw, 30_000)),
    card("Schedules and triggers", triggerList(signal)),
  ];
}

/** @param {DeployedFunction[]} rows @param {string[]} failing @param {Day | null} day */
const functionTable = (rows, failing, day) =>
  table(
    rows,
    [
      {
        title: "Function",
        cell: (row) => [functionLink(fullName(row)), " ", failing.includes(fullName(row)) && badge("failing")],
      },
      {
        title: "Version",
        class: "minor",
        cell: (row) => [row.version, below(`${row.runtime}, ${time(row.created_ms)}`)],
      },
      ...dayColumns(day, fullName),
      ...numberColumns((/** @type {Named} */ row) => numbersOfFunction(fullName(row))),
      ...usageColumns(fullName),
    ],
    "No function has such a name.",
    "numbers",
  );
