// What functions and the cluster have used in a period: totals, charts, a table, and the same as CSV.

import { action, navigate } from "../actions.js";
import { check, get, search, send } from "../api.js";
import { barChart, callLayers, marked, sum } from "../chart.js";
import { h } from "../dom.js";
import { bytes, chosenNamespace, duration, functionOf, parseName, percent, time } from "../format.js";
import { HOUR_MS, periodForm, periodQuery, readPeriod } from "../period.js";
import { buttonLink, card, facts, functionLink, heading, hint, loaded, panel, table } from "../widgets.js";

const DAY_MS = 24 * HOUR_MS;
/** Longer periods have a bar for each day, and so have those whose hours are no longer kept. */
const MAX_HOURLY_MS = 4 * DAY_MS;
const HOURS_KEPT_MS = 14 * DAY_MS;
const PERIOD = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "long" });
const HOURS = new Intl.NumberFormat("en-GB", { maximumSignificantDigits: 4 });
const SHOWN_FUNCTIONS = 200;

/** @param {PageContext} context */
export function usagePage({ argument, query, signal }) {
  const period = readPeriod(query, 24);
  const href = (/** @type {Period} */ chosen) => `#/usage/${argument}${search(periodQuery(chosen))}`;
  const { name, namespace } = argument ? parseName(argument) : { name: "", namespace: chosenNamespace() };
  const target = (/** @type {string} */ by, format = "json") => {
    const [since_ms, until_ms] = [period.sinceMs, period.untilMs].map(String);
    return `usage${search({ since_ms, until_ms, by, namespace, function: name, format })}`;
  };
  const isHourly = period.untilMs - period.sinceMs <= MAX_HOURLY_MS && Date.now() - period.sinceMs < HOURS_KEPT_MS;
  const unit = isHourly ? "hour" : "day";
  const read = (/** @type {string} */ by) => () => get(target(by), signal);
  const csv = (/** @type {string} */ by) => action("Download CSV", `by ${by}`, () => download(target(by, "csv"), by));
  return [
    heading(
      argument ? `Usage of ${name}` : "Usage",
      Object.entries(commonPeriods()).map(([title, chosen]) => buttonLink(href(chosen), title)),
    ),
    panel(periodForm("Show usage", period, (chosen) => navigate(href(chosen)))),
    card(
      `By ${unit}`,
      loaded(signal, read(unit), (usage) => overTime(usage, unit)),
      h("p", {}, csv(unit)),
    ),
    card("By function", loaded(signal, read("function"), byFunction), h("p", {}, csv("function"))),
  ];
}

/** @returns {Record<string, Period>} */
function commonPeriods() {
  const today = new Date();
  const midnight = (/** @type {number} */ daysAgo) =>
    new Date(today.getFullYear(), today.getMonth(), today.getDate() - daysAgo).getTime();
  return {
    Today: { sinceMs: midnight(0), untilMs: midnight(-1) },
    Yesterday: { sinceMs: midnight(1), untilMs: midnight(0) },
    "30 days": { sinceMs: midnight(29), untilMs: midnight(-1) },
    "A year": { sinceMs: midnight(364), untilMs: midnight(-1) },
  };
}

/** A link cannot carry the token. @param {string} target @param {string} by */
async function download(target, by) {
  const href = URL.createObjectURL(await (await check(await send(target))).blob());
  h("a", { href, download: `usage-by-${by}.csv` }).click();
  URL.revokeObjectURL(href);
}

/** @type {Column<UsageRow>[]} */
const COLUMNS = [
  { title: "Calls", class: "number", cell: (row) => row.calls },
  { title: "Failed", class: "number", cell: (row) => row.failed },
  { title: "Refused", class: "number", cell: (row) => row.refused },
  { title: "Processor", class: "number", cell: (row) => duration(row.cpu_seconds * 1000) },
  { title: "Sent", class: "number minor", cell: (row) => bytes(row.bytes_sent) },
  { title: "From files", class: "number minor", cell: (row) => row.from_files },
  { title: "From cache", class: "number minor", cell: (row) => row.from_cache },
];

/** @param {Usage} usage @param {"hour" | "day"} unit */
function overTime({ since_ms, until_ms, rows, core_hours_present, core_hours_used, missing_nodes }, unit) {
  const stepMs = unit === "hour" ? HOUR_MS : DAY_MS;
  const firstMs = Math.floor(since_ms / stepMs) * stepMs;
  const byStart = new Map(rows.map((row) => [Date.parse(row.start ?? ""), row]));
  const series = (/** @type {keyof UsageCounts} */ field) =>
    Array.from(
      { length: Math.ceil((until_ms - firstMs) / stepMs) },
      (_, index) => byStart.get(firstMs + index * stepMs)?.[field] ?? 0,
    );
  const name = (/** @type {number} */ ms) =>
    unit === "hour" ? time(ms).slice(0, -3) : new Date(ms).toISOString().slice(0, 10);
  const startOf = (/** @type {number} */ index) => name(firstMs + Math.floor(index) * stepMs);
  const chart = (/** @type {string} */ title, /** @type {Layer[]} */ layers) => [
    h("h3", {}, layers.length > 1 ? `${title}: succeeded in blue, refused in yellow, failed in red` : title),
    barChart(`${title} by ${unit}`, layers, startOf, name(until_ms).split(" ").at(-1)),
  ];
  const start = { title: unit === "hour" ? "Hour" : "Day (UTC)", cell: startCell(name) };
  return [
    facts({
      Calls: marked(sum(series("calls")), ""),
      Failed: marked(sum(series("failed")), "bad"),
      Refused: marked(sum(series("refused")), "warn"),
      "Processor time": duration(sum(series("cpu_seconds")) * 1000),
      Sent: bytes(sum(series("bytes_sent"))),
      "Core-hours of the cluster": core_hours_present != null && HOURS.format(core_hours_present),
      "Used of these":
        core_hours_present &&
        `${HOURS.format(core_hours_used ?? 0)} (${percent((core_hours_used ?? 0) / core_hours_present)})`,
    }),
    hint(
      `From ${PERIOD.format(since_ms)} until ${PERIOD.format(until_ms)}. Refused counts what was turned away, by a filter or for lack ` +
        "of capacity. A core-hour is one processor core for one hour: multiply by your price to get the cost.",
    ),
    chart("Calls", callLayers(series("calls"), series("failed"), series("refused"))),
    chart("Processor seconds", [{ name: "seconds", tone: "", counts: series("cpu_seconds") }]),
    table(
      rows.filter(({ calls, cpu_seconds }) => calls || cpu_seconds),
      [start, ...COLUMNS],
      "No calls in this period.",
      "numbers",
    ),
    missing_nodes.length > 0 && hint(`The latest calls of ${missing_nodes.join(", ")} may be missing.`),
  ];
}

/** @param {(ms: number) => string} name */
const startCell = (name) => (/** @type {UsageRow} */ row) => name(Date.parse(row.start ?? ""));

/** The most processor time first. @param {Usage} usage */
const byFunction = ({ rows }) => [
  table(
    rows.toSorted((a, b) => b.cpu_seconds - a.cpu_seconds).slice(0, SHOWN_FUNCTIONS),
    [{ title: "Function", cell: (row) => functionLink(functionOf(row)) }, ...COLUMNS],
    "No calls in this period.",
    "numbers",
  ),
  rows.length > SHOWN_FUNCTIONS && hint(`These are ${SHOWN_FUNCTIONS} of ${rows.length} functions. The CSV has all.`),
];
