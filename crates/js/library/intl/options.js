// Reads the options of `Intl`.

/** @typedef {Record<string, unknown>} Options */

const NO_OPTIONS = Object.freeze(Object.create(null));

/**
 * @param {unknown} options
 * @returns {Options}
 */
export function toOptions(options) {
  if (options === null) throw new TypeError("invalid options: expected an object, got null");
  return options === undefined ? NO_OPTIONS : Object(options);
}

/**
 * @param {Options} options
 * @param {string} name
 * @param {unknown[]} choices
 * @returns {string | undefined}
 */
export function readChoice(options, name, choices) {
  const value = options[name];
  if (value === undefined) return undefined;
  const text = `${value}`;
  if (choices.includes(text)) return text;
  throw new RangeError(`invalid or unavailable ${name} "${text}": expected ${choices.join(", ")}`);
}

/**
 * @param {Options} options
 * @param {string} name
 * @param {number} min
 * @param {number} max
 * @returns {number | undefined}
 */
export function readInteger(options, name, min, max) {
  const value = options[name];
  if (value === undefined) return undefined;
  const number = Number(value);
  if (number >= min && number <= max) return Math.floor(number);
  throw new RangeError(`invalid ${name} ${number}: expected ${min} to ${max}`);
}

/**
 * The result of `resolvedOptions`.
 * @param {Options} options
 */
export function withoutUndefined(options) {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
}
