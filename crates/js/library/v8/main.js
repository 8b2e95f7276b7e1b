// Turns Deno into the engine `v8`: sets up the globals, evaluates the script, and serves its calls.

import { Cache, CacheStorage, caches } from "../runtime/caches.js";
import { findHandlers, prepareCalls } from "../runtime/handlers.js";
import * as identityStreams from "../runtime/identity-streams.js";
import { noteError } from "../runtime/request-line.js";
import { applySettings, processVariables } from "../runtime/settings.js";
import { describeException, formatStack, withCaller } from "../runtime/stack-trace.js";
import { noteOwnStream } from "./bodies.js";
import { nameModules } from "./bundle.js";
import { currentCall, runOutsideCalls, tagLines } from "./call.js";
import { Deno } from "./deno.js";
import { SECRET_PREFIX } from "./host.js";
import { serve } from "./serve.js";
import { fetch } from "./transport.js";
import { finishWork } from "./work.js";

export { evaluators, namespaces } from "./commonjs.js";

/** What Deno prints at a higher level goes to standard error. */
const INFO_LEVEL = 1;

/**
 * Parts of Deno's errors that mislead here, each with its replacement.
 * @type {[RegExp, string][]}
 */
const MESSAGES = [
  [/, run again with the --allow-net flag/g, "; list the host in `egress`"],
  [/, run again with the --allow-\w+ flag/g, ", which scripts do not have"],
];

class FixedLengthStream extends identityStreams.FixedLengthStream {
  /** @param {ConstructorParameters<typeof identityStreams.FixedLengthStream>} parameters */
  constructor(...parameters) {
    super(...parameters);
    noteOwnStream();
  }
}

/**
 * @param {{ entry: string, isServiceWorker: boolean, settings: string }} program
 * @param {() => Promise<Record<string, unknown>>} importEntry
 */
export async function start(program, importEntry) {
  defineGlobals();
  handleEvents();
  try {
    applySettings(JSON.parse(program.settings));
    replaceEnvironment();
    prepareCalls(program);
    serve(findHandlers(await importEntry(), program.entry));
  } catch (error) {
    console.error(nameModules(describeException(error)));
    Deno.exit(1);
  }
}

const denoSetInterval = globalThis.setInterval;

/**
 * An interval outlasts the call that starts it, however that call ends.
 * @param {Parameters<typeof denoSetInterval>} parameters
 */
function setInterval(...parameters) {
  return runOutsideCalls(() => denoSetInterval(...parameters));
}

function defineGlobals() {
  const globals = { ...identityStreams, Cache, CacheStorage, caches, FixedLengthStream, fetch: withCaller(fetch) };
  for (const [name, value] of Object.entries({ ...globals, setInterval })) {
    Object.defineProperty(globalThis, name, { value, writable: true, configurable: true });
  }
  // By these, libraries recognize a browser. Their data would also be lost with the process.
  for (const name of ["localStorage", "sessionStorage"]) Reflect.deleteProperty(globalThis, name);
  Reflect.set(Error, "prepareStackTrace", formatStack);

  const { Console, core } = Deno[Deno.internal];
  /** @type {(text: string, level: number) => void} */
  const print = (given, level) => {
    const text = level > INFO_LEVEL ? explainErrors(given) : given;
    const call = level > INFO_LEVEL ? currentCall() : undefined;
    const line = call ? noteError(call, text) : "";
    core.print(tagLines(line ? `${text}${line}\n` : text), level > INFO_LEVEL);
  };
  Object.assign(console, new Console(print));
}

/** @param {string} text */
function explainErrors(text) {
  return MESSAGES.reduce((result, [pattern, replacement]) => result.replace(pattern, replacement), text);
}

function handleEvents() {
  // Deno would exit, which fails the other calls of the process.
  addEventListener("error", (event) => {
    event.preventDefault();
    console.error("uncaught exception:", event.error);
  });
  addEventListener("unhandledrejection", (event) => {
    event.preventDefault();
    console.error("unhandled rejection:", event.reason);
  });
  Deno.addSignalListener("SIGTERM", () => finishWork().then(() => Deno.exit()));
}

/** Gives `process.env` the function's variables. Deno has read its own by now, except for the proxy of the sandbox. */
function replaceEnvironment() {
  for (const name of Object.keys(Deno.env.toObject())) {
    if (name.startsWith(SECRET_PREFIX) || !/_proxy$|^TZ$/i.test(name)) Deno.env.delete(name);
  }
  for (const [name, value] of Object.entries(processVariables)) Deno.env.set(name, value ?? "");
}
