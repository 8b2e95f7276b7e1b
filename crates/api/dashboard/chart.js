// Tiles with a live number and its last minute as a line.

import { h } from "./dom.js";
import { duration, number } from "./format.js";
import { HISTORY_MS, bind, live, liveText } from "./live.js";

const MAX_GAP_MS = 3500;

/** The colours have enough contrast in both themes. */
const TILES = /** @type {const} */ ([
  { title: "Calls per second", field: "calls_per_s", format: number, colour: "#4c7dea" },
  { title: "Failed per second", field: "errors_per_s", format: number, colour: "#dd5560" },
  { title: "Refused per second", field: "refusals_per_s", format: number, colour: "#bd8016" },
  { title: "Latency, p99", field: "p99_ms", format: duration, colour: "#8b6fe0" },
]);

/** The four tiles of the cluster or a function. @param {(stats: Stats) => CallNumbers | null} select */
export function tiles(select) {
  const now = () => live.stats && select(live.stats);
  const drawTile = (/** @type {typeof TILES[number]} */ { title, field, format, colour }) => {
    const points = () => live.history.map((stats) => ({ atMs: stats.at_ms, value: select(stats)?.[field] ?? null }));
    const detail = () =>
      field === "p99_ms" ? `median ${duration(now()?.p50_ms)}` : `one-minute peak ${format(peakOf(points()))}`;
    return h(
      "div",
      { class: "tile" },
      h("span", {}, title),
      h(
        "b",
        {},
        liveText(() => format(now()?.[field])),
      ),
      h("small", {}, liveText(detail)),
      chart(points, colour),
    );
  };
  return h("div", { class: "tiles" }, TILES.map(drawTile));
}

/** @typedef {{atMs: number, value: number | null}} Point */

/** @param {Point[]} points */
const peakOf = (points) => Math.max(0, ...points.map(({ value }) => value ?? 0));

/**
 * The tile says the same in words, so screen readers skip the chart.
 * @param {() => Point[]} read
 * @param {string} colour
 */
function chart(read, colour) {
  const canvas = h("canvas", { "aria-hidden": "true", width: 0, height: 0 });
  let drawn = "";
  const update = () => {
    const points = read();
    // A flat line stays as it is.
    const key = `${canvas.width} ${points.map(({ value }) => value)}`;
    if (key !== drawn) draw(canvas, points, colour);
    drawn = key;
  };
  // Measuring the canvas in each update would force a layout.
  const observer = new ResizeObserver(([{ contentRect }]) => {
    if (!canvas.isConnected) return observer.disconnect();
    canvas.width = contentRect.width * devicePixelRatio;
    canvas.height = contentRect.height * devicePixelRatio;
    drawn = "";
    update();
  });
  observer.observe(canvas);
  return bind(canvas, update);
}

/** @param {HTMLCanvasElement} canvas @param {Point[]} points @param {string} colour */
function draw(canvas, points, colour) {
  const { width, height } = canvas;
  const context = canvas.getContext("2d");
  if (!context) return;
  const endMs = points.at(-1)?.atMs ?? 0;
  const margin = 2 * devicePixelRatio;
  const scale = (height - 2 * margin) / (peakOf(points) || 1);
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
