// A period in the page's address, and the form that chooses it in local time.

import { form } from "./actions.js";
import { h } from "./dom.js";
import { field } from "./widgets.js";

export const HOUR_MS = 3_600_000;

/** The period of `?since=…&until=…`; by default the last hours. @param {URLSearchParams} query @param {number} hours */
export function readPeriod(query, hours) {
  const untilMs = Number(query.get("until")) || Math.ceil(Date.now() / 60_000) * 60_000;
  return { sinceMs: Number(query.get("since")) || untilMs - hours * HOUR_MS, untilMs };
}

/** @param {Period} period */
export const periodQuery = ({ sinceMs, untilMs }) => ({ since: String(sinceMs), until: String(untilMs) });

/** @param {number} ms */
function timeInput(ms) {
  const value = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
  return h("input", { type: "datetime-local", required: true, value });
}

/**
 * @param {string} verb
 * @param {Period} period
 * @param {(period: Period) => void} onChosen
 * @param {Child[]} fields
 */
export function periodForm(verb, period, onChosen, ...fields) {
  const [since, until] = [period.sinceMs, period.untilMs].map(timeInput);
  const choose = () => {
    const [sinceMs, untilMs] = [since, until].map(({ value }) => new Date(value).getTime());
    if (sinceMs >= untilMs) throw new Error("The start must be earlier than the end.");
    onChosen({ sinceMs, untilMs });
  };
  return form(verb, choose, field("From", since), field("Until", until), fields);
}
