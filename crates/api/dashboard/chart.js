// Tiles with a live number and its last minute as a line, bar charts, and the calls of the last 24 hours.

import { get } from "./api.js";
import { h } from "./dom.js";
import { duration, fullName, isChosen, number, plural, time } from "./format.js";
import { HISTORY_MS, bind, live, liveText, steady } from "./live.js";
import { facts, hint } from "./widgets.js";

const INTERVALS = 48;
const MAX_GAP_MS = 3500;
/** A line is drawn at once if its value rises by this factor above the peak that it shows. */
const JUMP = 1.25;

/** The colours have enough contrast in both themes. */
const TILES = /** @type {const} */ ([
  { title: "Calls per second", field: "calls_per_s", format: number, colour: "#4c7dea" },
  { title: "Failed per second", field: "errors_per_s", format: number, colour: "#dd5560" },
  { title: "Refused per second", field: "refusals_per_s", format: number, colour: "#bd8016" },
  { title: "Latency, p99", field: "p99_ms", format: duration, colour: "#8b6fe0" },
]);

/** @typedef {{atMs: number, value: number | null}} Point */
/** @typedef {(stats: Stats) => CallNumbers | null} Selector */

/** The four tiles of the cluster or a function. @param {Selector} select */
export const tiles = (select) =>
  h(
    "div",
    { class: "tiles" },
    TILES.map((kind) => tile(kind, select)),
  );

/** @param {typeof TILES[number]} kind @param {Selector} select */
function tile({ title, field, format, colour }, select) {
  const now = () => live.stats && select(live.stats);
  const pointOf = (/** @type {Stats} */ stats) => ({ atMs: stats.at_ms, value: select(stats)?.[field] ?? null });
  const points = live.history.map(pointOf);
  let peak = peakOf(points);
  // The tile says the same in words, so screen readers skip the chart.
  const canvas = h("canvas", { "aria-hidden": "true", width: 0, height: 0 });
  // Drawing costs more than the rest of an update, so lines change together with the tables.
  const steadyTime = steady(() => live.stats?.at_ms);
  let drawn = { atMs: steadyTime(), peak };
  const redraw = () => {
    drawn = { atMs: steadyTime(), peak };
    draw(canvas, points, peak, colour);
  };
  fitToLayout(canvas, redraw);
  bind(canvas, () => {
    const { stats } = live;
    if (!stats || stats.at_ms === points.at(-1)?.atMs) return;
    points.push(pointOf(stats));
    while (stats.at_ms - points[0].atMs > HISTORY_MS) points.shift();
    peak = peakOf(points);
    if (steadyTime() !== drawn.atMs || peak > drawn.peak * JUMP) redraw();
  });
  const median = () => (now()?.p99_ms && !now()?.p50_ms ? "slowest function" : `median ${duration(now()?.p50_ms)}`);
  const detail = () => (field === "p99_ms" ? median() : `one-minute peak ${format(peak)}`);
  return h(
    "div",
    { class: "tile" },
    h("h2", {}, title),
    h(
      "b",
      {},
      liveText(() => format(now()?.[field])),
    ),
    h("small", {}, liveText(detail)),
    canvas,
  );
}

/** @param {Point[]} points */
const peakOf = (points) => points.reduce((peak, { value }) => Math.max(peak, value ?? 0), 0);

/**
 * Gives a canvas a pixel for each one of the screen. Measuring it in each update would force a layout.
 * @param {HTMLCanvasElement} canvas
 * @param {() => void} redraw
 */
function fitToLayout(canvas, redraw) {
  const observer = new ResizeObserver(([{ contentRect }]) => {
    if (!canvas.isConnected) return observer.disconnect();
    canvas.width = contentRect.width * devicePixelRatio;
    canvas.height = contentRect.height * devicePixelRatio;
    redraw();
  });
  observer.observe(canvas);
}

/** @param {HTMLCanvasElement} canvas @param {Point[]} points @param {number} peak @param {string} colour */
function draw(canvas, points, peak, colour) {
  const { width, height } = canvas;
  const context = canvas.getContext("2d");
  if (!context) return;
  const endMs = points.at(-1)?.atMs ?? 0;
  const margin = 2 * devicePixelRatio;
  const scale = (height - 2 * margin) / (peak || 1);
  context.clearRect(0, 0, width, height);
  context.beginPath();
  let lastMs = 0;
  for (const { atMs, value } of points) {
    if (value === null) continue;
    const x = width * (1 - (endMs - atMs) / HISTORY_MS);
    const y = height - margin - value * scale;
    if (atMs - lastMs > MAX_GAP_MS) context.moveTo(x, y);
    else context.lineTo(x, y);
    lastMs = atMs;
  }
  context.strokeStyle = colour;
  context.lineWidth = 1.5 * devicePixelRatio;
  context.lineJoin = "round";
  context.stroke();
}

