// Evaluates the program before the snapshot, as far as its result is the same for every call.
//
// The steps are the modules in their order, and then the requests of `warm-up`. If one asks for the time, randomness, a
// secret or I/O, the attempt is discarded, and the following attempts leave that step out. Each call evaluates the
// modules that were left out.

import { host } from "../host.js";
import { modules, openArtifact } from "./bundle.js";
import { deferHandlers, prepareCalls, useHandlers } from "./call.js";
import { hasSideEffects, listGlobals, withImporters } from "./deferral.js";
import { cyclesLastOrder, evaluationOrder } from "./module-order.js";
import { compileModules } from "./modules.js";
import { buildRouters, watchRouters } from "./routers.js";
import { applySettings } from "./settings.js";
import { describeException } from "./stack-trace.js";
import { runWarmUp } from "./warm-up.js";

/** @typedef {import("../host-api").Taint} Taint */
/** @typedef {import("./warm-up.js").WarmUpRequest} WarmUpRequest */

/**
 * Why an attempt is discarded.
 * @typedef {object} Obstacle
 * @property {number} step
 * @property {boolean} blocksRest Whether all later steps have to be left out too.
 * @property {string} warning
 */

/**
 * @typedef {object} Attempt
 * @property {string} entry
 * @property {string[]} order The modules, of which the entry is the last.
 * @property {WarmUpRequest[]} requests
 * @property {number[]} omitted The steps that have ended earlier attempts.
 * @property {number} end The first step from which on all are left out.
 * @property {boolean} isLastChance Whether the next attempt must succeed.
 * @property {boolean} mayReorder Early bundles rely on all modules running in their order.
 */

/** One less than `MAX_ATTEMPTS` in `onrush-wasm`. */
const MAX_DISCARDED_ATTEMPTS = 7;

/** @type {Record<Taint, string>} */
const ACTIONS = {
  time: "reads the clock",
  randomness: "uses random numbers",
  timer: "starts a timer",
  request: "sends a request",
  secret: "reads a secret",
};

/**
 * Returns 0 if the memory is ready for the snapshot. Otherwise the result is a hint for the following attempts: twice
 * the number of a step, counted from 1, and one more if it blocks the rest.
 * @param {string} input A line with the earlier hints, a line with the settings, and the artifact.
 * @returns {number}
 */
export function loadProgram(input) {
  try {
    const [hintsLine, settingsLine] = input.split("\n", 2);
    const { warmUp = [], ...settings } = JSON.parse(settingsLine);
    applySettings(settings);
    const program = openArtifact(input.slice(hintsLine.length + settingsLine.length + 2));
    compileModules();
    prepareCalls(program);

    const attempt = planAttempt(program, warmUp, JSON.parse(hintsLine));
    const obstacle = evaluateModules(attempt) ?? sendRequests(attempt);
    for (const module of modules.values()) module.code = "";
    if (!obstacle) return 0;

    host.takeOutput();
    host.print(obstacle.warning, true);
    return 2 * (obstacle.step + 1) + Number(obstacle.blocksRest);
  } catch (error) {
    return host.refuse(describeException(error));
  }
}

/**
 * @param {import("./bundle.js").Program} program
 * @param {WarmUpRequest[]} requests
 * @param {number[]} hints
 * @returns {Attempt}
 */
function planAttempt({ entry, standardOrder = false }, requests, hints) {
  const toStep = (/** @type {number} */ hint) => (hint >> 1) - 1;
  return {
    entry,
    order: standardOrder ? evaluationOrder(entry) : cyclesLastOrder(entry),
    requests,
    omitted: hints.map(toStep),
    end: Math.min(...hints.filter((hint) => hint % 2 === 1).map(toStep)),
    isLastChance: hints.length + 1 >= MAX_DISCARDED_ATTEMPTS,
    mayReorder: standardOrder,
  };
}

/**
 * @param {Attempt} attempt
 * @returns {Obstacle | undefined}
 */
function evaluateModules(attempt) {
  const { entry, order, omitted, end } = attempt;
  const steps = order.slice(0, end);
  const deferred = withImporters(steps.filter((_, step) => omitted.includes(step)));
  if (isEntryDeferred(attempt)) deferHandlers(entry);

  for (const [step, name] of steps.entries()) {
    if (step >= Math.min(...omitted) && deferred.has(name)) continue;
    const obstacle = evaluateStep(attempt, step);
    if (obstacle) return obstacle;
  }
  return undefined;
}

/** @param {Attempt} attempt */
function isEntryDeferred({ order, omitted }) {
  return omitted.some((step) => step < order.length);
}

/**
 * @param {Attempt} attempt
 * @param {number} step
 * @returns {Obstacle | undefined}
 */
function evaluateStep(attempt, step) {
  const { entry, order, omitted } = attempt;
  const name = order[step];
  const globals = listGlobals();
  let namespace;
  try {
    namespace = evaluateModule(name, name === entry);
  } catch (error) {
    const first = Math.min(...omitted);
    if (first > step) throw error;
    const warning = `${name} fails unless earlier modules have run, so each call evaluates all after ${order[first]}`;
    return { step: first, blocksRest: true, warning };
  }

  const taint = host.taint();
  if (!taint) {
    if (namespace && name === entry) buildRouters(namespace);
    return undefined;
  }
  const isIsolated = attempt.mayReorder && !attempt.isLastChance && namespace && !hasSideEffects(namespace, globals);
  if (namespace && omitted.length === 0) checkModules(order.slice(step + 1), entry);
  return { step, blocksRest: !isIsolated, warning: describeDeferral(attempt, name, taint, !isIsolated) };
}

/**
 * Goes on after a taint, so that the errors of later modules refuse the deploy.
 * @param {string[]} names
 * @param {string} entry
 */
function checkModules(names, entry) {
  for (const name of names) {
    if (!evaluateModule(name, name === entry)) return;
  }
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
    throw new Error(`${name}: the top level awaits a promise that never settles`);
  }
  return namespace;
}

/**
 * @param {Attempt} attempt
 * @param {string} name
 * @param {Taint} taint
 * @param {boolean} blocksRest
 */
function describeDeferral({ entry, requests, omitted }, name, taint, blocksRest) {
  const others = name === entry ? "" : `, with the modules ${blocksRest ? "after it" : "that import it"}`;
  const loss = requests.length > 0 && omitted.length === 0 ? ", and `warm-up` has no effect" : "";
  return (
    `${name} ${ACTIONS[taint]} at its top level, so each call evaluates it again${others}${loss}. ` +
    "Calls are faster if that happens inside the handler"
  );
}

/**
 * @param {Attempt} attempt
 * @returns {Obstacle | undefined}
 */
function sendRequests(attempt) {
  const { entry, order, requests, omitted, end, isLastChance } = attempt;
  if (isEntryDeferred(attempt)) return undefined;

  for (const [index, request] of requests.entries()) {
    const step = order.length + index;
    if (step >= end || omitted.includes(step)) continue;
    const failure = runWarmUp(request, entry);
    const taint = host.taint();
    if (!taint && !failure) continue;

    const action = taint === "request" ? "uses fetch, a binding or a cache" : taint && ACTIONS[taint];
    const advice = taint ? ". Choose a request that ends before that happens" : "";
    const omission = isLastChance ? "it and the requests after it are" : "it is";
    const warning = `warm-up: ${request.method} ${request.path} ${action ?? failure}, so ${omission} left out${advice}`;
    return { step, blocksRest: isLastChance, warning };
  }
  return undefined;
}
