// Web IDL: conversions of arguments, and the shape of interfaces.

import { bindToContext } from "../runtime/async-context.js";

const NO_MEMBERS = Object.freeze(Object.create(null));

/** @type {Set<object>} */
const interfacePrototypes = new Set();

/**
 * Gives a class the shape of an interface: enumerable members, and its name as `Symbol.toStringTag`.
 * @param {Function} Class
 */
export function defineInterface(Class) {
  makeEnumerable(Class, ["length", "name", "prototype"]);
  makeEnumerable(Class.prototype, ["constructor"]);
  Object.defineProperty(Class.prototype, Symbol.toStringTag, { value: Class.name, configurable: true });
  interfacePrototypes.add(Class.prototype);
}

/**
 * Whether `value` inherits from one of the library's interfaces.
 * @param {object} value
 * @returns {boolean}
 */
export function isInterfaceInstance(value) {
  const prototype = Object.getPrototypeOf(value);
  return prototype !== null && (interfacePrototypes.has(prototype) || isInterfaceInstance(prototype));
}

/**
 * @param {object} target
 * @param {string[]} exceptions
 */
function makeEnumerable(target, exceptions) {
  for (const name of Object.getOwnPropertyNames(target)) {
    if (!exceptions.includes(name)) Object.defineProperty(target, name, { enumerable: true });
  }
}

/** A base class that makes `this` an existing object, so that a subclass adds its private fields to that object. */
class Existing {
  /** @param {object} object */
  constructor(object) {
    // biome-ignore lint/correctness/noConstructorReturn: replacing `this` is the purpose of the class.
    return object;
  }
}

/**
 * The internal state of an interface's instances. It is private like a `#field`, but modules can share it.
 * @template T
 * @typedef {object} Slot
 * @property {<O extends object>(object: O, state: T | (() => T)) => O} attach A function creates the state at its
 *   first use.
 * @property {(value: unknown) => boolean} has
 * @property {(value: unknown) => T} get Throws a TypeError for anything but an instance.
 */

/**
 * @template T
 * @param {string} name The interface.
 * @returns {Slot<T>}
 */
export function createSlot(name) {
  class Holder extends Existing {
    /** @type {T | (() => T)} */
    #state;

    /**
     * @param {object} object
     * @param {T | (() => T)} state
     */
    constructor(object, state) {
      super(object);
      this.#state = state;
    }

    /** @type {Slot<T>} */
    static slot = {
      attach: (object, state) => new Holder(object, state) && object,
      has: (value) => typeof value === "object" && value !== null && #state in value,
      get(value) {
        if (typeof value !== "object" || value === null || !(#state in value)) {
          throw new TypeError(`expected an instance of ${name}`);
        }
        if (typeof value.#state === "function") value.#state = /** @type {() => T} */ (value.#state)();
        return value.#state;
      },
    };
  }
  return Holder.slot;
}

/**
 * For the constructors of interfaces that only the library instantiates.
 * @returns {never}
 */
export function refuseConstruction() {
  throw new TypeError("Illegal constructor");
}

/**
 * @param {number} count
 * @param {number} required
 * @param {string} operation
 */
export function requireArguments(count, required, operation) {
  if (count < required) throw new TypeError(`${operation}: expected at least ${required} argument(s), got ${count}`);
}

/**
 * @param {unknown} value
 * @returns {value is object}
 */
export function isObject(value) {
  return (typeof value === "object" && value !== null) || typeof value === "function";
}

/**
 * @param {unknown} value
 * @returns {string}
 */
export function toUsvString(value) {
  return `${value}`.toWellFormed();
}

/**
 * @param {unknown} value
 * @returns {string}
 */
export function toByteString(value) {
  const text = `${value}`;
  if (/[\u0100-\uffff]/.test(text)) throw new TypeError("expected a byte string, without characters above U+00FF");
  return text;
}

/**
 * A view of a `BufferSource`, not a copy. A detached buffer is empty.
 * @param {unknown} source
 * @returns {Uint8Array<ArrayBuffer>}
 */
export function toBytes(source) {
  if (source instanceof Uint8Array) return /** @type {Uint8Array<ArrayBuffer>} */ (source);
  const isView = ArrayBuffer.isView(source);
  if (!isView && !(source instanceof ArrayBuffer || source instanceof SharedArrayBuffer)) {
    throw new TypeError("expected an ArrayBuffer, a typed array or a DataView");
  }
  const buffer = /** @type {ArrayBuffer} */ (isView ? source.buffer : source);
  if (buffer.detached) return new Uint8Array(0);
  return isView ? new Uint8Array(buffer, source.byteOffset, source.byteLength) : new Uint8Array(buffer);
}

/**
 * Undefined and null have no members. The caller reads the members in alphabetical order, each once.
 * @param {unknown} value
 * @param {string} name
 * @returns {Record<string, unknown>}
 */
export function toDictionary(value, name) {
  if (value === undefined || value === null) return NO_MEMBERS;
  if (!isObject(value)) throw new TypeError(`${name} must be an object`);
  return /** @type {Record<string, unknown>} */ (value);
}

/**
 * @param {unknown} value
 * @param {string} name
 * @returns {unknown[]}
 */
export function toSequence(value, name) {
  if (!isObject(value)) throw new TypeError(`${name} must be an iterable object`);
  return [.../** @type {Iterable<unknown>} */ (value)];
}

/**
 * @param {unknown} value
 * @param {string} name
 * @returns {Function | undefined}
 */
export function toOptionalCallback(value, name) {
  if (value === undefined || typeof value === "function") return value;
  throw new TypeError(`${name} must be a function`);
}

/**
 * Optional members of a dictionary, in the given order. They run in the current context of `AsyncLocalStorage`.
 * @param {object} dictionary
 * @param {string[]} names
 * @returns {(Function | undefined)[]}
 */
export function readCallbacks(dictionary, names) {
  return names.map((name) => {
    const callback = toOptionalCallback(Reflect.get(dictionary, name), name);
    return callback && bindToContext(callback);
  });
}

/**
 * @template {string} T
 * @param {unknown} value
 * @param {T[]} choices
 * @param {string} name
 * @returns {T}
 */
export function toEnum(value, choices, name) {
  const text = /** @type {T} */ (`${value}`);
  if (!choices.includes(text)) throw new TypeError(`invalid ${name} "${text}": expected ${choices.join(", ")}`);
  return text;
}

/**
 * `unrestricted double`. Unlike `Number`, it refuses big integers.
 * @param {unknown} value
 * @returns {number}
 */
export function toDouble(value) {
  return +(/** @type {number} */ (value));
}

/**
 * `[EnforceRange] unsigned long long`.
 * @param {unknown} value
 * @param {string} name
 * @returns {number}
 */
export function toSize(value, name) {
  const size = Math.trunc(toDouble(value));
  if (!Number.isSafeInteger(size) || size < 0) throw new TypeError(`${name} must be a number from 0 to 2^53 - 1`);
  return Math.abs(size);
}
