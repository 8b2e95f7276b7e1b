// The log of a function as it is written, a search of its stored lines, and the way to a single call.

import { form, navigate } from "../actions.js";
import { path, pathOf, search } from "../api.js";
import { dayColumns, rankFunctions, readDay } from "../chart.js";
import { fill, h } from "../dom.js";
import { shortName, time } from "../format.js";
import { periodForm, periodQuery, readPeriod } from "../period.js";
import { follow } from "../stream.js";
import {
  card,
  failure,
  field,
  functionField,
  heading,
  hint,
  link,
  loaded,
  option,
  panel,
  table,
  textInput,
} from "../widgets.js";
import { MAX_TAIL, SHOWN_LINES, logAround, logLines, logList, logOfPeriod } from "./log-lines.js";
import { openCalls } from "./queues.js";

const KEPT_LINES = 2000;
const FLUSH_MS = 300;
const PERIODS = { "Any time": 0, "Last 15 minutes": 9e5, "Last hour": 3.6e6, "Last 24 hours": 8.64e7 };

/** @param {PageContext} context */
export function logsPage({ argument, query, signal }) {
  const chosen = functionField(signal, argument);
  const id = textInput({ required: true });
  const atMs = Number(query.get("at"));
  const title = `Log of ${shortName(argument)}`;
  return [
    heading("Calls and logs"),
    h(
      "div",
      { class: "columns" },
      panel(form("Show log", () => navigate(path`#/logs/${chosen.input.value.trim()}`), chosen.element)),
      panel(
        form("Find call", () => navigate(path`#/calls/${id.value.trim()}`), field("Id of an asynchronous call", id)),
      ),
    ),
    !argument
      ? [
          card(
            "Logs of active functions",
            loaded(signal, () => readDay(signal), activeTable, 15_000),
          ),
          card("Asynchronous calls that wait, run or have failed", openCalls(signal)),
        ]
      : atMs
        ? card(`${title} around ${time(atMs)}`, logAround(signal, argument, atMs))
        : [
            !query.has("since") && card(title, logView(argument, signal)),
            card(query.has("since") ? title : "An earlier period", periodView(argument, query, signal)),
          ],
  ];
}

/** @param {string} name @param {URLSearchParams} query @param {AbortSignal} signal */
function periodView(name, query, signal) {
  const period = readPeriod(query, 1);
  const grep = query.get("grep") ?? "";
  const text = textInput({ value: grep });
  const show = (/** @type {Period} */ chosen) =>
    navigate(`#/logs/${name}${search({ ...periodQuery(chosen), grep: text.value })}`);
  return [
    periodForm("Show lines", period, show, field("With the text", text)),
    query.has("since") && logOfPeriod(signal, name, period, grep, Number(query.get("skip"))),
  ];
}

/** @param {Day} day */
const activeTable = (day) =>
  table(
    rankFunctions(day).slice(0, 15),
    [
      { title: "Log", cell: ({ name }) => link(`#/logs/${name}`, shortName(name)) },
      ...dayColumns(day, (/** @type {{name: string}} */ { name }) => name),
    ],
    "No calls in the last 24 hours. Enter a function above to see what it wrote earlier.",
    "numbers",
  );

/** @param {string} name @param {AbortSignal} signal */
function logView(name, signal) {
  const text = textInput({ type: "search", placeholder: "text or call id" });
  const period = h(
    "select",
    {},
    Object.entries(PERIODS).map(([title, value]) => h("option", { value }, title)),
  );
  const errorsOnly = h("input", { type: "checkbox" });
  const paused = h("input", { type: "checkbox" });
  const problem = h("div");
  const list = logList();
  /** @type {LogLine[]} The oldest first. */
  let kept = [];
  /** @type {LogLine[]} */
  let pending = [];
  let flushTimer = 0;
  let searchTimer = 0;
  let reading = new AbortController();

  const flush = () => {
    flushTimer = 0;
    if (paused.checked) return;
    const isAtEnd = list.scrollHeight - list.scrollTop - list.clientHeight < 40;
    const last = kept.at(-1);
    pending.sort((a, b) => a.at_ms - b.at_ms);
    // The stored lines of one node can arrive after newer lines of another.
    const isInOrder = !last || !pending.length || last.at_ms <= pending[0].at_ms;
    kept = kept
      .concat(pending)
      .sort((a, b) => a.at_ms - b.at_ms)
      .slice(-SHOWN_LINES);
    if (isInOrder) list.append(...logLines(name, pending.slice(-SHOWN_LINES), last));
    else fill(list, logLines(name, kept));
    while (list.children.length > SHOWN_LINES) list.firstChild?.remove();
    if (isAtEnd) list.scrollTop = list.scrollHeight;
    pending = [];
  };

  const read = () => {
    reading.abort();
    reading = new AbortController();
    kept = [];
    pending = [];
    paused.checked = false;
    fill(list);

    // The API searches only the text, so the page filters by id and stream.
    const id = text.value.trim().match(/^[\da-f]{8}-[\da-f-]{27}$/)?.[0];
    const isWanted = (/** @type {LogLine} */ line) =>
      !(errorsOnly.checked && line.stream === "stdout") && (!id || line.invocation === id || line.text.includes(id));
    const query = search({
      follow: "true",
      tail: String(id || errorsOnly.checked ? MAX_TAIL : SHOWN_LINES),
      grep: id ? null : text.value,
      since_ms: Number(period.value) ? String(Date.now() - Number(period.value)) : null,
    });

    // A new connection begins with the last lines again. Each node has its own clock.
    const newestByNode = new Map();
    let seenByNode = new Map();
    follow(`${pathOf(name)}/logs${query}`, AbortSignal.any([signal, reading.signal]), {
      onOpen() {
        seenByNode = new Map(newestByNode);
        fill(problem);
      },
      onDocument(/** @type {LogLine} */ line) {
        if (line.at_ms <= seenByNode.get(line.node) || !isWanted(line)) return;
        newestByNode.set(line.node, line.at_ms);
        if (pending.push(line) > 2 * KEPT_LINES) pending = pending.slice(-KEPT_LINES);
        flushTimer ||= setTimeout(flush, FLUSH_MS);
      },
      onError(error) {
        if (problem.textContent !== error.message) fill(problem, failure(error.message));
      },
    });
  };
  text.addEventListener("input", () => {
    clearTimeout(searchTimer);
    searchTimer = setTimeout(read, FLUSH_MS);
  });
  for (const control of [period, errorsOnly]) control.addEventListener("input", read);
  paused.addEventListener("input", flush);
  read();
  return [
    h(
      "div",
      { class: "row" },
      field("Search", text),
      field("Period", period),
      option("Errors only", errorsOnly),
      option("Pause", paused),
    ),
    problem,
    list,
    hint("No lines. What the function writes to standard output and standard error appears here."),
  ];
}
