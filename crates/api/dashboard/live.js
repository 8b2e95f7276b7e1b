// The live state of the cluster, from one stream per tab, and the parts of a page that follow it.

import { events, get } from "./api.js";
import { fill, h } from "./dom.js";
import { chosenNamespace, isChosen, parseName } from "./format.js";
import { findProblems, isFailing } from "./health.js";
import { follow } from "./stream.js";

export const HISTORY_MS = 60_000;
/** The stream has no quorum and no revision, so they are read beside it: more often while a node is not ready. */
const STATUS_EVERY_MS = { calm: 10_000, troubled: 2000 };
const STEADY_MS = 5000;
const MAX_SILENCE_MS = 8000;

export const live = {
  /** @type {Stats[]} The last minute, the oldest first. */
  history: [],
  /** @type {Stats | null} None while the stream is interrupted, so that old numbers never pass for new ones. */
  stats: null,
  /** @type {Cluster | null} */
  cluster: null,
  /** @type {Problem[] | null} */
  problems: null,
  /** @type {{sinceMs: number, error: import("./api.js").ApiError} | null} */
  outage: null,
};

/** @type {Map<Node, () => void>} */
const bindings = new Map();

export function updateBindings() {
  for (const [node, update] of bindings) {
    if (node.isConnected) update();
    else bindings.delete(node);
  }
}

/**
 * Calls `update` now and with all new numbers, until the node has left the document.
 * @template {Node} T
 * @param {T} node
 * @param {() => void} update
 */
export function bind(node, update) {
  bindings.set(node, update);
  update();
  return node;
}

/**
 * Keeps a result for five seconds, the time that the rates average over. Tables that change every second are hard to
 * read, and are most of the work of an update. An interruption of the stream shows at once.
 * @template T
 * @param {() => T} read
 */
export function steady(read) {
  /** @type {{period: number | null, value: T} | undefined} */
  let last;
  return () => {
    const period = live.stats && Math.floor(live.stats.at_ms / STEADY_MS);
    if (!last || last.period !== period) last = { period, value: read() };
    return last.value;
  };
}

/** A number in a table. @param {() => string} read */
export const liveCell = (read) => liveText(steady(read));

/** A line of text that follows the numbers. @param {() => string} read */
export function liveText(read) {
  const node = new Text();
  let shown = "";
  return bind(h("span", { class: "live" }, node), () => {
    const text = read();
    if (text !== shown) node.data = text;
    shown = text;
  });
}

/**
 * A block that is drawn again only when its data changes.
 * @template T
 * @param {() => T} read
 * @param {(data: T) => Child} draw
 */
export function liveBlock(read, draw) {
  const block = h("div");
  let drawn = "";
  return bind(block, () => {
    const data = read();
    const key = JSON.stringify([data]);
    if (key !== drawn) fill(block, draw(data));
    drawn = key;
  });
}

/** @type {CallNumbers} */
const IDLE = { calls_per_s: 0, errors_per_s: 0, refusals_per_s: 0, p50_ms: null, p99_ms: null };

const RATES = /** @type {const} */ (["calls_per_s", "errors_per_s", "refusals_per_s"]);

/** A function that is not listed is idle, unless the list is incomplete. @param {string} name */
export function numbersOfFunction(name, stats = live.stats) {
  return stats?.functions.find((numbers) => numbers.name === name) ?? (stats?.functions_omitted === 0 ? IDLE : null);
}

/** The active functions of the chosen namespace. */
export const chosenFunctions = (stats = live.stats) => stats?.functions.filter(({ name }) => isChosen(parseName(name)));

/** The functions of the chosen namespace whose calls are failing. */
export function failingNames() {
  const { stats } = live;
  const failing = chosenFunctions()?.filter((numbers) => stats && isFailing(numbers, stats)) ?? [];
  return failing.map(({ name }) => name).sort();
}

/** The cluster's numbers, or the sums of a namespace. Latencies do not add up. @param {Stats} stats */
export function chosenNumbers(stats) {
  if (!chosenNamespace()) return stats.cluster;
  const total = { ...IDLE };
  for (const numbers of chosenFunctions(stats) ?? []) {
    for (const rate of RATES) total[rate] = (total[rate] ?? 0) + (numbers[rate] ?? 0);
    total.p99_ms = Math.max(total.p99_ms ?? 0, numbers.p99_ms ?? 0) || null;
  }
  return total;
}

/** @param {string} name */
export const numbersOfNode = (name) => live.stats?.nodes.find((node) => node.name === name);

/** Keeps `live` up to date until the signal aborts. @param {AbortSignal} signal */
export function watchCluster(signal) {
  Object.assign(live, { history: [], stats: null, cluster: null, problems: null, outage: null });
  let statusAtMs = 0;
  let statusRead = Promise.resolve();
  const readStatus = async () => {
    statusAtMs = Date.now();
    const before = live.cluster;
    live.cluster = await get("cluster", signal).catch(() => before);
    if (before && withoutFigures(before) !== withoutFigures(live.cluster)) events.dispatchEvent(new Event("changed"));
  };
  follow("stats?follow", signal, {
    maxSilenceMs: MAX_SILENCE_MS,
    onOpen() {
      statusRead = readStatus();
    },
    async onDocument(/** @type {Stats} */ stats) {
      // The first verdict needs the quorum too.
      await statusRead;
      if (live.outage) events.dispatchEvent(new Event("changed"));
      const hasWatched = live.stats && stats.at_ms - live.stats.at_ms < MAX_SILENCE_MS;
      live.problems = findProblems(stats, live.cluster, hasWatched ? live.problems : null);
      live.history = [...live.history.filter(({ at_ms }) => stats.at_ms - at_ms <= HISTORY_MS), stats];
      live.stats = stats;
      live.outage = null;
      updateBindings();
      const isCalm =
        live.cluster?.quorum &&
        !live.cluster.objects_missing_copies &&
        stats.nodes.every(({ state }) => state === "ready");
      if (Date.now() - statusAtMs >= STATUS_EVERY_MS[isCalm ? "calm" : "troubled"]) readStatus();
    },
    onError(error) {
      live.outage = { sinceMs: live.outage?.sinceMs ?? Date.now(), error };
      live.stats = null;
      updateBindings();
    },
  });
}

/** A cluster's status as text, without the figures that differ each time. @param {Cluster | null} cluster */
function withoutFigures(cluster) {
  return JSON.stringify(cluster, (key, value) => (key === "lag" || key === "clock_offset_ms" ? undefined : value));
}
