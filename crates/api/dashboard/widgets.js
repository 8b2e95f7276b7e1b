// The parts that pages are made of.

import { events, getChosen, messageOf } from "./api.js";
import { fill, h } from "./dom.js";
import { duration, fullName, number, shortName } from "./format.js";
import { liveCell } from "./live.js";

/**
 * The heading of a page, with controls beside it.
 * @param {Child} title
 * @param {Child[]} controls
 */
export const heading = (title, ...controls) =>
  h("div", { class: "heading" }, h("h1", { tabindex: -1 }, title), h("div", { class: "row" }, controls));

/** @param {string} title @param {Child[]} content */
export const card = (title, ...content) => h("section", { class: "card" }, h("h2", {}, title), content);

/** A card with a title from its page. @param {Child[]} content */
export const panel = (...content) => h("div", { class: "card" }, content);

/** A second line in a cell. @param {Child[]} content */
export const below = (...content) => h("small", { class: "below" }, content);

/** A remark, or what to do while there is nothing to show. `Backticks` mark commands. @param {string} text */
export const hint = (text) =>
  h(
    "p",
    { class: "hint" },
    text.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : part)),
  );

/** @param {Child} text */
export const failure = (text) => h("p", { class: "failure", role: "alert" }, text);

/** @param {string} href @param {Child} text */
export const link = (href, text) => h("a", { href }, text);

/** @param {string} href @param {string} text */
export const buttonLink = (href, text) => h("a", { href, class: "button" }, text);

/** @param {string} name `name.namespace` */
export const functionLink = (name) => link(`#/functions/${name}`, shortName(name));

/** Ids begin with their time, so the end tells them apart. @param {string} id */
export const idLink = (id, page = "calls") => h("a", { href: `#/${page}/${id}`, class: "id" }, id.slice(-8));

const TONES = {
  good: ["ready", "finished", "active", "newest", "valid"],
  bad: ["dead", "failed", "failing", "expired"],
  warn: ["draining", "cordoned", "starting", "paused", "connecting", "held", "retrying", "expiring", "ordering"],
};

/** @param {string} state */
export const toneOf = (state) => Object.entries(TONES).find(([, states]) => states.includes(state))?.[0];

/**
 * A state as a word, a shape and a colour.
 * @param {string} state
 * @param {string} [tone]
 */
export function badge(state, tone = toneOf(state)) {
  return h("span", { class: `badge ${tone ?? ""}` }, state);
}

/** Names with values; those without one are left out. @param {Record<string, Child>} values */
export function facts(values) {
  const known = Object.entries(values).filter(([, value]) => value || value === 0);
  return h(
    "dl",
    {},
    known.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))),
  );
}

/**
 * On narrow screens, the rows of a `stacked` table become blocks, and one of `numbers` loses its minor columns.
 * @template Row
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 * @param {string} ifEmpty
 */
export function table(rows, columns, ifEmpty, layout = "stacked") {
  if (!rows.length) return hint(ifEmpty);
  const titles = columns.map((column) => h("th", { scope: "col", class: column.class }, h("span", {}, column.title)));
  const cells = (/** @type {Row} */ row) =>
    columns.map((column) => h("td", { class: column.class, "data-title": column.title }, column.cell(row)));
  return h(
    "table",
    { class: layout },
    h("thead", {}, h("tr", {}, titles)),
    h(
      "tbody",
      {},
      rows.map((row) => h("tr", {}, cells(row))),
    ),
  );
}

/**
 * Columns with the live numbers of each row.
 * @template Row
 * @param {(row: Row) => CallNumbers | null | undefined} read
 * @returns {Column<Row>[]}
 */
export const numberColumns = (read) => [
  { title: "Calls/s", class: "number minor", cell: (row) => liveCell(() => number(read(row)?.calls_per_s)) },
  { title: "Failed/s", class: "number minor", cell: (row) => liveCell(() => number(read(row)?.errors_per_s)) },
  { title: "p99", class: "number minor", cell: (row) => liveCell(() => duration(read(row)?.p99_ms)) },
];

/** Phases as bars on one axis of time. @param {Phase[]} phases @param {number} totalMs */
export function waterfall(phases, totalMs) {
  const rows = phases.map(({ name, detail, startMs, ms }) => {
    const bar = h("i");
    bar.style.marginLeft = `${Math.min(99, (100 * startMs) / totalMs)}%`;
    bar.style.width = `${(100 * ms) / totalMs}%`;
    return h("li", {}, h("span", {}, name, h("small", {}, detail)), h("div", {}, bar), h("span", {}, duration(ms)));
  });
  return h("ol", { class: "phases" }, rows);
}

/**
 * Links to the first and the next page of a list.
 * @param {string | null | false} [first]
 * @param {string | false} [next]
 */
export const pager = (first, next) =>
  first || next
    ? h("p", { class: "row" }, first ? link(first, "First page") : null, next ? link(next, "Next page") : null)
    : null;

/**
 * A block with data of the API. It is read again after changes, and drawn again if it differs.
 * @template T
 * @param {AbortSignal} signal
 * @param {() => Promise<T>} read
 * @param {(data: T) => Child} draw
 * @param {number} [everyMs] for data that changes by itself
 */
export function loaded(signal, read, draw, everyMs) {
  const block = h("div", { "aria-busy": "true" }, hint("Loading…"));
  let drawn = "";
  let newest = 0;
  let timer = 0;
  const load = async () => {
    const request = ++newest;
    clearTimeout(timer);
    const outcome = await read().then(
      (data) => ({ data }),
      (error) => ({ error: messageOf(error) }),
    );
    if (signal.aborted || request !== newest) return;
    const key = JSON.stringify(outcome);
    if (key !== drawn) fill(block, "data" in outcome ? draw(outcome.data) : failure(outcome.error));
    drawn = key;
    block.removeAttribute("aria-busy");
    if (everyMs && !document.hidden) timer = setTimeout(load, everyMs);
  };
  events.addEventListener("changed", load, { signal });
  document.addEventListener("visibilitychange", () => document.hidden || load(), { signal });
  signal.addEventListener("abort", () => clearTimeout(timer));
  load();
  return block;
}

/** @param {string} label @param {HTMLElement} control */
export const field = (label, control) => h("label", { class: "field" }, h("span", {}, label), control);

/** @param {string} label @param {HTMLInputElement} control */
export const option = (label, control) => h("label", { class: "option" }, control, label);

/** @param {Record<string, string | boolean>} attributes */
export const textInput = (attributes = {}) =>
  h("input", { autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes });

/**
 * A field for the name of a function. It suggests names, but a token without `read` can still type one.
 * @param {AbortSignal} signal
 * @param {string} value
 */
export function functionField(signal, value, required = true) {
  const input = textInput({ list: "function-names", value: shortName(value), required, placeholder: "name.namespace" });
  const names = h("datalist", { id: "function-names" });
  const suggest = (/** @type {Named[]} */ functions) =>
    fill(
      names,
      functions.map((named) => h("option", { value: shortName(fullName(named)) })),
    );
  getChosen("functions", signal).then(suggest, () => {});
  return { input, element: [field("Function", input), names] };
}
