// Turns a number into text. Ordinary numbers in ordinary styles need neither parts nor big integers.

import { readTable } from "./locales.js";
import { applyPattern, chooseSign, LOWEST_GROUP_DIGITS, numberToParts } from "./number-parts.js";
import { joinParts } from "./parts.js";

/** @typedef {import("./number-parts.js").NumberStyle} NumberStyle */

/** Between these, a number's own text has no exponent. */
const SMALLEST = 1e-6;
const LARGEST = 1e15;

/**
 * @param {NumberStyle} style
 * @returns {(value?: unknown) => string}
 */
export function createNumberWriter(style) {
  /** @param {unknown} [value] */
  const writeParts = (value) => joinParts(numberToParts(style, value));
  if (!isOrdinary(style)) return writeParts;

  const { minimumFractionDigits = 0, maximumFractionDigits = 0 } = style.digits;
  const table = readTable(style.locale, "number");
  const [group, decimal] = style.style === "currency" ? table.currencySeparators : table.separators;
  const groupsFourDigits = style.useGrouping === "always" || (style.useGrouping === "auto" && table.groupsFourDigits);
  const longestUngrouped = style.useGrouping ? LOWEST_GROUP_DIGITS + Number(!groupsFourDigits) : Infinity;
  /** @type {string[][]} What stands before and after the digits, by sign. */
  const affixes = [];

  return (value) => {
    if (typeof value !== "number") return writeParts(value);
    const size = value < 0 ? -value : value;
    const text = size >= SMALLEST && size < LARGEST && roundPlainly(size, minimumFractionDigits, maximumFractionDigits);
    if (!text) return writeParts(value);

    const point = text.indexOf(".");
    let end = point < 0 ? text.length : point;
    let rest = point < 0 ? "" : decimal + text.slice(point + 1);
    if (end > longestUngrouped) {
      for (let length = LOWEST_GROUP_DIGITS; end > length; end -= length, length = table.higherGroupDigits) {
        rest = group + text.slice(end - length, end) + rest;
      }
    }
    const sign = chooseSign(style.signDisplay, value < 0, size < 1 && Number(text) === 0);
    affixes[sign] ??= findAffixes(style, sign);
    return affixes[sign][0] + text.slice(0, end) + rest + affixes[sign][1];
  };
}

/** @param {NumberStyle} style */
function isOrdinary({ style, notation, namePatterns, digits }) {
  if (style === "percent" || notation !== "standard" || namePatterns) return false;
  const roundsPlainly = digits.roundingIncrement === 1 && digits.roundingMode === "halfExpand";
  const padsPlainly = digits.minimumIntegerDigits === 1 && digits.trailingZeroDisplay === "auto";
  return roundsPlainly && padsPlainly && digits.maximumSignificantDigits === undefined;
}

/**
 * The digits with a full stop. Undefined for a tie, which `toFixed` would decide by the binary value.
 * @param {number} size
 * @param {number} min Of fraction digits, like `max`.
 * @param {number} max
 */
function roundPlainly(size, min, max) {
  const text = `${size}`;
  const point = text.indexOf(".");
  const count = point < 0 ? 0 : text.length - point - 1;
  if (count <= max) return count >= min ? text : text + (point < 0 ? "." : "") + "0".repeat(min - count);
  if (count === max + 1 && text.endsWith("5")) return undefined;

  const rounded = size.toFixed(max);
  let end = rounded.length;
  for (let spare = max - min; spare > 0 && rounded[end - 1] === "0"; spare -= 1) end -= 1;
  return rounded.slice(0, rounded[end - 1] === "." ? end - 1 : end);
}

/**
 * @param {NumberStyle} style
 * @param {number} sign
 */
function findAffixes({ signPatterns, symbol }, sign) {
  return joinParts(applyPattern(signPatterns[sign], [{ type: "integer", value: "\0" }], symbol)).split("\0");
}
