// What the live numbers do not show: certificates, triggers, and what has failed earlier.

/// <reference path="types.d.ts" />

import { getCalls, getChosen, messageOf } from "./api.js";
import { rankFunctions, readDay } from "./chart.js";
import { fullName, functionOf, plural, shortName, time } from "./format.js";
import { readCertificates } from "./pages/routes.js";
import { readWorkflows } from "./pages/workflows.js";

const DAY_MS = 86_400_000;

/** The findings of the chosen namespace, the most serious first. @param {AbortSignal} signal */
export async function readFailures(signal) {
  const day = readDay(signal);
  /** @type {[string, string, Promise<Finding[]>][]} */
  const sources = [
    ["Certificates", "#/routes", readCertificates(signal).then(ofCertificates)],
    ["Triggers", "#/functions", getChosen("triggers", signal).then(ofTriggers)],
    ["Runs", "#/workflows", readWorkflows(signal).then(ofRuns)],
    ["Dead letters", "#/queues", getCalls("dead-letters", signal).then(ofLetters)],
    ["The last 24 hours", "#/functions", day.then(ofDay)],
  ];
  // What cannot be read is a finding too, so that it does not pass for no failure.
  const lists = sources.map(([subject, href, list]) =>
    list.catch((error) => [{ text: `${subject} cannot be checked: ${messageOf(error)}`, href }]),
  );
  return { findings: (await Promise.all(lists)).flat(), day: await day.catch(() => null) };
}

/** @param {Certificate[]} certificates */
const ofCertificates = (certificates) =>
  certificates.flatMap(({ host, state, expires_ms }) => {
    const problem = {
      expired: "has expired",
      expiring: `expires on ${time(expires_ms)}`,
      failing: expires_ms ? `cannot be renewed, and expires on ${time(expires_ms)}` : "cannot be issued",
    }[state];
    return problem ? { text: `The certificate of ${host} ${problem}.`, href: "#/routes", isUrgent: true } : [];
  });

/** @param {Trigger[]} triggers */
const ofTriggers = (triggers) =>
  triggers
    .filter(({ state }) => state === "failing")
    .map((trigger) => ({
      text: `The trigger ${shortName(fullName(trigger))} is failing.`,
      href: `#/functions/${functionOf(trigger)}`,
      isUrgent: true,
    }));

/** @param {Workflow[]} workflows @returns {Finding[]} */
function ofRuns(workflows) {
  const findings = workflows.flatMap((workflow) => {
    const name = fullName(workflow);
    const failed = workflow.runs?.filter(
      ({ state, ended_ms = 0 }) => state === "failed" && Date.now() - ended_ms < DAY_MS,
    );
    if (!failed?.length) return [];
    const text = `${plural(failed.length, "run")} of ${shortName(name)} failed in the last 24 hours.`;
    return { text, href: failed.length > 1 ? `#/workflows/${name}` : `#/runs/${failed[0].id}` };
  });
  const unread = workflows.filter(({ runs }) => !runs).length;
  if (unread)
    findings.push({ text: `The runs of ${plural(unread, "workflow")} are not checked.`, href: "#/workflows" });
  return findings;
}

/** @param {CallPage} page */
function ofLetters({ calls, next }) {
  // A page can be full of calls that the token may not read.
  if (next && !calls.length) return [{ text: "Choose a namespace to check its dead letters.", href: "#/queues" }];
  const text = `${next ? "More than " : ""}${plural(calls.length, "asynchronous call")} failed for good.`;
  return calls.length ? [{ text, href: calls.length > 1 ? "#/queues" : `#/calls/${calls[0].id}` }] : [];
}

/** @param {Day} day */
const ofDay = (day) =>
  rankFunctions(day).flatMap(({ name, errors, refusals }) => {
    if (!errors && !refusals) return [];
    const refused = `${refusals > 1 ? "were" : "was"} refused`;
    const outcome = errors ? `failed${refusals ? `, and ${refusals} ${refused},` : ""}` : refused;
    const text = `${plural(errors || refusals, "call")} of ${shortName(name)} ${outcome} in the last 24 hours.`;
    return { text, href: `#/functions/${name}` };
  });
