// The nodes and the Raft groups of the cluster: drain, cordon, remove.

import { action } from "../actions.js";
import { change, get, path } from "../api.js";
import { h } from "../dom.js";
import { number, percent } from "../format.js";
import { liveCell, numbersOfNode } from "../live.js";
import { badge, below, card, facts, heading, hint, loaded, panel, table } from "../widgets.js";

/** @param {PageContext} context */
export const nodesPage = ({ signal }) => [heading("Nodes"), loaded(signal, () => get("cluster", signal), draw)];

/** @param {Cluster} cluster */
const draw = ({ quorum, level, nodes, groups, objects_missing_copies, objects_lost, warnings = [] }) => [
  panel(
    facts({
      Quorum: quorum ? badge("yes", "good") : badge("no: calls go on, changes are refused", "bad"),
      Leader: nodes.find((node) => node.leader)?.name ?? "none",
      Voters: nodes.filter((node) => node.voter).length,
      "Objects with too few copies": objects_missing_copies ?? "not counted",
      "Objects without any copy": objects_lost ?? "not counted",
      "Cluster version": level,
    }),
    ...warnings.map((warning) => h("p", {}, badge("warning", "warn"), ` ${warning}`)),
  ),
  panel(
    table(
      nodes,
      [
        {
          title: "Node",
          cell: (node) => [node.name, below(node.api, node.zone && `, ${node.zone}`)],
        },
        { title: "State", cell: (node) => badge(stateOf(node)) },
        {
          title: "May stop",
          cell: ({ may_stop, stop_blockers }) => (may_stop ? "yes" : ["no", below(stop_blockers.join("; "))]),
        },
        {
          title: "Roles",
          cell: (node) => [node.roles.join(", "), below(`onrush ${node.version}`)],
        },
        { title: "Load", class: "number", cell: ({ name }) => liveCell(() => percent(numbersOfNode(name)?.load)) },
        {
          title: "Calls/s",
          class: "number",
          cell: ({ name }) => liveCell(() => number(numbersOfNode(name)?.calls_per_s)),
        },
        { title: "Actions", class: "actions", cell: controls },
      ],
      "No node has joined yet.",
    ),
    hint(
      "To add a node, run `onrush token create --join 1 > join-token`, " +
        "and on another machine `onrush start --seed HOST:7071 --join-token @join-token`.",
    ),
  ),
  card("Raft groups", groupTable(groups, nodes)),
];

/** @param {ClusterGroup[]} groups @param {ClusterNode[]} nodes */
function groupTable(groups, nodes) {
  /** @type {(id: number) => string} */
  const nameOf = (id) => nodes.find((node) => node.id === id)?.name ?? String(id);
  return table(
    groups,
    [
      { title: "Group", cell: ({ name }) => name },
      { title: "Quorum", cell: ({ quorum }) => (quorum ? badge("yes", "good") : badge("no", "bad")) },
      { title: "Leader", cell: ({ leader }) => (leader ? nameOf(leader) : "none") },
      { title: "Voters", cell: ({ voters }) => voters.map(nameOf).join(", ") },
      { title: "Lag", class: "number", cell: ({ lag }) => number(lag) },
    ],
    "The cluster is not formed yet.",
  );
}

/** @param {ClusterNode} node */
function stateOf({ alive, cordoned, draining, ready }) {
  if (!alive) return "dead";
  if (cordoned) return "cordoned";
  if (draining) return "draining";
  return ready ? "ready" : "starting";
}

/** @param {ClusterNode} node */
function controls({ id, name, alive, draining, cordoned }) {
  const target = path`nodes/${String(id)}`;
  /** @type {(verb: string, consequence?: string) => Child} */
  const command = (verb, consequence) => {
    const work = () =>
      change("POST", `${target}/${verb.toLowerCase()}`).then(() => `${name} is ${verb.toLowerCase()}ed.`);
    return action(verb, name, work, consequence ? { title: `${verb} ${name}?`, text: consequence } : undefined);
  };
  return [
    alive &&
      (draining
        ? command("Undrain")
        : command("Drain", "It finishes its calls, hands over its data, and takes no calls until it restarts.")),
    cordoned ? command("Uncordon") : command("Cordon", "Other nodes run the calls, also after it restarts."),
    action("Remove", name, () => change("DELETE", target).then(() => `${name} is removed.`), {
      title: `Remove ${name} for good?`,
      text: "It hands over its data first. It can join again only with an empty data directory.",
      typed: name,
    }),
  ];
}
