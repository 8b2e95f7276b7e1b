// A function's slowest and failed recent calls, each with its steps as a waterfall.

import { get, pathOf } from "../api.js";
import { h } from "../dom.js";
import { duration, plural, time } from "../format.js";
import { card, hint, link, loaded, waterfall } from "../widgets.js";

/** @param {string} name @param {AbortSignal} signal */
export function samplesCard(name, signal) {
  /** @type {(title: string, calls: CallSample[], ifEmpty: string) => Child} */
  const list = (title, calls, ifEmpty) => [
    h("h3", {}, title),
    calls.length ? calls.map((call, index) => sample(name, call, index === 0)) : hint(ifEmpty),
  ];
  const draw = (/** @type {CallSamples} */ { slowest, failed, missing_nodes }) => [
    list("The slowest of the last hour", slowest, "No call took 100 ms or more."),
    list("The latest that failed", failed, "No call has failed on a worker in the last day."),
    missing_nodes.length > 0 && hint(`The calls of ${missing_nodes.join(", ")} are missing.`),
  ];
  return card(
    "Slow and failed calls",
    loaded(signal, () => get(`${pathOf(name)}/samples`, signal), draw),
  );
}

/** The call's own code has run wherever it waited for nothing else. @param {CallSample} call @returns {Phase[]} */
function phasesOf({ duration_ms, queued_ms, steps, further_steps, further_steps_ms }) {
  /** @type {Phase[]} */
  const phases = [];
  let reachedMs = queued_ms;
  const addCode = (/** @type {number} */ untilMs) => {
    const ms = untilMs - reachedMs;
    if (ms >= duration_ms / 100) phases.push({ name: "code", detail: "computing, or a timer", startMs: reachedMs, ms });
  };
  if (queued_ms >= duration_ms / 100) {
    phases.push({ name: "queue", detail: "waiting for its turn to run", startMs: 0, ms: queued_ms });
  }
  for (const { kind, detail, outcome, start_ms, duration_ms: ms } of steps) {
    addCode(start_ms);
    phases.push({ name: kind, detail: `${detail} → ${outcome}`, startMs: start_ms, ms });
    reachedMs = Math.max(reachedMs, start_ms + ms);
  }
  if (!further_steps) addCode(duration_ms);
  else {
    const detail = `${plural(further_steps, "more request")} of ${duration(further_steps_ms)} in all, and code`;
    phases.push({ name: "rest", detail, startMs: reachedMs, ms: Math.max(0, duration_ms - reachedMs) });
  }
  return phases;
}

/** @param {CallSample} call */
const outcomeOf = ({ outcome }) => (outcome === "cancelled" ? "its client left" : outcome);

/** @param {CallSample} call */
const sumSteps = ({ steps }) =>
  [...Map.groupBy(steps, ({ kind, detail, outcome }) => `${kind} ${detail} → ${outcome}`)]
    .map(([name, same]) => `${same.length} × ${name}`)
    .join("; ");

/** @param {string} name @param {CallSample} call @param {boolean} open */
const sample = (name, call, open) =>
  h(
    "details",
    { open },
    h("summary", {}, h("b", {}, duration(call.duration_ms)), ` ${call.method} ${call.path} → ${outcomeOf(call)}`),
    call.steps.length > 3 && hint(sumSteps(call)),
    waterfall(phasesOf(call), call.duration_ms),
    h(
      "p",
      { class: "hint" },
      `Version ${call.version} on ${call.node}, call ${call.id}. `,
      link(`#/logs/${name}?at=${call.ended_ms}`, `The log at ${time(call.ended_ms)}`),
    ),
  );
