// `console`, which writes to the function's log. Its methods do not use `this`, so they can be passed around.

import { host } from "../host.js";
import { format } from "../node/util/format.js";
import { inspect } from "../node/util/inspect.js";
import { currentRequest, noteError } from "../runtime/request-line.js";
import { drawTable } from "./console/table.js";

const INDENT = "  ";

let indentation = "";
/** @type {Map<string, number>} */
const counts = new Map();
/**
 * When each timer has started.
 * @type {Map<string, number>}
 */
const timers = new Map();

/**
 * @param {string} text
 * @param {boolean} isError
 */
function write(text, isError = false) {
  host.print(indentation ? `${indentation}${text.replaceAll("\n", `\n${indentation}`)}` : text, isError);
  const line = isError ? noteError(currentRequest, text) : "";
  if (line) host.print(line, true);
}

/** @param {unknown[]} values */
function log(...values) {
  write(format(...values));
}

/** @param {unknown[]} values */
function error(...values) {
  write(format(...values), true);
}

/** @param {unknown[]} labels */
function group(...labels) {
  if (labels.length > 0) log(...labels);
  indentation += INDENT;
}

/**
 * @param {string} label
 * @param {unknown[]} values
 */
function timeLog(label = "default", ...values) {
  const start = timers.get(`${label}`);
  if (start === undefined) error(`the timer "${label}" does not exist`);
  else log("%s: %sms", label, Number((host.monotonicTime() - start).toFixed(3)), ...values);
}

/** For the methods that control a terminal or a debugger. */
function ignore() {}

export const console = {
  log,
  info: log,
  debug: log,
  dirxml: log,
  error,
  warn: error,
  group,
  groupCollapsed: group,
  timeLog,
  clear: ignore,
  profile: ignore,
  profileEnd: ignore,
  timeStamp: ignore,

  groupEnd() {
    indentation = indentation.slice(INDENT.length);
  },

  /** @param {unknown[]} values */
  trace(...values) {
    const frames = new Error().stack?.replace(/^.*/, "") ?? "";
    write(`Trace${values.length > 0 ? `: ${format(...values)}` : ""}${frames}`, true);
  },

  /**
   * @param {unknown} [condition]
   * @param {unknown[]} values
   */
  assert(condition, ...values) {
    if (!condition) write(`Assertion failed${values.length > 0 ? `: ${format(...values)}` : ""}`, true);
  },

  /**
   * @param {unknown} [value]
   * @param {object} [options]
   */
  dir(value, options) {
    write(inspect(value, { customInspect: false, ...options }));
  },

  /**
   * @param {unknown} [data]
   * @param {unknown[]} [columns]
   */
  table(data, columns) {
    log(typeof data === "object" && data !== null ? drawTable(data, columns) : data);
  },

  count(label = "default") {
    const count = (counts.get(`${label}`) ?? 0) + 1;
    counts.set(`${label}`, count);
    write(`${label}: ${count}`);
  },

  countReset(label = "default") {
    counts.delete(`${label}`);
  },

  time(label = "default") {
    if (timers.has(`${label}`)) error(`the timer "${label}" already exists`);
    else timers.set(`${label}`, host.monotonicTime());
  },

  timeEnd(label = "default") {
    timeLog(label);
    timers.delete(`${label}`);
  },
};
// The Console Standard requires an empty prototype, for compatibility.
Object.setPrototypeOf(console, {});
Object.defineProperty(console, Symbol.toStringTag, { value: "console", configurable: true });
