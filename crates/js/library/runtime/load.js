// Evaluates the program before the snapshot, as far as its result is the same for every call.
//
// Modules are evaluated in order. If one asks for the time, randomness, a secret or I/O, the attempt is discarded. The
// next attempt stops before that module, and each call evaluates the rest.

import { host } from "../host.js";
import { modules, openArtifact } from "./bundle.js";
import { deferHandlers, prepareCalls, useHandlers } from "./call.js";
import { cyclesLastOrder, evaluationOrder } from "./module-order.js";
import { compileModules } from "./modules.js";
import { buildRouters, watchRouters } from "./routers.js";
import { applySettings } from "./settings.js";
import { describeException } from "./stack-trace.js";

/** @typedef {import("../host-api").Taint} Taint */

/** @type {Record<Taint, string>} */
const ACTIONS = {
  time: "reads the clock",
  randomness: "uses random numbers",
  timer: "starts a timer",
  request: "sends a request",
  secret: "reads a secret",
};

/**
 * Returns 0 if the memory is ready for the snapshot, and otherwise the hint for the next attempt.
 * @param {string} input The settings, a line feed, and the artifact.
 * @param {number} hint 0, or the position of the first module that must not be evaluated, counted from 1.
 * @returns {number}
 */
export function loadProgram(input, hint) {
  try {
    const lineEnd = input.indexOf("\n");
    applySettings(JSON.parse(input.slice(0, lineEnd)));
    const { entry, standardOrder } = openArtifact(input.slice(lineEnd + 1));
    compileModules();
    prepareCalls();

    const order = standardOrder ? evaluationOrder(entry) : cyclesLastOrder(entry);
    if (hint > 0) deferHandlers(entry);
    const nextHint = evaluate(hint > 0 ? order.slice(0, hint - 1) : order, entry);
    for (const module of modules.values()) module.code = "";
    return nextHint;
  } catch (error) {
    return host.refuse(describeException(error));
  }
}

/**
 * @param {string[]} order
 * @param {string} entry
 * @returns {number}
 */
function evaluate(order, entry) {
  let hint = 0;
  let warning = "";
  for (const [index, name] of order.entries()) {
    const namespace = evaluateModule(name, name === entry);
    const taint = host.taint();
    if (taint && hint === 0) {
      hint = index + 1;
      warning = describeTaint(name, taint);
    }
    if (!namespace) break;
    if (name === entry && hint === 0) buildRouters(namespace);
  }

  if (hint > 0) {
    host.takeOutput();
    host.print(warning, true);
  }
  return hint;
}

/**
 * Returns undefined if the outcome depends on something that only a call has.
 * @param {string} name
 * @param {boolean} isEntry
 * @returns {Record<string, unknown> | undefined}
 */
function evaluateModule(name, isEntry) {
  let namespace;
  try {
    namespace = host.importNow(name);
  } catch (error) {
    // The stand-in of a secret is no valid key, URL or JSON.
    if (host.taint() === "secret") return undefined;
    throw error;
  }

  if (namespace) {
    watchRouters(namespace);
    if (isEntry) useHandlers(namespace, name);
  } else if (!["timer", "request", "secret"].includes(host.taint() ?? "")) {
    host.refuse(`${name}: the top level awaits a promise that never settles`);
  }
  return namespace;
}

/**
 * @param {string} name
 * @param {Taint} taint
 * @returns {string}
 */
function describeTaint(name, taint) {
  return (
    `${name} ${ACTIONS[taint]} at its top level, so each call evaluates it again, with the modules after it. ` +
    "Calls are faster if that happens inside the handler"
  );
}
