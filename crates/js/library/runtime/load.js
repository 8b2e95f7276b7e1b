// Evaluates the program before the snapshot, as far as its result is the same for every call.
//
// The steps are the modules in their order, and then the requests of `warm-up`. If one asks for the time, randomness, a
// secret or I/O, the attempt is discarded, and the following attempts leave that step out. Each call evaluates such
// a module and all modules after it, which may depend on its side effects.

import { host } from "../host.js";
import { modules, openArtifact } from "./bundle.js";
import { deferHandlers, useHandlers } from "./call.js";
import { prepareCalls } from "./handlers.js";
import { cyclesLastOrder, evaluationOrder } from "./module-order.js";
import { compileModules } from "./modules.js";
import { buildRouters, watchRouters } from "./routers.js";
import { applySettings, settings } from "./settings.js";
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
    const { warmUp = [], ...given } = JSON.parse(settingsLine);
    applySettings(given);
    const program = openArtifact(input.slice(hintsLine.length + settingsLine.length + 2));
    compileModules();
    prepareCalls(program);
    // By this sign of a runtime with only Web APIs, libraries such as Hono know that variables are in `process.env`.
    if (!settings.isWorker) Reflect.set(globalThis, "EdgeRuntime", "onrush");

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
  };
}

/**
 * @param {Attempt} attempt
 * @returns {Obstacle | undefined}
 */
function evaluateModules(attempt) {
  const { entry, order, end } = attempt;
  if (isEntryDeferred(attempt)) deferHandlers(entry);

  for (const step of order.slice(0, end).keys()) {
    const obstacle = evaluateStep(attempt, step);
    if (obstacle) return obstacle;
  }
  return undefined;
}

/** @param {Attempt} attempt */
function isEntryDeferred({ order, end }) {
  return end < order.length;
}

/**
 * @param {Attempt} attempt
 * @param {number} step
 * @returns {Obstacle | undefined}
 */
function evaluateStep(attempt, step) {
  const { entry, order } = attempt;
  const name = order[step];
  const namespace = evaluateModule(name, name === entry);
  const taint = host.taint();
  if (!taint) {
    if (namespace && name === entry) buildRouters(namespace);
    return undefined;
  }
  if (namespace) checkModules(order.slice(step + 1), entry);
  return { step, blocksRest: true, warning: describeDeferral(attempt, name, taint) };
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
 */
function describeDeferral({ entry, requests }, name, taint) {
  const others = name === entry ? "" : ", with the modules after it";
  const loss = requests.length > 0 ? ", and `warm-up` has no effect" : "";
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
