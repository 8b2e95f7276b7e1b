// Rounds exact decimal numbers, as the options of `NumberFormat` and `PluralRules` say.

import { readChoice, readInteger } from "./options.js";

/** @typedef {import("./options.js").Options} Options */

/**
 * The value is `digits` times ten to the power of `exponent`. Only zero starts with a 0.
 * @typedef {{ isNegative: boolean, digits: string, exponent: number }} Decimal
 */

/** @typedef {{ integer: string, fraction: string }} Rounded */

/**
 * @typedef {object} DigitOptions In the order of `resolvedOptions`.
 * @property {number} minimumIntegerDigits
 * @property {number | undefined} minimumFractionDigits
 * @property {number | undefined} maximumFractionDigits
 * @property {number | undefined} minimumSignificantDigits
 * @property {number | undefined} maximumSignificantDigits
 * @property {number} roundingIncrement
 * @property {string} roundingMode
 * @property {string} roundingPriority
 * @property {string} trailingZeroDisplay
 */

const MAX_FRACTION_DIGITS = 100;
const MAX_SIGNIFICANT_DIGITS = 21;
const INCREMENTS = "1 2 5 10 20 25 50 100 200 250 500 1000 2000 2500 5000".split(" ");
const MODES = "ceil floor expand trunc halfCeil halfFloor halfExpand halfTrunc halfEven".split(" ");

/**
 * @param {Options} options
 * @param {number} defaultMin Of fraction digits, like `defaultMax`.
 * @param {number} defaultMax
 * @param {boolean} isCompact
 * @returns {DigitOptions}
 */
export function readDigitOptions(options, defaultMin, defaultMax, isCompact) {
  const increment = Number(readChoice(options, "roundingIncrement", INCREMENTS) ?? 1);
  let priority = readChoice(options, "roundingPriority", ["auto", "morePrecision", "lessPrecision"]) ?? "auto";
  const hasSignificant = (options.minimumSignificantDigits ?? options.maximumSignificantDigits) !== undefined;
  const hasFraction = (options.minimumFractionDigits ?? options.maximumFractionDigits) !== undefined;

  /** @type {number[]} */
  let fraction = [];
  /** @type {number[]} */
  let significant = [];
  if (priority === "auto" && isCompact && !hasSignificant && !hasFraction) {
    [fraction, significant, priority] = [[0, 0], [1, 2], "morePrecision"];
  } else {
    if (priority !== "auto" || hasSignificant) significant = readSignificantDigits(options);
    if (priority !== "auto" || !hasSignificant) {
      fraction = readFractionDigits(options, defaultMin, increment === 1 ? defaultMax : defaultMin);
    }
  }

  if (increment !== 1 && significant.length > 0) throw new TypeError("roundingIncrement needs only fraction digits");
  if (increment !== 1 && fraction[0] !== fraction[1]) {
    throw new RangeError("roundingIncrement needs equal minimumFractionDigits and maximumFractionDigits");
  }
  return {
    minimumIntegerDigits: readInteger(options, "minimumIntegerDigits", 1, MAX_SIGNIFICANT_DIGITS) ?? 1,
    minimumFractionDigits: fraction[0],
    maximumFractionDigits: fraction[1],
    minimumSignificantDigits: significant[0],
    maximumSignificantDigits: significant[1],
    roundingIncrement: increment,
    roundingMode: readChoice(options, "roundingMode", MODES) ?? "halfExpand",
    roundingPriority: priority,
    trailingZeroDisplay: readChoice(options, "trailingZeroDisplay", ["auto", "stripIfInteger"]) ?? "auto",
  };
}

/** @param {Options} options */
function readSignificantDigits(options) {
  const min = readInteger(options, "minimumSignificantDigits", 1, MAX_SIGNIFICANT_DIGITS) ?? 1;
  return [min, readInteger(options, "maximumSignificantDigits", min, MAX_SIGNIFICANT_DIGITS) ?? MAX_SIGNIFICANT_DIGITS];
}

/**
 * @param {Options} options
 * @param {number} defaultMin
 * @param {number} defaultMax
 */
function readFractionDigits(options, defaultMin, defaultMax) {
  const min = readInteger(options, "minimumFractionDigits", 0, MAX_FRACTION_DIGITS);
  const max = readInteger(options, "maximumFractionDigits", min ?? 0, MAX_FRACTION_DIGITS);
  return [min ?? Math.min(defaultMin, max ?? defaultMin), max ?? Math.max(defaultMax, min ?? 0)];
}

/**
 * Strings and big integers keep all their digits. Returns a number for NaN and the infinities.
 * @param {unknown} value
 * @returns {Decimal | number}
 */
