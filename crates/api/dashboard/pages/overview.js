// Whether all is well, then the numbers of the cluster.

import { get } from "../api.js";
import { tiles } from "../chart.js";
import { h } from "../dom.js";
import { percent, plural, time } from "../format.js";
import { isFailing } from "../health.js";
import { live, liveBlock, liveCell, numbersOfFunction, numbersOfNode, steady } from "../live.js";
import { badge, card, functionLink, link, loaded, numberColumns, table } from "../widgets.js";

const MAX_ROWS = 6;

/** @param {Problem} problem */
const sentence = ({ text, sinceMs, isOlder }) => `${text} since ${isOlder ? "at least " : ""}${time(sinceMs)}.`;

/** @param {PageContext} context */
export function overviewPage({ signal }) {
  const status = () => ({
    isLost: Boolean(live.outage),
    problems: live.stats && live.problems,
    ready: live.stats?.nodes.filter((node) => node.state === "ready").length,
    nodes: live.stats?.nodes.length ?? 0,
  });
  // A token that may not read dead letters gets no remark about them.
  const readLetters = () => get("dead-letters", signal).catch(() => ({ calls: [] }));
  return [
    h("div", { "aria-live": "polite" }, liveBlock(status, verdict)),
    tiles((stats) => stats.cluster),
    h("div", { class: "remark" }, loaded(signal, readLetters, deadLetters, 15_000)),
    h(
      "div",
      { class: "columns" },
      card(
        "Active functions",
        liveBlock(steady(activeFunctions), functionTable),
        h("p", {}, link("#/functions", "All functions")),
      ),
      card("Nodes", liveBlock(notableNodes, nodeTable), h("p", {}, link("#/nodes", "All nodes"))),
    ),
  ];
}

/** @param {{isLost: boolean, problems: Problem[] | null, ready?: number, nodes: number}} status */
function verdict({ isLost, problems, ready, nodes }) {
  /** @type {(tone: string, title: string, ...details: Child[]) => Child} */
  const say = (tone, title, ...details) =>
    h("div", { class: `verdict ${tone}` }, h("h1", { tabindex: -1 }, title), details);
  if (!problems)
    return say("", isLost ? "The state of the cluster is not known." : "Connecting…", h("p", {}, "\u00a0"));
  if (!problems.length) {
    return say(
      "good",
      "All is well.",
      h("p", {}, `${ready} of ${plural(nodes, "node")} ready, and no call is failing.`),
    );
  }
  const [first, ...others] = problems;
  return say(
    "bad",
    sentence(first),
    h("p", {}, link(first.href, "Look into it")),
    others.slice(0, MAX_ROWS).map((problem) => h("p", {}, link(problem.href, sentence(problem)))),
    others.length > MAX_ROWS && h("p", {}, `And ${plural(others.length - MAX_ROWS, "more problem")}.`),
  );
}

/** @param {CallPage} page */
function deadLetters({ calls, next }) {
  const count = `${next ? "More than " : ""}${plural(calls.length, "asynchronous call")}`;
  return (
    calls.length > 0 &&
    h("p", { class: "card" }, `${count} failed for good. `, link("#/queues", "See the dead letters"))
  );
}

/** The failing and the busiest functions, by name, so that rows do not trade places every second. */
function activeFunctions() {
  const { stats } = live;
  if (!stats) return null;
  const rows = stats.functions.map((numbers) => ({ name: numbers.name, failing: isFailing(numbers, stats) }));
  rows.sort((a, b) => Number(b.failing) - Number(a.failing));
  return rows.slice(0, MAX_ROWS).sort((a, b) => Number(b.failing) - Number(a.failing) || (a.name < b.name ? -1 : 1));
}

/** @param {ReturnType<typeof activeFunctions>} rows */
const functionTable = (rows) =>
  rows &&
  table(
    rows,
    [
      { title: "Function", cell: ({ name, failing }) => [functionLink(name), " ", failing && badge("failing")] },
      ...numberColumns((/** @type {{name: string}} */ { name }) => numbersOfFunction(name)),
    ],
    "No calls in the last five minutes. Send one under Try, or with `onrush invoke NAME`.",
    "numbers",
  );

/** Nodes that are not ready come first. */
function notableNodes() {
  const rows = live.stats?.nodes.map(({ name, state }) => ({ name, state }));
  return rows?.sort((a, b) => Number(a.state === "ready") - Number(b.state === "ready")).slice(0, MAX_ROWS);
}

/** @param {ReturnType<typeof notableNodes>} rows */
const nodeTable = (rows) =>
  rows &&
  table(
    rows,
    [
      { title: "Node", cell: ({ name }) => name },
      { title: "State", cell: ({ state }) => badge(state) },
      { title: "Load", class: "number", cell: ({ name }) => liveCell(() => percent(numbersOfNode(name)?.load)) },
    ],
    "No node has joined yet.",
    "numbers",
  );
