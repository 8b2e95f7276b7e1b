// The log of a function as it is written, and the way to a single call.

import { form, navigate } from "../actions.js";
import { path, pathOf } from "../api.js";
import { fill, h } from "../dom.js";
import { shortName, time } from "../format.js";
import { live, liveBlock } from "../live.js";
import { follow } from "../stream.js";
import { card, failure, field, functionField, heading, hint, link, option, table, textInput } from "../widgets.js";
import { logLine } from "./log-lines.js";

const KEPT_LINES = 2000;
const SHOWN_LINES = 100;
const FLUSH_MS = 300;

/** @param {PageContext} context */
export function logsPage({ argument, signal }) {
  const chosen = functionField(signal, argument);
  const id = textInput({ required: true });
  return [
    heading("Calls and logs"),
    h(
      "div",
      { class: "columns" },
      h(
        "div",
        { class: "card" },
        form("Show log", () => navigate(path`#/logs/${chosen.input.value.trim()}`), chosen.element),
      ),
      h(
        "div",
        { class: "card" },
        form("Find call", () => navigate(path`#/calls/${id.value.trim()}`), field("Id of an asynchronous call", id)),
      ),
    ),
    argument
      ? card(`Log of ${shortName(argument)}, newest first`, logView(argument, signal))
      : card("Functions with recent calls", liveBlock(recentFunctions, recentTable)),
  ];
}

function recentFunctions() {
  const rows = live.stats?.functions.map(({ name, last_error_ms }) => ({ name, failedMs: last_error_ms ?? 0 }));
  rows?.sort((a, b) => Number(b.failedMs > 0) - Number(a.failedMs > 0) || (a.name < b.name ? -1 : 1));
  return rows?.slice(0, 15);
}

/** @param {ReturnType<typeof recentFunctions>} rows */
const recentTable = (rows) =>
  rows &&
  table(
    rows,
    [
      { title: "Log", cell: ({ name }) => link(`#/logs/${name}`, shortName(name)) },
      { title: "Last failure", cell: ({ failedMs }) => time(failedMs || null) },
    ],
    "No calls in the last five minutes. Enter a function above to see what it wrote earlier.",
    "numbers",
  );

/** @param {string} name @param {AbortSignal} signal */
function logView(name, signal) {
  const filter = textInput({ type: "search" });
  const errorsOnly = h("input", { type: "checkbox" });
  const paused = h("input", { type: "checkbox" });
  const problem = h("div");
  const list = h("ol", { class: "log" });
  /** @type {LogLine[]} The oldest first. */
  let kept = [];
  /** @type {LogLine[]} */
  let pending = [];
  let timer = 0;

  const newestMatches = (/** @type {LogLine[]} */ lines) => {
    const wanted = filter.value.trim().toLowerCase();
    const matches = lines.filter(
      ({ node, invocation, stream, text }) =>
        !(errorsOnly.checked && stream === "stdout") &&
        `${node} ${invocation ?? ""} ${text}`.toLowerCase().includes(wanted),
    );
    return matches.slice(-SHOWN_LINES).reverse().map(logLine);
  };
  const flush = () => {
    timer = 0;
    if (paused.checked) return;
    pending.sort((a, b) => a.at_ms - b.at_ms);
    list.prepend(...newestMatches(pending));
    while (list.children.length > SHOWN_LINES) list.lastChild?.remove();
    kept = kept.concat(pending).slice(-KEPT_LINES);
    pending = [];
  };
  for (const control of [filter, errorsOnly]) control.addEventListener("input", () => fill(list, newestMatches(kept)));
  paused.addEventListener("input", flush);

  // A new connection begins with the last lines again. Each node has its own clock.
  const newestByNode = new Map();
  let seenByNode = new Map();
  follow(`${pathOf(name)}/logs?follow&tail=500`, signal, {
    onOpen() {
      seenByNode = new Map(newestByNode);
      fill(problem);
    },
    onDocument(/** @type {LogLine} */ line) {
      if (line.at_ms <= seenByNode.get(line.node)) return;
      newestByNode.set(line.node, line.at_ms);
      if (pending.push(line) > 2 * KEPT_LINES) pending = pending.slice(-KEPT_LINES);
      timer ||= setTimeout(flush, FLUSH_MS);
    },
    onError(error) {
      if (problem.textContent !== error.message) fill(problem, failure(error.message));
    },
  });
  return [
    h(
      "div",
      { class: "row" },
      field("Filter by text, node or call", filter),
      option("Errors only", errorsOnly),
      option("Pause", paused),
    ),
    problem,
    list,
    hint("No lines. What the function writes to standard output and standard error appears here."),
  ];
}
