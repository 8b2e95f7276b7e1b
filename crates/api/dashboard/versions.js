// New versions of a function, for deploys and rollbacks.

import { change, pathOf } from "./api.js";
import { shortName } from "./format.js";

/** The members of a described function that a deploy does not accept. All others are its code and settings. */
const DESCRIPTIVE = [
  "name",
  "namespace",
  "changed_revision",
  "cap",
  "versions",
  "start_failures",
  "version",
  "revision",
  "created_ms",
  "release",
];

/** @param {Version} version */
export const specOf = (version) =>
  Object.fromEntries(Object.entries(version).filter(([member]) => !DESCRIPTIVE.includes(member)));

/**
 * Deploys a version and returns the outcome as a sentence.
 * @param {string} name
 * @param {object} spec
 * @param {number} [expectedRevision] the cluster refuses if the function has changed since
 */
export async function deployVersion(name, spec, expectedRevision) {
  return describe(name, await change("PUT", pathOf(name), { ...spec, expected_revision: expectedRevision }));
}

/**
 * Lets the cluster deploy an earlier version again, and returns the outcome as a sentence.
 * @param {string} name
 * @param {number} version
 * @param {number} expectedRevision the cluster refuses if the function has changed since
 */
export async function rollBackTo(name, version, expectedRevision) {
  const query = `version=${version}&expected_revision=${expectedRevision}`;
  return describe(name, await change("POST", `${pathOf(name)}/rollback?${query}`));
}

/** @param {string} name @param {DeployOutcome} outcome */
function describe(name, outcome) {
  const late = outcome.not_ready.map(({ node, why }) => ` Node ${node} cannot run it yet: ${why}.`).join("");
  return `${shortName(name)} is ${outcome.changed ? "now" : "unchanged"} at version ${outcome.version}.${late}`;
}
