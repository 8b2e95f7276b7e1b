// Lines of a function's log, the oldest first: those of one call, around a time, and of a period.

import { pathOf, search } from "../api.js";
import { h } from "../dom.js";
import { time, timeOfId } from "../format.js";
import { periodQuery } from "../period.js";
import { readLines } from "../stream.js";
import { hint, link, loaded } from "../widgets.js";

export const SHOWN_LINES = 500;
/** The most lines that the page reads of each node to find those of a call. */
export const MAX_TAIL = 10_000;
/** A line can reach the node this long after the response. */
const LATE_MS = 300;
const AROUND_MS = 30_000;

/** @param {LogLine} line */
const originOf = ({ at_ms, node, invocation, stream }) =>
  [time(at_ms), node, invocation?.slice(-8), stream].filter(Boolean);

/**
 * A line with the origin of the line before it continues that line, as in a traceback.
 * @param {string} name the function
 * @param {LogLine[]} lines
 * @param {LogLine} [previous]
 */
export const logLines = (name, lines, previous) =>
  lines.map((line, index) => {
    const before = lines[index - 1] ?? previous;
    const [when, ...rest] = originOf(line);
    const isContinued = before && originOf(before).join() === originOf(line).join();
    return h(
      "li",
      { class: `${line.stream === "stdout" ? "" : "error"} ${isContinued ? "continued" : ""}` },
      h("small", {}, link(`#/logs/${name}?at=${line.at_ms}`, when), `  ${rest.join("  ")}`),
      h("span", {}, line.text),
    );
  });

/** @param {Child[]} lines */
export const logList = (...lines) => h("ol", { class: "log", tabindex: 0, "aria-label": "Log lines" }, lines);

/**
 * @param {AbortSignal} signal
 * @param {string} name
 * @param {Period} period
 * @param {(line: LogLine) => boolean} isWanted
 */
async function readNewest(signal, name, { sinceMs, untilMs }, isWanted) {
  /** @type {LogLine[]} */
  const lines = [];
  let count = 0;
  const query = `tail=${MAX_TAIL}&since_ms=${Math.floor(sinceMs)}&until_ms=${Math.ceil(untilMs)}`;
  await readLines(`${pathOf(name)}/logs?${query}`, signal, (line) => {
    count++;
    if (isWanted(line)) lines.push(line);
  });
  return { lines: lines.sort((a, b) => a.at_ms - b.at_ms), isCut: count >= MAX_TAIL };
}

/** @param {boolean} isCut */
const cutHint = (isCut) =>
  isCut && hint(`Lines may be missing: the function has written more than ${MAX_TAIL}. Its whole log has them.`);

/**
 * The lines with a call's id, and the lines without any id from the time of its attempts.
 * @param {AbortSignal} signal
 * @param {string} name the function
 * @param {string} id the call
 * @param {Span[]} spans
 */
export function callLog(signal, name, id, spans) {
  const isWanted = (/** @type {LogLine} */ { invocation, at_ms }) =>
    invocation ? invocation === id : spans.some(({ fromMs, toMs }) => at_ms >= fromMs && at_ms <= toMs + LATE_MS);
  const read = async () => {
    await new Promise((resume) => setTimeout(resume, LATE_MS));
    const sinceMs = Math.min(timeOfId(id), ...spans.map(({ fromMs }) => fromMs));
    return readNewest(signal, name, { sinceMs, untilMs: Number.MAX_SAFE_INTEGER }, isWanted);
  };
  return loaded(signal, read, ({ lines, isCut }) => {
    const list = logList(logLines(name, lines.slice(-SHOWN_LINES)));
    requestAnimationFrame(() => list.scrollTo(0, list.scrollHeight));
    return [
      lines.some((line) => !line.invocation) &&
        hint("Lines without an id were written around the time of an attempt, and can be from other calls."),
      cutHint(isCut),
      lines.length ? list : hint("The log has no line from this call."),
      h("p", {}, link(`#/logs/${name}`, "The whole log")),
    ];
  });
}

/** @param {AbortSignal} signal @param {string} name @param {number} atMs */
export function logAround(signal, name, atMs) {
  const read = () => readNewest(signal, name, { sinceMs: atMs - AROUND_MS, untilMs: atMs + AROUND_MS }, () => true);
  return loaded(signal, read, ({ lines, isCut }) => {
    const found = lines.findIndex((line) => line.at_ms >= atMs);
    const first = Math.max(0, found - SHOWN_LINES / 2);
    const items = logLines(name, lines.slice(first, first + SHOWN_LINES));
    items[found - first]?.classList.add("found");
    requestAnimationFrame(() => items[found - first]?.scrollIntoView({ block: "center" }));
    return [
      cutHint(isCut),
      lines.length ? logList(items) : hint("The log has no line from this time."),
      h("p", {}, link(`#/logs/${name}`, "The whole log")),
    ];
  });
}

/**
 * One page of the lines of a period.
 * @param {AbortSignal} signal
 * @param {string} name
 * @param {Period} period
 * @param {string} grep
 * @param {number} skip how many lines of the period's first millisecond earlier pages have shown
 */
export function logOfPeriod(signal, name, { sinceMs, untilMs }, grep, skip) {
  const read = async () => {
    /** @type {LogLine[]} */
    const lines = [];
    const full = new AbortController();
    const query = search({ since_ms: String(sinceMs), until_ms: String(untilMs), grep });
    const add = (/** @type {LogLine} */ line) => lines.push(line) > skip + SHOWN_LINES && full.abort();
    await readLines(`${pathOf(name)}/logs${query}`, AbortSignal.any([signal, full.signal]), add).catch((error) => {
      if (!full.signal.aborted) throw error;
    });
    return lines;
  };
  return loaded(signal, read, (lines) => {
    const next = lines[skip + SHOWN_LINES];
    const shown = lines.slice(skip, skip + SHOWN_LINES);
    const seen = next && String(skip + SHOWN_LINES - lines.findIndex((line) => line.at_ms === next.at_ms));
    const later = next && search({ ...periodQuery({ sinceMs: next.at_ms, untilMs }), grep, skip: seen });
    return [
      later ? hint(`These are ${SHOWN_LINES} lines, and the period has more.`) : null,
      shown.length ? logList(logLines(name, shown)) : hint("The log has no such line from this period."),
      h(
        "p",
        { class: "row" },
        later ? link(`#/logs/${name}${later}`, "Later lines") : null,
        link(`#/logs/${name}`, "The live log"),
      ),
    ];
  });
}
