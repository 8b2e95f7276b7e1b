// Whether all is well, then the numbers of the cluster.

import { dayChart, dayColumns, rankFunctions, tiles } from "../chart.js";
import { h } from "../dom.js";
import { readFailures } from "../failures.js";
import { chosenNamespace, isChosen, number, parseName, percent, plural, time } from "../format.js";
import {
  chosenFunctions,
  chosenNumbers,
  failingNames,
  live,
  liveBlock,
  liveCell,
  numbersOfFunction,
  numbersOfNode,
  updateBindings,
} from "../live.js";
import { badge, card, functionLink, hint, link, loaded, numberColumns, table } from "../widgets.js";

const MAX_ROWS = 6;

/** @param {Problem} problem @returns {Finding} */
const toFinding = ({ text, href, sinceMs, isOlder }) => ({
  text: `${text} since ${isOlder ? "at least " : ""}${time(sinceMs)}.`,
  href,
  isUrgent: true,
});

/** @param {PageContext} context */
export function overviewPage({ signal }) {
  /** @type {Awaited<ReturnType<typeof readFailures>> | undefined} */
  let past;
  const status = () => {
    const current = live.stats && live.problems?.filter(({ namespace }) => !namespace || isChosen({ namespace }));
    const findings = current?.map(toFinding).concat(past?.findings ?? []);
    return {
      isLost: Boolean(live.outage),
      // All is well only when earlier failures are known too.
      findings: past || findings?.length ? findings : undefined,
      ready: live.stats?.nodes.filter((node) => node.state === "ready").length,
      nodes: live.stats?.nodes.length ?? 0,
    };
  };
  const drawDay = (/** @type {NonNullable<typeof past>} */ read) => {
    past = read;
    updateBindings();
    return read.day ? dayChart(read.day) : hint("The history cannot be read.");
  };
  const functions = liveBlock(
    () => activeFunctions(past?.day),
    (rows) => functionTable(rows, past?.day),
  );
  return [
    h("div", { "aria-live": "polite" }, liveBlock(status, verdict)),
    card(
      "Last 24 hours",
      loaded(signal, () => readFailures(signal), drawDay, 15_000),
      h("p", {}, link("#/routes", "Recent requests by route and status")),
    ),
    tiles(chosenNumbers),
    channelCard(),
    h(
      "div",
      { class: "columns" },
      card("Active functions", functions, h("p", {}, link("#/functions", "All functions"))),
      card("Nodes", liveBlock(notableNodes, nodeTable), h("p", {}, link("#/nodes", "All nodes"))),
    ),
  ];
}

/** @param {{isLost: boolean, findings?: Finding[], ready?: number, nodes: number}} status */
function verdict({ isLost, findings, ready, nodes }) {
  /** @type {(tone: string, title: string, ...details: Child[]) => Child} */
  const say = (tone, title, ...details) =>
    h("div", { class: `verdict ${tone}` }, h("h1", { tabindex: -1 }, title), details);
  if (!findings)
    return say("", isLost ? "The state of the cluster is not known." : "Connecting…", h("p", {}, "\u00a0"));
  if (!findings.length) {
    const scope = chosenNamespace() && ` in ${chosenNamespace()}`;
    const text = `${ready} of ${plural(nodes, "node")} ready, and nothing${scope} has failed in the last 24 hours.`;
    return say("good", "All is well.", h("p", {}, text));
  }
  const [first, ...others] = findings;
  return say(
    first.isUrgent ? "bad" : "warn",
    first.text,
    h("p", {}, link(first.href, "Look into it")),
    others.slice(0, MAX_ROWS).map(({ href, text }) => h("p", {}, link(href, text))),
    others.length > MAX_ROWS && h("p", {}, `And ${plural(others.length - MAX_ROWS, "more problem")}.`),
  );
}

/** The failing functions, then those of the day. The totals make the table follow the day. @param {Day | null} [day] */
function activeFunctions(day) {
  const active = chosenFunctions();
  if (!active) return null;
  const failing = failingNames();
  const ranked = rankFunctions(day);
  const names = new Set([...failing, ...ranked.map(({ name }) => name), ...active.map(({ name }) => name).sort()]);
  return [...names].slice(0, MAX_ROWS).map((name) => ({
    ...ranked.find((totals) => totals.name === name),
    name,
    failing: failing.includes(name),
  }));
}

/** @param {ReturnType<typeof activeFunctions>} rows @param {Day | null} [day] */
const functionTable = (rows, day) =>
  rows &&
  table(
    rows,
    [
      { title: "Function", cell: ({ name, failing }) => [functionLink(name), " ", failing && badge("failing")] },
      ...dayColumns(day, (/** @type {{name: string}} */ { name }) => name),
      ...numberColumns((/** @type {{name: string}} */ { name }) => numbersOfFunction(name)).slice(2),
    ],
    "No calls in the last 24 hours. Send one under Try, or with `onrush invoke NAME`.",
    "numbers",
  );

const heldConnections = () => live.stats?.held_connections?.functions ?? {};

/** The held connections, while there are any. @param {string} [only] a function */
export const channelCard = (only) => liveBlock(() => subscribedFunctions(only), subscriberCard);

/** The functions with most subscribers, by name, so that rows do not change places. @param {string} [only] */
function subscribedFunctions(only) {
  const held = heldConnections();
  const names = Object.keys(held).filter((name) => (only ? name === only : isChosen(parseName(name))));
  return names
    .sort((a, b) => held[b] - held[a])
    .slice(0, MAX_ROWS)
    .sort();
}

/** @param {string[]} names */
const subscriberCard = (names) =>
  names.length > 0 &&
  card(
    "Channels",
    table(
      names.map((name) => ({ name })),
      [
        { title: "Function", cell: ({ name }) => functionLink(name) },
        {
          title: "Held connections",
          class: "number",
          cell: ({ name }) => liveCell(() => number(heldConnections()[name])),
        },
      ],
      "",
      "numbers",
    ),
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