export function toDecimal(value) {
  if (typeof value === "bigint") return parseDecimal(`${value}`);
  const number = Number(value);
  if (!Number.isFinite(number)) return number;
  if (number === 0) return { isNegative: Object.is(number, -0), digits: "0", exponent: 0 };
  if (typeof value !== "string") return parseDecimal(`${number}`);
  return parseDecimal(/[box]/i.test(value) ? `${BigInt(value)}` : value.trim().toLowerCase().replace(/^\+/, ""));
}

/**
 * @param {string} text
 * @returns {Decimal}
 */
function parseDecimal(text) {
  const isNegative = text[0] === "-";
  const [mantissa, exponent = 0] = (isNegative ? text.slice(1) : text).split("e");
  const [integer, fraction = ""] = mantissa.split(".");
  return { isNegative, digits: `${BigInt(integer + fraction)}`, exponent: Number(exponent) - fraction.length };
}

/**
 * The power of ten of the first digit.
 * @param {Decimal} number
 */
export function magnitudeOf({ digits, exponent }) {
  return digits === "0" ? 0 : digits.length - 1 + exponent;
}

/**
 * @param {Decimal} number
 * @param {DigitOptions} options
 * @returns {Decimal} Its exponent is the position of the last digit that is shown.
 */
export function round(number, options) {
  const { maximumFractionDigits, maximumSignificantDigits, roundingPriority } = options;
  const byFraction = -(maximumFractionDigits ?? 0);
  const bySignificance = magnitudeOf(number) + 1 - (maximumSignificantDigits ?? 0);
  const usesSignificance =
    roundingPriority === "auto"
      ? maximumSignificantDigits !== undefined
      : bySignificance <= byFraction === (roundingPriority === "morePrecision");

  const rounded = roundAt(number, usesSignificance ? bySignificance : byFraction, options);
  const lastRequired = usesSignificance
    ? magnitudeOf(rounded) + 1 - (options.minimumSignificantDigits ?? 1)
    : -(options.minimumFractionDigits ?? 0);
  const stripped = trimZeros(rounded, 0);
  const isStripped = options.trailingZeroDisplay === "stripIfInteger" && stripped.exponent >= 0;
  return isStripped ? stripped : trimZeros(rounded, lastRequired);
}

/**
 * @param {Decimal} number
 * @param {number} position
 * @param {DigitOptions} options
 * @returns {Decimal} Its exponent is `position`.
 */
function roundAt({ isNegative, digits, exponent }, position, { roundingIncrement, roundingMode }) {
  const increment = BigInt(roundingIncrement);
  const value = BigInt(digits + "0".repeat(Math.max(0, exponent - position)));
  const step = increment * 10n ** BigInt(Math.max(0, position - exponent));
  const steps = value / step;
  const doubleRest = (value % step) * 2n;

  const isNearer = roundingMode.startsWith("half") && doubleRest !== step;
  const isUp = isNearer ? doubleRest > step : doubleRest > 0n && roundsUp(roundingMode, isNegative, steps);
  return { isNegative, digits: `${(isUp ? steps + 1n : steps) * increment}`, exponent: position };
}

/**
 * Whether the mode rounds away from zero; for those with `half`, in a tie.
 * @param {string} mode
 * @param {boolean} isNegative
 * @param {bigint} steps
 */
function roundsUp(mode, isNegative, steps) {
  if (mode === "halfEven") return steps % 2n === 1n;
  if (mode === "ceil" || mode === "halfCeil") return !isNegative;
  if (mode === "floor" || mode === "halfFloor") return isNegative;
  return mode === "expand" || mode === "halfExpand";
}

/**
 * Removes the final zeros below a position.
 * @param {Decimal} number
 * @param {number} position
 * @returns {Decimal}
 */
function trimZeros({ isNegative, digits, exponent }, position) {
  if (digits === "0") return { isNegative, digits, exponent: Math.min(0, Math.max(exponent, position)) };
  let count = 0;
  while (exponent + count < position && digits[digits.length - 1 - count] === "0") count += 1;
  return { isNegative, digits: digits.slice(0, digits.length - count), exponent: exponent + count };
}

/**
 * @param {Decimal} number
 * @param {number} minimumIntegerDigits
 * @returns {Rounded}
 */
export function splitDigits({ digits, exponent }, minimumIntegerDigits) {
  const fractionDigits = Math.max(0, -exponent);
  const all = (digits + "0".repeat(Math.max(0, exponent))).padStart(minimumIntegerDigits + fractionDigits, "0");
  return { integer: all.slice(0, all.length - fractionDigits), fraction: all.slice(all.length - fractionDigits) };
}

/**
 * The input of plural rules.
 * @param {Decimal} number
 */
export function toPlainText(number) {
  const { integer, fraction } = splitDigits(number, 1);
  return fraction ? `${integer}.${fraction}` : integer;
}
