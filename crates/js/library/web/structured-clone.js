// `structuredClone` of the HTML Standard.

import { isInterfaceInstance, isObject, requireArguments, toDictionary, toSequence } from "./idl.js";
import { cloneRegistered } from "./structured-clone/registry.js";
import { findViewClass } from "./structured-clone/views.js";

/** @typedef {Map<object, object>} Copies The copy of each object that was visited, which preserves cycles. */

const ERRORS = [Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];
const WRAPPERS = [Boolean, Number, String, BigInt];
/** Their instances have state that cannot be copied. */
const OPAQUE = [Promise, Symbol, WeakMap, WeakSet, WeakRef, FinalizationRegistry, SharedArrayBuffer];

/** @param {[value?: unknown, options?: unknown]} parameters */
export function structuredClone(...parameters) {
  requireArguments(parameters.length, 1, "structuredClone");
  if (parameters[1] === undefined) return clone(parameters[0], new Map());
  const { transfer = [] } = toDictionary(parameters[1], "the options");
  const buffers = toSequence(transfer, "transfer").map(toTransferable);
  if (new Set(buffers).size < buffers.length) throw refuse("an ArrayBuffer is listed twice in transfer");

  // The buffers are copied like any others, so that a failure leaves them intact.
  const copy = clone(parameters[0], new Map());
  for (const buffer of buffers) toTransferable(buffer).transfer(0);
  return copy;
}
Object.defineProperty(structuredClone, "length", { value: 1 });

/** @param {string} message */
function refuse(message) {
  return new DOMException(message, "DataCloneError");
}

/** @param {unknown} value */
function toTransferable(value) {
  if (!isObject(value)) throw new TypeError("transfer must contain objects");
  if (!(value instanceof ArrayBuffer)) throw refuse("only an ArrayBuffer can be transferred");
  if (value.detached) throw refuse("a detached ArrayBuffer cannot be transferred");
  return value;
}

/**
 * @param {unknown} value
 * @param {Copies} copies
 * @returns {unknown}
 */
function clone(value, copies) {
  if (typeof value !== "object" || value === null) {
    if (typeof value === "symbol" || typeof value === "function") throw refuse(`a ${typeof value} cannot be cloned`);
    return value;
  }
  const known = copies.get(value);
  if (known) return known;

  const isPlain = Object.getPrototypeOf(value) === Object.prototype;
  const special = isPlain || Array.isArray(value) ? undefined : cloneSpecial(value, copies);
  const copy = special ?? (Array.isArray(value) ? new Array(value.length) : {});
  copies.set(value, copy);
  if (special) cloneContents(value, copy, copies);
  else cloneProperties(value, copy, copies);
  return copy;
}

/**
 * Copies an object with internal state, without what could refer back to it. Undefined for an ordinary object.
 * @param {object} value
 * @param {Copies} copies
 * @returns {object | undefined}
 */
function cloneSpecial(value, copies) {
  if (ArrayBuffer.isView(value)) return cloneView(value, copies);
  if (value instanceof ArrayBuffer) return cloneBuffer(value);
  if (value instanceof Date) return new Date(value);
  if (value instanceof RegExp) return new RegExp(value.source, value.flags);
  if (value instanceof Map) return new Map();
  if (value instanceof Set) return new Set();
  if (value instanceof DOMException) return new DOMException(value.message, value.name);
  if (value instanceof Error) return cloneError(value);
  const Wrapper = WRAPPERS.find((Class) => value instanceof Class);
  if (Wrapper) return Object(Reflect.apply(Wrapper.prototype.valueOf, value, []));

  const registered = cloneRegistered(value);
  if (!registered && (isInterfaceInstance(value) || OPAQUE.some((Class) => value instanceof Class))) {
    throw refuse(`${Object.prototype.toString.call(value)} cannot be cloned`);
  }
  return registered;
}

/** @param {ArrayBuffer} buffer */
function cloneBuffer(buffer) {
  if (buffer.detached) throw refuse("a detached ArrayBuffer cannot be cloned");
  const copy = new ArrayBuffer(buffer.byteLength, buffer.resizable ? { maxByteLength: buffer.maxByteLength } : {});
  new Uint8Array(copy).set(new Uint8Array(buffer));
  return copy;
}

/**
 * @param {ArrayBufferView} view
 * @param {Copies} copies
 */
function cloneView(view, copies) {
  const buffer = /** @type {ArrayBuffer} */ (clone(view.buffer, copies));
  if (buffer.resizable && isOutOfBounds(view)) throw refuse("a view that exceeds its buffer cannot be cloned");
  const View = findViewClass(view);
  // Whether a view tracks its buffer's length cannot be read. One that reaches the end is assumed to.
  const isTracking = buffer.resizable && view.byteOffset + view.byteLength === buffer.byteLength;
  return new View(buffer, view.byteOffset, isTracking ? undefined : view.byteLength / (View.BYTES_PER_ELEMENT ?? 1));
}

/** @param {ArrayBufferView} view */
function isOutOfBounds(view) {
  try {
    if (view instanceof DataView) view.byteLength;
    else Uint8Array.prototype.at.call(view, 0);
    return false;
  } catch {
    return true;
  }
}

/** @param {Error} error */
function cloneError(error) {
  const { name, stack } = error;
  const Class = ERRORS.find((candidate) => candidate.name === name) ?? Error;
  const message = Object.getOwnPropertyDescriptor(error, "message");
  const copy = new Class(message && "value" in message ? `${message.value}` : undefined);
  if (typeof stack === "string") defineValue(copy, "stack", stack, false);
  return copy;
}

/**
 * Entries that a getter adds or removes meanwhile make no difference.
 * @param {object} value
 * @param {object} copy
 * @param {Copies} copies
 */
function cloneContents(value, copy, copies) {
  if (value instanceof Map && copy instanceof Map) {
    for (const [key, item] of [...Map.prototype.entries.call(value)]) copy.set(clone(key, copies), clone(item, copies));
  } else if (value instanceof Set && copy instanceof Set) {
    for (const item of [...Set.prototype.values.call(value)]) copy.add(clone(item, copies));
  } else if (value instanceof Error && Object.hasOwn(value, "cause")) {
    defineValue(copy, "cause", clone(value.cause, copies), false);
  }
}

/**
 * @param {object} value
 * @param {object} copy
 * @param {Copies} copies
 */
function cloneProperties(value, copy, copies) {
  const source = /** @type {Record<string, unknown>} */ (value);
  const target = /** @type {Record<string, unknown>} */ (copy);
  const keys = Object.keys(source);
  for (let index = 0; index < keys.length; index += 1) {
    const key = keys[index];
    if (!Object.hasOwn(source, key)) continue;
    let item = source[key];
    if (typeof item !== "string" && typeof item !== "number") item = clone(item, copies);
    // An assignment is much faster, but would call an inherited setter.
    if (key in target) defineValue(target, key, item, true);
    else target[key] = item;
  }
}

/**
 * Unlike an assignment, it also works for the key `__proto__`.
 * @param {object} target
 * @param {string} key
 * @param {unknown} value
 * @param {boolean} enumerable
 */
function defineValue(target, key, value, enumerable) {
  Object.defineProperty(target, key, { value, enumerable, writable: true, configurable: true });
}
