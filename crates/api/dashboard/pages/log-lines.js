// Lines of a function's log, and those of one call.

import { pathOf } from "../api.js";
import { h } from "../dom.js";
import { time } from "../format.js";
import { readLines } from "../stream.js";
import { hint, loaded } from "../widgets.js";

/** @param {LogLine} line */
export const logLine = ({ at_ms, node, invocation, stream, text }) =>
  h(
    "li",
    { class: stream !== "stdout" && "error" },
    h("small", {}, [time(at_ms), node, invocation?.slice(-8), stream].filter(Boolean).join("  ")),
    h("span", {}, text),
  );

/**
 * @param {AbortSignal} signal
 * @param {string} name the function
 * @param {string} id the call
 */
export function callLog(signal, name, id) {
  const read = async () => {
    /** @type {LogLine[]} */
    const lines = [];
    await readLines(`${pathOf(name)}/logs?tail=1000`, signal, (line) => line.invocation === id && lines.push(line));
    return lines;
  };
  const draw = (/** @type {LogLine[]} */ lines) =>
    lines.length
      ? h("ol", { class: "log" }, lines.map(logLine))
      : hint("No recent line has the id of this call. Lines without an id are in the log of the function.");
  return loaded(signal, read, draw);
}
