// Timers and `performance`.

import { host } from "../host.js";
import { bindToContext } from "../runtime/async-context.js";
import { toDouble } from "./idl.js";

export { Performance, performance } from "./timers/performance.js";

/**
 * The engine's timer for each id. An interval keeps its id, but gets a new timer for each run.
 * @type {Map<number, number>}
 */
const timers = new Map();
let lastId = 0;

/**
 * @param {unknown} callback
 * @param {unknown} delay
 * @param {unknown[]} parameters
 */
export function setTimeout(callback, delay = 0, ...parameters) {
  return startTimer(callback, delay, parameters, false);
}

/**
 * @param {unknown} callback
 * @param {unknown} delay
 * @param {unknown[]} parameters
 */
export function setInterval(callback, delay = 0, ...parameters) {
  return startTimer(callback, delay, parameters, true);
}

/**
 * @param {unknown} callback
 * @param {unknown[]} parameters
 */
export function setImmediate(callback, ...parameters) {
  return startTimer(callback, 0, parameters, false);
}

/** @param {unknown} id */
export function clearTimeout(id = 0) {
  const key = toDouble(id) | 0;
  const timer = timers.get(key);
  if (timer !== undefined) host.cancelTimer(timer);
  timers.delete(key);
}

/** @param {unknown} id */
export function clearInterval(id = 0) {
  clearTimeout(id);
}

/** @param {unknown} id */
export function clearImmediate(id = 0) {
  clearTimeout(id);
}

/**
 * @param {unknown} callback
 * @param {unknown} delay
 * @param {unknown[]} parameters
 * @param {boolean} repeats
 * @returns {number}
 */
function startTimer(callback, delay, parameters, repeats) {
  if (typeof callback !== "function") throw new TypeError("a timer's callback must be a function");
  const milliseconds = Math.max(0, toDouble(delay) | 0);
  const bound = bindToContext(callback);
  lastId += 1;
  const id = lastId;

  const schedule = () => timers.set(id, host.startTimer(milliseconds, run));
  const run = () => {
    try {
      Reflect.apply(bound, globalThis, parameters);
    } finally {
      if (repeats && timers.has(id)) schedule();
      else timers.delete(id);
    }
  };
  schedule();
  return id;
}
