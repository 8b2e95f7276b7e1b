// `Intl.NumberFormat`, with Latin digits.

import { readDigitOptions } from "./digits.js";
import { TEXT_WIDTHS } from "./layout.js";
import { readTable, requireValue, resolveLocale } from "./locales.js";
import { numberToParts } from "./number-parts.js";
import { createNumberWriter } from "./number-text.js";
import { readChoice, toOptions, withoutUndefined } from "./options.js";

/** @typedef {import("./locales.js").Locale} Locale */
/** @typedef {import("./options.js").Options} Options */

const STYLES = ["decimal", "percent", "currency", "unit"];
const NOTATIONS = ["standard", "scientific", "engineering", "compact"];
const SIGN_DISPLAYS = ["auto", "never", "always", "exceptZero", "negative"];
const CURRENCY_DISPLAYS = ["code", "symbol", "narrowSymbol", "name"];

export class NumberFormat {
  #style;
  /** @type {((value?: unknown) => string) | undefined} */
  #format;

  /**
   * @param {unknown} [locales]
   * @param {unknown} [options]
   */
  constructor(locales = undefined, options = undefined) {
    const given = toOptions(options);
    this.#style = createNumberStyle(resolveLocale(locales, given), given);
  }

  get format() {
    this.#format ??= createNumberWriter(this.#style);
    return this.#format;
  }

  /** @param {unknown} [value] */
  formatToParts(value) {
    return numberToParts(this.#style, value);
  }

  resolvedOptions() {
    const { locale, style, measure, digits, useGrouping, notation, compactDisplay, signDisplay } = this.#style;
    const { roundingIncrement, roundingMode, roundingPriority, trailingZeroDisplay, ...counts } = digits;
    return withoutUndefined({
      ...{ locale: locale.tag, numberingSystem: "latn", style, ...measure, ...counts },
      ...{ useGrouping, notation, compactDisplay, signDisplay },
      ...{ roundingIncrement, roundingMode, roundingPriority, trailingZeroDisplay },
    });
  }
}

/**
 * @param {Locale} locale
 * @param {Options} options
 */
export function createNumberStyle(locale, options) {
  requireValue(locale, options, "numberingSystem", "nu", "latn");
  const style = readChoice(options, "style", STYLES) ?? "decimal";
  const measure = readMeasure(options, style);
  const notation = readChoice(options, "notation", NOTATIONS) ?? "standard";
  const isCompact = notation === "compact";
  const display = readChoice(options, "compactDisplay", ["short", "long"]) ?? "short";
  const compactDisplay = isCompact ? display : undefined;

  const hasMinorUnits = measure.currency && notation === "standard";
  const minorDigits = hasMinorUnits ? (readTable(locale, "currencies").digits[measure.currency] ?? 2) : undefined;
  const digits = readDigitOptions(options, minorDigits ?? 0, minorDigits ?? (style === "percent" ? 0 : 3), isCompact);
  return {
    ...{ locale, style, measure, digits, notation, compactDisplay },
    useGrouping: readGrouping(options, isCompact ? "min2" : "auto"),
    signDisplay: readChoice(options, "signDisplay", SIGN_DISPLAYS) ?? "auto",
    ...findPatterns(locale, style, measure, compactDisplay),
  };
}

/**
 * The options of a currency or a unit, if the style has one.
 * @param {Options} options
 * @param {string} style
 * @returns {Record<string, string>}
 */
function readMeasure(options, style) {
  const currency = options.currency === undefined ? undefined : `${options.currency}`.toUpperCase();
  if (currency !== undefined && !/^[A-Z]{3}$/.test(currency)) {
    throw new RangeError(`invalid currency "${options.currency}": expected a code of ISO 4217, such as EUR`);
  }
  const currencyDisplay = readChoice(options, "currencyDisplay", CURRENCY_DISPLAYS) ?? "symbol";
  const currencySign = readChoice(options, "currencySign", ["standard", "accounting"]) ?? "standard";
  const unitDisplay = readChoice(options, "unitDisplay", TEXT_WIDTHS) ?? "short";

  if (style === "currency" && currency) return { currency, currencyDisplay, currencySign };
  if (style === "unit" && options.unit !== undefined) return { unit: `${options.unit}`, unitDisplay };
  if (style === "currency" || style === "unit") throw new TypeError(`the style ${style} needs the option ${style}`);
  return {};
}

/**
 * @param {Options} options
 * @param {string} fallback
 * @returns {string | false}
 */
function readGrouping(options, fallback) {
  const value = options.useGrouping;
  if (value === undefined || value === "true" || value === "false") return fallback;
  if (value === true) return "always";
  return value ? (readChoice(options, "useGrouping", ["min2", "auto", "always"]) ?? fallback) : false;
}

/**
 * @param {Locale} locale
 * @param {string} style
 * @param {Record<string, string>} measure
 * @param {string | undefined} compactDisplay
 */
function findPatterns(locale, style, { currency, currencyDisplay, currencySign, unit, unitDisplay }, compactDisplay) {
  const table = readTable(locale, "number");
  if (currency && currencyDisplay !== "name") {
    if (compactDisplay && currencySign === "accounting") {
      throw new RangeError("the currencySign accounting is not available with the notation compact");
    }
    return {
      signPatterns: table[currencySign],
      symbol: readTable(locale, "currencies")[currencyDisplay]?.[currency] ?? currency,
      compactPatterns: compactDisplay && readTable(locale, "compact").currency,
    };
  }
  if (style === "percent" && !compactDisplay) return { signPatterns: table.percent };

  let namePatterns;
  if (currency) namePatterns = findName(readTable(locale, "currencyNames"), "currency", currency);
  else if (style === "percent") namePatterns = { other: readTable(locale, "compact").percent };
  else if (style === "unit") namePatterns = findName(readTable(locale, "units")[unitDisplay], "unit", unit);
  const compactPatterns = compactDisplay && readTable(locale, "compact")[compactDisplay];
  return { signPatterns: table.decimal, compactPatterns, namePatterns };
}

/**
 * @param {object} table
 * @param {string} kind
 * @param {string} key
 */
function findName(table, kind, key) {
  if (Object.hasOwn(table, key)) return table[key];
  throw new RangeError(`the ${kind} "${key}" has no name here: expected ${Object.keys(table).join(", ")}`);
}
