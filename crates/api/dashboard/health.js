// What is wrong with the cluster, and since when. `failures.js` has what has failed earlier.

import { parseName, shortName } from "./format.js";

/** How long a function counts as failing after its last error, so that rare errors do not make the page flicker. */
const FAILING_FOR_MS = 30_000;

/** A clock that deviates this much from the cluster's time is a problem. */
const WRONG_CLOCK_MS = 2_000;

/** @param {FunctionStats} numbers @param {Stats} stats */
export const isFailing = ({ errors_per_s, last_error_ms }, stats) =>
  Boolean(errors_per_s) || stats.at_ms - (last_error_ms ?? 0) < FAILING_FOR_MS;

/** A filter that refuses calls, such as `rate-limit`, only does its job. @param {CallNumbers} numbers */
const lacksCapacity = ({ refusals_per_s, unserved_per_s }) => Boolean(refusals_per_s && unserved_per_s);

/**
 * The present problems, the most serious first.
 * @param {Stats} stats
 * @param {Cluster | null} cluster
 * @param {Problem[] | null} before the previous result; none if the page has not watched until now
 * @returns {Problem[]}
 */
export function findProblems(stats, cluster, before) {
  /** @type {Problem[]} */
  const problems = [];
  /** @type {(text: string, href: string, name?: string) => void} */
  const add = (text, href, name) => {
    const known = before?.find((problem) => problem.text === text);
    const namespace = name && parseName(name).namespace;
    problems.push(known ?? { text, href, namespace, sinceMs: stats.at_ms, isOlder: !before });
  };
  if (cluster && !cluster.quorum) {
    const groups = cluster.groups.filter(({ name, quorum }) => !quorum && name !== "catalog").map(({ name }) => name);
    add(`The cluster has had no quorum for changes${groups.length ? ` of ${groups.join(", ")}` : ""}`, "#/nodes");
  }
  if (cluster?.objects_lost) add("Some objects have had no copy on any running node", "#/nodes");
  const ephemeral = cluster?.nodes.filter(({ roles }) => roles.includes("ephemeral")).map(({ name }) => name) ?? [];
  for (const { name, state } of stats.nodes.filter(({ name }) => !ephemeral.includes(name))) {
    if (state === "dead") add(`Node ${name} has been down`, "#/nodes");
    else if (stats.missing_nodes.includes(name)) add(`Node ${name} has not answered`, "#/nodes");
  }
  if (cluster?.objects_missing_copies) add("Some objects have had too few copies", "#/nodes");
  for (const { name, clock_offset_ms } of cluster?.nodes ?? []) {
    if (Math.abs(clock_offset_ms ?? 0) >= WRONG_CLOCK_MS) add(`The clock of node ${name} has been wrong`, "#/nodes");
  }
  if (!stats.nodes.some((node) => node.state === "ready")) add("No node has been ready", "#/nodes");
  for (const { function: name, node } of stats.start_failures) {
    add(`${shortName(name)} has been unable to start on node ${node}`, `#/functions/${name}`, name);
  }
  for (const numbers of stats.functions) {
    const subject = `Calls of ${shortName(numbers.name)}`;
    if (lacksCapacity(numbers)) add(`${subject} have been refused`, `#/functions/${numbers.name}`, numbers.name);
    else if (isFailing(numbers, stats)) add(`${subject} have been failing`, `#/logs/${numbers.name}`, numbers.name);
  }
  // Functions that the token may not read count only in the totals.
  const hasFailures = stats.cluster.errors_per_s || lacksCapacity(stats.cluster);
  if (!problems.length && hasFailures) add("Some calls have been failing", "#/functions");
  return problems;
}
