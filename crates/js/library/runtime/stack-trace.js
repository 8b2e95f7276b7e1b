// Stack traces in V8's format, with the lines of the files that the function's author has written.

import { host } from "../host.js";
import { COMMONJS_PREFIX, modules } from "./bundle.js";

/**
 * @typedef {object} CallSite
 * @property {() => string | null} getFileName
 * @property {() => string | null} [getScriptNameOrSourceURL] Only in V8, where code from `eval` has no file name.
 * @property {() => boolean} [isAsync] Only in V8.
 * @property {() => string | null} getFunctionName
 * @property {() => number} getLineNumber
 * @property {() => number} getColumnNumber
 */

/** A frame of the library, or of Deno. The program's own files are never shown as URLs. */
const LIBRARY_FRAME = /(?: |\()(?:onrush|ext|node|file):/;
const FRAME = /\n {4}at .*/g;
const BRACE_OR_LOOP = /[{}]|\b(?:do(?=\s*\{)|(?:for|while)(?=\s*\())/g;

/** Set while an error is created only for its frames. */
let isCapturing = false;

/**
 * `Error.prepareStackTrace`. Frames outside of the program's modules are shown only if there are no others.
 * @param {Error} error
 * @param {CallSite[]} sites
 * @returns {string | CallSite[]}
 */
export function formatStack(error, sites) {
  if (isCapturing) return sites;
  const withFile = sites.filter(fileOf);
  const own = withFile.filter((site) => modules.has(fileOf(site)));
  const frames = (own.length > 0 ? own : withFile).map(formatFrame).join("");
  // The interruption of a top level cannot be caught, so this is the only place that learns where it was.
  if (host.isStopping()) {
    const place = own.length > 0 ? `${locateLoop(own[0])}: ` : "";
    const callers = own.slice(1).map(formatFrame).join("");
    host.refuse(`${place}the top level computes for longer than [tune.wasm] snapshot-time allows${callers}`);
  }
  return `${Error.prototype.toString.call(error)}${frames}`;
}

/**
 * Gives the errors of an asynchronous function the frames of its caller, which are gone when a request fails.
 * @template {Function} Operation
 * @param {Operation} operation
 * @returns {Operation}
 */
export function withCaller(operation) {
  /** @this {unknown} */
  function traced(/** @type {unknown[]} */ ...parameters) {
    const result = Reflect.apply(operation, this, parameters);
    if (!(result instanceof Promise)) return result;
    // Formatting would cost more than a read of a key.
    isCapturing = true;
    const origin = new Error();
    isCapturing = false;
    return result.catch((error) => {
      if (error instanceof Error && listOwnFrames(error.stack).every(isAwaiting)) addFrames(error, origin);
      throw error;
    });
  }
  const { name, length } = operation;
  return /** @type {never} */ (Object.defineProperties(traced, { name: { value: name }, length: { value: length } }));
}

/**
 * Applies `withCaller` to each method of a binding.
 * @template {{}} Binding
 * @param {Binding} binding
 */
export function withCallers(binding) {
  for (const [name, value] of Object.entries(binding)) {
    if (typeof value === "function") Reflect.set(binding, name, withCaller(value));
  }
  return binding;
}

/**
 * @param {Error} error
 * @param {Error} origin
 */
function addFrames(error, origin) {
  const frames = listOwnFrames(Array.isArray(origin.stack) ? formatStack(origin, origin.stack) : origin.stack);
  if (frames.length > 0) Reflect.set(error, "stack", `${Error.prototype.toString.call(error)}${frames.join("")}`);
}

/** @param {unknown} stack */
function listOwnFrames(stack) {
  return (String(stack).match(FRAME) ?? []).filter((frame) => !LIBRARY_FRAME.test(frame));
}

/** @param {string} frame */
function isAwaiting(frame) {
  return frame.includes(" at async ");
}

/** @param {CallSite} site */
function fileOf(site) {
  return site.getScriptNameOrSourceURL?.() ?? site.getFileName() ?? "";
}

/**
 * The text of any thrown value, with the frames of the program.
 * @param {unknown} thrown
 * @returns {string}
 */
export function describeException(thrown) {
  try {
    if (!(thrown instanceof Error)) return `uncaught ${JSON.stringify(thrown) ?? String(thrown)}`;
    return `${thrown}${listOwnFrames(thrown.stack).join("")}`;
  } catch {
    return "uncaught value that cannot be shown";
  }
}

/**
 * The class and the place of a thrown value, without its message, which may contain the function's data.
 * @param {unknown} thrown
 * @returns {string}
 */
export function summarizeException(thrown) {
  if (!(thrown instanceof Error)) return `a value of type ${typeof thrown}`;
  const place = /\n {4}at (?:.* \(|async )?([^\n()]+:\d+)\)?(?:\n|$)/.exec(listOwnFrames(thrown.stack).join(""))?.[1];
  return place ? `${thrown.name} at ${place}` : thrown.name;
}

/**
 * @param {CallSite} site
 * @returns {string}
 */
function formatFrame(site) {
  const place = locate(fileOf(site), site.getLineNumber(), site.getColumnNumber());
  const name = site.getFunctionName();
  return `\n    at ${site.isAsync?.() ? "async " : ""}${name ? `${name} (${place})` : place}`;
}

/**
 * QuickJS records no position for a loop itself, so it reports the statement before it. This finds the next loop in the
 * same block, if there is one.
 * @param {CallSite} site
 * @returns {string}
 */
function locateLoop(site) {
  const name = site.getFileName() ?? "";
  const lines = (modules.get(name)?.code ?? "").split("\n");
  let depth = 0;
  for (let line = site.getLineNumber(); line <= lines.length && depth >= 0; line++) {
    for (const { 0: token, index } of (lines[line - 1] ?? "").matchAll(BRACE_OR_LOOP)) {
      if (token === "{" || token === "}") depth += token === "{" ? 1 : -1;
      else if (depth === 0) return locate(name, line, index + 1);
    }
  }
  return locate(name, site.getLineNumber(), site.getColumnNumber());
}

/**
 * @param {string} file
 * @param {number} line
 * @param {number} compiledColumn
 * @returns {string}
 */
function locate(file, line, compiledColumn) {
  const { name = file, format, sources, lines } = modules.get(file) ?? {};
  const column = format === "cjs" && line === 1 ? Math.max(compiledColumn - COMMONJS_PREFIX.length, 1) : compiledColumn;
  const parts = lines?.[line - 1]?.split(",").map((part) => part.split(":").map(Number));
  const [, source, sourceLine] = parts?.findLast(([start]) => start <= column) ?? parts?.[0] ?? [];
  return sources && sourceLine ? `${sources[source]}:${sourceLine}` : `${name}:${line}:${column}`;
}
