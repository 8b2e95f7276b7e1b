// Asynchronous calls that wait, and dead letters.

import { action, form, navigate } from "../actions.js";
import { change, get, getCalls, path, pathOf, search } from "../api.js";
import { h } from "../dom.js";
import { chosenNamespace, duration, functionOf, parseName, plural, shortName, time } from "../format.js";
import {
  badge,
  card,
  functionField,
  functionLink,
  heading,
  hint,
  idLink,
  loaded,
  pager,
  panel,
  table,
} from "../widgets.js";

const EVERY_MS = 3000;

/** @param {PageContext} context */
export function queuesPage({ argument, query, signal }) {
  const chosen = functionField(signal, argument, false);
  const { name, namespace } = argument ? parseName(argument) : { name: "", namespace: chosenNamespace() };
  const filter = { namespace, function: name };
  const here = `#/queues/${argument}`;
  /** @type {(key: string, next?: string) => Child} */
  const pages = (key, next) => pager(query.has(key) && here, next && here + search({ [key]: next }));

  const readCalls = () => get(`calls${search({ namespace, limit: "50", after: query.get("calls") })}`, signal);
  const drawCalls = (/** @type {CallPage} */ { calls, next }) => [
    waitingTable(
      calls.filter((call) => !name || call.function === name),
      Boolean(next),
    ),
    pages("calls", next),
  ];
  const readLetters = () => get(`dead-letters${search({ ...filter, after: query.get("letters") })}`, signal);
  const drawLetters = (/** @type {CallPage} */ { calls, next }) => {
    const count = next || query.has("letters") ? "all dead letters" : plural(calls.length, "dead letter");
    const subject = namespace ? `${count} of ${shortName(argument) || `namespace ${namespace}`}` : count;
    return [
      calls.length > 0 && h("div", { class: "row" }, letterControls(filter, subject, true)),
      letterTable(calls),
      pages("letters", next),
    ];
  };
  return [
    heading(argument ? `Queue of ${shortName(argument)}` : "Queues", argument && pauseControls(argument, signal)),
    panel(
      form("Show", () => navigate(path`#/queues/${chosen.input.value.trim()}`), chosen.element),
      !argument && hint("Choose a function to pause its calls, or to act only on its dead letters."),
    ),
    argument &&
      card(
        "Backlog",
        loaded(signal, () => get(`${pathOf(argument)}/backlog`, signal), backlog, EVERY_MS),
      ),
    card("Waiting and running, oldest first", loaded(signal, readCalls, drawCalls, EVERY_MS)),
    card("Dead letters", loaded(signal, readLetters, drawLetters, EVERY_MS)),
  ];
}

/** Whether a queue is paused, and the button that changes it. @param {string} name @param {AbortSignal} signal */
function pauseControls(name, signal) {
  const target = `${pathOf(name)}/pause`;
  const subject = `calls of ${shortName(name)}`;
  const pause = action("Pause", subject, () => change("PUT", target).then(() => `The ${subject} are paused.`), {
    title: `Pause the ${subject}?`,
    text: "Asynchronous calls are still accepted, but none begins until you resume them.",
  });
  const resume = action("Resume", subject, () => change("DELETE", target).then(() => `The ${subject} begin again.`));
  const draw = (/** @type {{ paused: boolean }} */ { paused }) =>
    h("div", { class: "row" }, paused ? [badge("paused"), resume] : pause);
  return loaded(signal, () => get(target, signal), draw, EVERY_MS);
}

/** @param {Backlog} backlog */
const backlog = ({ calls, keys, more, drain_seconds, exceeds_max_age }) => [
  hint(`${plural(calls, "call")} waiting or running.${more ? " Only the largest keys are listed." : ""}`),
  drain_seconds != null && hint(`At the current rate, the backlog drains in ${duration(drain_seconds * 1000)}.`),
  exceeds_max_age === true && hint("Calls may reach max-age first. Add workers, or raise the rate or concurrency."),
  keys.length > 0 &&
    table(
      keys,
      [
        { title: "Key", cell: ({ key }) => key },
        { title: "Calls", cell: (row) => row.calls },
      ],
      "",
    ),
];

/** Some of the calls that the API can list, the newest first. @param {AbortSignal} signal */
export function openCalls(signal) {
  const read = async () => {
    const pages = await Promise.all(["calls", "dead-letters"].map((list) => getCalls(list, signal)));
    const calls = pages.flatMap((page) => page.calls);
    return calls.sort((a, b) => b.accepted_ms - a.accepted_ms).slice(0, 15);
  };
  return loaded(signal, read, (calls) => waitingTable(calls, false), EVERY_MS);
}

/** @param {AsyncCall[]} calls @param {boolean} hasMore */
const waitingTable = (calls, hasMore) =>
  table(
    calls,
    [
      { title: "Call", cell: (call) => idLink(call.id) },
      { title: "Function", cell: (call) => functionLink(functionOf(call)) },
      { title: "State", cell: (call) => badge(call.state) },
      { title: "Accepted", cell: (call) => time(call.accepted_ms) },
      { title: "Due", cell: (call) => time(call.due_ms) },
      { title: "Attempts", cell: (call) => call.attempts },
      { title: "Actions", class: "actions", cell: callControls },
    ],
    hasMore ? "None on this page." : "No call is waiting. `onrush invoke NAME --async` sends one.",
  );

/** @param {AsyncCall[]} calls */
const letterTable = (calls) =>
  table(
    calls,
    [
      { title: "Call", cell: (call) => idLink(call.id) },
      { title: "Function", cell: (call) => functionLink(functionOf(call)) },
      { title: "Ended", cell: (call) => time(call.ended_ms) },
      {
        title: "Error",
        class: "prose",
        cell: (call) => [call.why, " ", h("small", {}, call.reason?.replaceAll("_", " "))],
      },
      { title: "Actions", class: "actions", cell: callControls },
    ],
    "No dead letters. Calls that have failed for good appear here, and can be sent again.",
  );

/** What can be done with a call in its state. @param {AsyncCall} call */
export function callControls(call) {
  const subject = `call ${call.id.slice(-8)}`;
  if (call.state === "dead") return letterControls({ namespace: call.namespace, id: call.id }, subject, false);
  if (call.state !== "waiting" && call.state !== "running") return null;
  const cancel = () => change("DELETE", path`calls/${call.id}`).then(({ state }) => `The ${subject} is ${state}.`);
  return action("Cancel", subject, cancel, { title: `Cancel ${subject}?`, text: "It is aborted and not tried again." });
}

/**
 * @param {Record<string, string>} filter
 * @param {string} subject
 * @param {boolean} isAll
 */
function letterControls(filter, subject, isAll) {
  /** @type {(method: string, target: string, verb: string) => () => Promise<string>} */
  const work = (method, target, verb) => async () => {
    const { changed, skipped, more } = await change(method, target + search(filter));
    const expired = skipped ? ` ${plural(skipped, "request")} had expired.` : "";
    return `${verb} ${plural(changed, "dead letter")}.${expired}${more ? " More are left: repeat this." : ""}`;
  };
  const suffix = isAll ? " all" : "";
  return [
    action(`Redrive${suffix}`, `(${subject})`, work("POST", "dead-letters/redrive", "Redrove"), {
      title: `Redrive ${subject}?`,
      text: "The function runs again with the same request.",
    }),
    action(`Purge${suffix}`, `(${subject})`, work("DELETE", "dead-letters", "Purged"), {
      title: `Purge ${subject}?`,
      text: "Request and last answer are deleted. This cannot be undone.",
      typed: isAll ? "purge" : undefined,
    }),
  ];
}
