// `Intl.DateTimeFormat`, for the Gregorian calendar.

import { fillPattern, findFields } from "./date-pattern.js";
import { DATE_OPTIONS, DATE_STYLES, DIGIT_WIDTHS, HOUR_CYCLES, TEXT_WIDTHS, ZONE_WIDTHS } from "./layout.js";
import { readTable, requireValue, resolveLocale } from "./locales.js";
import { readChoice, readInteger, toOptions, withoutUndefined } from "./options.js";
import { joinParts } from "./parts.js";
import { openTimeZone } from "./time-zone.js";

/** @typedef {import("./date-pattern.js").Components} Components */
/** @typedef {import("./locales.js").Locale} Locale */
/** @typedef {import("./options.js").Options} Options */

/**
 * Without any option of `required`, those of `defaults` are numeric.
 * @typedef {{ required: string[], defaults: string[], refusedStyle?: string }} Purpose
 */

const COMPONENT_WIDTHS = {
  ...DATE_OPTIONS,
  dayPeriod: TEXT_WIDTHS,
  hour: DIGIT_WIDTHS,
  minute: DIGIT_WIDTHS,
  second: DIGIT_WIDTHS,
  timeZoneName: ZONE_WIDTHS,
};

const DATE = ["year", "month", "day"];
const TIME = ["hour", "minute", "second"];
const ANY_DATE = [...DATE, "weekday"];
const ANY_TIME = [...TIME, "dayPeriod", "fractionalSecondDigits"];

/** @type {Record<string, Purpose>} */
export const PURPOSES = {
  DateTimeFormat: { required: [...ANY_DATE, ...ANY_TIME], defaults: DATE },
  toLocaleString: { required: [...ANY_DATE, ...ANY_TIME], defaults: [...DATE, ...TIME] },
  toLocaleDateString: { required: ANY_DATE, defaults: DATE, refusedStyle: "timeStyle" },
  toLocaleTimeString: { required: ANY_TIME, defaults: TIME, refusedStyle: "dateStyle" },
};

export class DateTimeFormat {
  #pattern;
  /** @type {((date?: unknown) => string) | undefined} */
  #format;

  /**
   * @param {unknown} [locales]
   * @param {unknown} [options]
   */
  constructor(locales = undefined, options = undefined) {
    this.#pattern = createPattern(locales, options, PURPOSES.DateTimeFormat);
  }

  get format() {
    this.#format ??= (date) => joinParts(fillPattern(this.#pattern, toTime(date)));
    return this.#format;
  }

  /** @param {unknown} [date] */
  formatToParts(date) {
    return fillPattern(this.#pattern, toTime(date));
  }

  resolvedOptions() {
    const { locale, zone, hourCycle, fields, components } = this.#pattern;
    const { dateStyle, timeStyle, fractionalSecondDigits } = components;
    /** @param {string} name */
    const widthOf = (name) => fields.find(({ type, width }) => type === name && width !== "implied")?.width;
    const { timeZoneName, ...widths } = Object.fromEntries(
      Object.keys(COMPONENT_WIDTHS).map((name) => [name, widthOf(name)]),
    );
    return withoutUndefined({
      locale: widthOf("hour") && locale.keywords.hc === hourCycle ? `${locale.tag}-u-hc-${hourCycle}` : locale.tag,
      calendar: "gregory",
      numberingSystem: "latn",
      timeZone: zone.id,
      ...(widthOf("hour") && { hourCycle, hour12: hourCycle.startsWith("h1") }),
      ...(dateStyle || timeStyle ? { dateStyle, timeStyle } : { ...widths, fractionalSecondDigits, timeZoneName }),
    });
  }
}

/**
 * @param {unknown} locales
 * @param {unknown} input The options.
 * @param {Purpose} purpose
 */
export function createPattern(locales, input, purpose) {
  const options = toOptions(input);
  const locale = resolveLocale(locales, options);
  requireValue(locale, options, "calendar", "ca", "gregory");
  requireValue(locale, options, "numberingSystem", "nu", "latn");
  readChoice(options, "formatMatcher", ["basic", "best fit"]);

  const hourCycle = readHourCycle(locale, options);
  const zone = openTimeZone(options.timeZone);
  const components = readComponents(options, purpose);
  return { locale, zone, hourCycle, components, fields: findFields(locale, components, hourCycle) };
}

/**
 * @param {Locale} locale
 * @param {Options} options
 * @returns {string}
 */
function readHourCycle(locale, options) {
  const { hour12 } = options;
  const hourCycle = readChoice(options, "hourCycle", HOUR_CYCLES);
  // Only Japanese counts the hours of half a day from 0.
  if (hour12) return locale.tag.startsWith("ja") ? "h11" : "h12";
  if (hour12 !== undefined) return "h23";
  if (hourCycle) return hourCycle;
  return HOUR_CYCLES.includes(locale.keywords.hc) ? locale.keywords.hc : readTable(locale, "date").hourCycle;
}

/**
 * @param {Options} options
 * @param {Purpose} purpose
 * @returns {Components}
 */
function readComponents(options, { required, defaults, refusedStyle }) {
  /** @type {Components} */
  const components = { fractionalSecondDigits: readInteger(options, "fractionalSecondDigits", 1, 3) };
  for (const name in COMPONENT_WIDTHS) components[name] = readChoice(options, name, COMPONENT_WIDTHS[name]);
  const dateStyle = readChoice(options, "dateStyle", DATE_STYLES);
  const timeStyle = readChoice(options, "timeStyle", DATE_STYLES);

  if (dateStyle || timeStyle) {
    const styles = { dateStyle, timeStyle };
    const other = Object.keys(components).find((name) => components[name] !== undefined);
    if (other) throw new TypeError(`the option ${other} cannot be combined with dateStyle or timeStyle`);
    if (refusedStyle && styles[refusedStyle]) throw new TypeError(`the option ${refusedStyle} needs toLocaleString`);
    return styles;
  }

  if (!required.some((name) => components[name])) {
    for (const name of defaults) components[name] = "numeric";
  }
  return components;
}

/** @param {unknown} date */
function toTime(date) {
  return date === undefined ? Date.now() : Math.trunc(+(/** @type {number} */ (date)));
}
