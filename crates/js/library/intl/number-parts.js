// Turns a number into its parts.
//
// In a pattern, `{number}` stands for the digits or for an inner pattern, and `{currency}` for a symbol. Any other
// field is `{type:text}`. From the inside, the patterns are: compact notation, the sign, and a unit or currency name.

import { magnitudeOf, round, splitDigits, toDecimal, toPlainText } from "./digits.js";
import { MINUS, PLUS, UNSIGNED } from "./layout.js";
import { pluralCategory, readTable } from "./locales.js";
import { parsePattern } from "./parts.js";

/** @typedef {import("./digits.js").Decimal} Decimal */
/** @typedef {import("./parts.js").Part} Part */

/** @typedef {{ exponent: number, other: string[], word?: string[] }} CompactPatterns By plural category and sign. */

/**
 * @typedef {object} NumberStyle
 * @property {import("./locales.js").Locale} locale
 * @property {import("./digits.js").DigitOptions} digits
 * @property {string} style
 * @property {string} notation
 * @property {string} signDisplay
 * @property {string | false} useGrouping
 * @property {string[]} signPatterns
 * @property {string} [symbol] Of a currency.
 * @property {(CompactPatterns | null)[]} [compactPatterns] By magnitude.
 * @property {Record<string, string>} [namePatterns] By plural category.
 */

export const LOWEST_GROUP_DIGITS = 3;
/** Larger exponents have the same plural category. */
const MAX_EXPONENT = 18;
const IS_SYMBOL = /[\p{S}\p{Z}]/u;

/**
 * @param {NumberStyle} style
 * @param {unknown} value
 * @returns {Part[]}
 */
export function numberToParts(style, value) {
  const number = toDecimal(value);
  if (typeof number === "number") return nonFiniteToParts(style, number);
  if (style.style === "percent") number.exponent += 2;

  const { rounded, exponent } = scale(style, number);
  const sign = chooseSign(style.signDisplay, number.isNegative, rounded.digits === "0");
  let parts = digitsToParts(style, rounded);
  if (style.notation === "scientific" || style.notation === "engineering")
    parts.push(...exponentToParts(style, exponent));

  const compact = style.compactPatterns?.[clampMagnitude(style, magnitudeOf(rounded) + exponent)];
  if (compact) {
    const text = toPlainText(rounded);
    const patterns =
      (Number(text) === 1 && compact.word) || (compact[pluralCategory(style.locale, text)] ?? compact.other);
    parts = applyPattern(patterns[sign], parts, style.symbol);
  } else {
    parts = applyPattern(style.signPatterns[sign], parts, style.symbol);
  }

  if (!style.namePatterns) return parts;
  const category =
    exponent < 0 ? "other" : pluralCategory(style.locale, toPlainText(rounded), Math.min(exponent, MAX_EXPONENT));
  return applyPattern(style.namePatterns[category] ?? style.namePatterns.other, parts);
}

/**
 * @param {NumberStyle} style
 * @param {number} number
 */
function nonFiniteToParts(style, number) {
  const isNan = Number.isNaN(number);
  const part = isNan ? { type: "nan", value: readTable(style.locale, "number").nan } : { type: "infinity", value: "∞" };
  const parts = applyPattern(
    style.signPatterns[chooseSign(style.signDisplay, number < 0, isNan)],
    [part],
    style.symbol,
  );
  return style.namePatterns ? applyPattern(style.namePatterns.other, parts) : parts;
}

/**
 * Divides by the notation's power of ten, and rounds.
 * @param {NumberStyle} style
 * @param {Decimal} number
 */
function scale(style, number) {
  /** @param {number} exponent */
  const divide = (exponent) => ({
    rounded: round({ ...number, exponent: number.exponent - exponent }, style.digits),
    exponent,
  });
  if (style.notation === "standard") return divide(0);

  const magnitude = magnitudeOf(number);
  const first = divide(exponentFor(style, magnitude));
  // 999,999 becomes 1M, not 1000K.
  const hasGrown = first.rounded.digits !== "0" && magnitudeOf(first.rounded) + first.exponent > magnitude;
  return hasGrown ? divide(exponentFor(style, magnitude + 1)) : first;
}

/**
 * @param {NumberStyle} style
 * @param {number} magnitude
 */
function exponentFor(style, magnitude) {
  if (style.notation === "scientific") return magnitude;
  if (style.notation === "engineering") return Math.floor(magnitude / 3) * 3;
  return style.compactPatterns?.[clampMagnitude(style, magnitude)]?.exponent ?? 0;
}

/**
 * @param {NumberStyle} style
 * @param {number} magnitude
 */
function clampMagnitude({ compactPatterns = [] }, magnitude) {
  return Math.min(magnitude, compactPatterns.length - 1);
}

/**
 * @param {string} display
 * @param {boolean} isNegative
 * @param {boolean} isZero
 */
export function chooseSign(display, isNegative, isZero) {
  if (display === "never" || (isZero && (display === "exceptZero" || display === "negative"))) return UNSIGNED;
  if (isNegative) return MINUS;
  return display === "always" || display === "exceptZero" ? PLUS : UNSIGNED;
}

/**
 * @param {NumberStyle} style
 * @param {Decimal} number
 * @returns {Part[]}
 */
function digitsToParts({ locale, digits, style, useGrouping }, number) {
  const table = readTable(locale, "number");
  const [group, decimal] = style === "currency" ? table.currencySeparators : table.separators;
  const { integer, fraction } = splitDigits(number, digits.minimumIntegerDigits);
  const groupsFourDigits = useGrouping === "always" || (useGrouping === "auto" && table.groupsFourDigits);

  const parts = [];
  let end = integer.length;
  if (useGrouping && (end > 4 || groupsFourDigits)) {
    for (let size = LOWEST_GROUP_DIGITS; end > size; end -= size, size = table.higherGroupDigits) {
      parts.push({ type: "integer", value: integer.slice(end - size, end) }, { type: "group", value: group });
    }
  }
  parts.push({ type: "integer", value: integer.slice(0, end) });
  parts.reverse();
  if (fraction) parts.push({ type: "decimal", value: decimal }, { type: "fraction", value: fraction });
  return parts;
}

/**
 * @param {NumberStyle} style
 * @param {number} exponent
 * @returns {Part[]}
 */
function exponentToParts({ locale }, exponent) {
  const table = readTable(locale, "number");
  return [
    { type: "exponentSeparator", value: table.exponent },
    ...(exponent < 0 ? [{ type: "exponentMinusSign", value: table.minus }] : []),
    { type: "exponentInteger", value: `${Math.abs(exponent)}` },
  ];
}

/**
 * @param {string} pattern
 * @param {Part[]} inner
 * @param {string} [symbol]
 * @returns {Part[]}
 */
export function applyPattern(pattern, inner, symbol = "") {
  if (pattern === "{number}") return inner;
  const fields = parsePattern(symbol ? separateSymbol(pattern, inner, symbol) : pattern);
  return fields.flatMap(([type, value = symbol]) => (type === "number" ? inner : { type, value }));
}

/**
 * A letter does not touch a digit: "CHF 5", but "$5".
 * @param {string} pattern
 * @param {Part[]} inner
 * @param {string} symbol
 */
function separateSymbol(pattern, inner, symbol) {
  if (inner[0].type !== "integer") return pattern;
  const spaced = IS_SYMBOL.test(symbol.slice(-1)) ? pattern : pattern.replace("{currency}{n", "{currency}\u00a0{n");
  return IS_SYMBOL.test(symbol[0]) ? spaced : spaced.replace("{number}{currency}", "{number}\u00a0{currency}");
}