/** @param {number[]} counts */
export const sum = (counts) => counts.reduce((total, count) => total + count, 0);

/** @param {AbortSignal} signal @param {string} [name] a function; without it, the chosen namespace */
export async function readDay(signal, name) {
  /** @type {Day} */
  const day = await get("stats/day", signal);
  return { ...day, functions: day.functions.filter((row) => (name ? fullName(row) === name : isChosen(row))) };
}

/** The totals of each function, the most failures first, then the most calls. @param {Day | null} [day] */
export const rankFunctions = (day) =>
  (day?.functions ?? [])
    .map((row) => ({
      name: fullName(row),
      calls: sum(row.calls),
      errors: sum(row.errors),
      refusals: sum(row.refusals),
    }))
    .sort((a, b) => b.errors - a.errors || b.calls - a.calls);

/** @param {number} count @param {string} tone */
export const marked = (count, tone) => h("b", { class: count > 0 && tone }, number(count));

/**
 * @template Row
 * @param {Day | null | undefined} day
 * @param {(row: Row) => string} nameOf
 * @returns {Column<Row>[]}
 */
export function dayColumns(day, nameOf) {
  const totals = new Map(rankFunctions(day).map((row) => [row.name, row]));
  /** @type {(row: Row, kind: "calls" | "errors") => Child} */
  const cell = (row, kind) => {
    const count = totals.get(nameOf(row))?.[kind] ?? 0;
    return kind === "errors" && count ? marked(count, "bad") : number(day && count);
  };
  return [
    { title: "Calls, 24 h", class: "number", cell: (row) => cell(row, "calls") },
    { title: "Failed", class: "number", cell: (row) => cell(row, "errors") },
  ];
}

/**
 * A call that succeeds can have had requests refused, so there can be more refusals than calls.
 * @type {(calls: number[], errors: number[], refusals: number[]) => Layer[]}
 */
export const callLayers = (calls, errors, refusals) => [
  { name: "succeeded", tone: "", counts: calls.map((count, index) => count - errors[index] - refusals[index]) },
  { name: "refused", tone: "warn", counts: refusals },
  { name: "failed", tone: "bad", counts: errors },
];

/** @param {Day} day */
export function dayChart({ start_ms, interval_ms, functions, missing_nodes }) {
  const [calls, errors, refusals] = /** @type {const} */ (["calls", "errors", "refusals"]).map((kind) =>
    Array.from({ length: INTERVALS }, (_, index) => sum(functions.map((row) => row[kind][index]))),
  );
  const peak = Math.max(...calls);
  const startOf = (/** @type {number} */ index) => time(start_ms + index * interval_ms).slice(0, -3);
  const lastFailure = errors.findLastIndex(Boolean);
  return [
    facts({
      Calls: marked(sum(calls), ""),
      Failed: marked(sum(errors), "bad"),
      Refused: marked(sum(refusals), "warn"),
      "Busiest half hour": peak ? plural(peak, "call") : null,
      "Last failure": lastFailure >= 0 && `after ${startOf(lastFailure)}`,
    }),
    barChart("Calls by half hour", callLayers(calls, errors, refusals), startOf),
    missing_nodes.length > 0 && hint(`The latest calls of ${missing_nodes.join(", ")} may be missing.`),
  ];
}

/**
 * Stacked bars, one for each interval.
 * @param {string} label
 * @param {Layer[]} layers from the base to the top
 * @param {(index: number) => string} startOf
 */
export function barChart(label, layers, startOf, end = "now") {
  const columns = layers[0].counts.map((_, index) =>
    layers.map((layer) => ({ ...layer, count: layer.counts[index] })).filter(({ count }) => count > 0),
  );
  const peak = Math.max(...columns.map((parts) => sum(parts.map(({ count }) => count))));
  const bars = columns.map((parts, index) => {
    const segments = parts.map(({ tone, count }) => {
      const segment = h("i", { class: tone });
      segment.style.height = `${(100 * count) / peak}%`;
      return segment;
    });
    const title = [`From ${startOf(index)}`, ...parts.map(({ name, count }) => `${name}: ${count}`)].join("\n");
    return h("div", { title }, segments);
  });
  // Only the time of day fits below the bars.
  const count = [4, 3, 2, 1].find((ticks) => bars.length % ticks === 0 || bars.length > 24) ?? 1;
  const starts = Array.from({ length: count }, (_, tick) => startOf((tick * bars.length) / count));
  const ticks = starts.map((start) => h("span", {}, start.split(" ").at(-1)));
  return [
    h("div", { class: bars.length > 100 ? "bars dense" : "bars", role: "img", "aria-label": label }, bars),
    h("small", { class: "axis" }, ticks, end),
  ];
}
