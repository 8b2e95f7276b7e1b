// Finds the pattern for a combination of options, and fills it.
//
// A field is `{type:width:variant}`. Without a width, it has the requested one. Fields with names find them in the
// table `date`, by their type, width and variant. The width `implied` is that of a name which no option describes.

import { combinationIndex, DATE_OPTIONS, FIRST_PATTERN_CODE, STYLE_OPTIONS, TIME_OPTIONS } from "./layout.js";
import { readTable } from "./locales.js";
import { parsePattern } from "./parts.js";
import { nameTimeZone } from "./time-zone.js";

/** @typedef {import("./locales.js").Locale} Locale */
/** @typedef {Record<string, string | number | undefined>} Components The options that choose the fields. */
/** @typedef {{ type: string, width: string, names?: string[] }} Field The width of a literal is its text. */

/**
 * @typedef {object} DatePattern
 * @property {Locale} locale
 * @property {import("./time-zone.js").TimeZone} zone
 * @property {string} hourCycle
 * @property {Field[]} fields
 */

const MAX_TIME = 8.64e15;

/** The Gregorian calendar repeats after 400 years. */
const CYCLE_YEARS = 400;
const CYCLE_MILLISECONDS = 146_097 * 86_400_000;

/** The names of a day's periods are listed by the hour, and then comes this one. */
const NOON = 24;

/**
 * @param {Locale} locale
 * @param {Components} components
 * @param {string} hourCycle
 * @returns {Field[]}
 */
export function findFields(locale, components, hourCycle) {
  const { names } = readTable(locale, "date");
  return parsePattern(findPattern(locale, components, hourCycle)).map(([type, ownWidth, variant]) => {
    const width = ownWidth || `${components[type === "fractionalSecond" ? "fractionalSecondDigits" : type]}`;
    return { type, width, names: names[`${type}:${width}`]?.[variant ?? 0].split("|") };
  });
}

/**
 * @param {Locale} locale
 * @param {Components} components
 * @param {string} hourCycle
 * @returns {string}
 */
function findPattern(locale, components, hourCycle) {
  const { era, year, month, day, dayPeriod, hour, minute, second, fractionalSecondDigits, timeZoneName } = components;
  if (components.dateStyle || components.timeStyle) {
    return lookUp(readTable(locale, hourCycle).styles, STYLE_OPTIONS, components);
  }

  const { dates, datesWithTime } = readTable(locale, "date");
  const hasTime = dayPeriod || hour || minute || second || fractionalSecondDigits || timeZoneName;
  if (!hasTime) return lookUp(dates, DATE_OPTIONS, components);

  const { times } = readTable(locale, hourCycle);
  if (!(era || year || month || day)) return lookUp(times, TIME_OPTIONS, components);
  const time = lookUp(times, TIME_OPTIONS, { ...components, weekday: undefined });
  return lookUp(datesWithTime, DATE_OPTIONS, components).replace("{time}", time);
}

/**
 * @param {{ patterns: (string | null)[], index: string }} table
 * @param {import("./layout.js").Dimensions} dimensions
 * @param {Components} components
 */
function lookUp({ patterns, index }, dimensions, components) {
  const pattern = patterns[index.charCodeAt(combinationIndex(dimensions, components)) - FIRST_PATTERN_CODE];
  if (pattern !== null) return pattern;
  const given = Object.keys(dimensions).filter((name) => components[name] !== undefined);
  throw new RangeError(`no format has just the options ${given.join(", ")}: add the missing units, such as minute`);
}

/**
 * @param {DatePattern} pattern
 * @param {number} time In milliseconds.
 * @returns {import("./parts.js").Part[]}
 */
export function fillPattern(pattern, time) {
  if (!(Math.abs(time) <= MAX_TIME)) throw new RangeError("Invalid time value");
  const offset = pattern.zone.offsetAt(Math.floor(time / 1000));
  // Near its limits, the local time is outside the range of Date.
  const cycles = Math.trunc(time / CYCLE_MILLISECONDS);
  const local = new Date(time - cycles * CYCLE_MILLISECONDS + offset * 1000);
  const year = local.getUTCFullYear() + cycles * CYCLE_YEARS;

  /** @param {Field} field */
  const show = ({ type, width, names }) => {
    if (type === "literal") return width;
    if (type === "timeZoneName") return nameTimeZone(pattern.locale, pattern.zone, width, time, offset);
    if (type === "fractionalSecond") return `${1000 + local.getUTCMilliseconds()}`.slice(1, 1 + Number(width));
    const number = readField(type, local, year, pattern);
    if (names) return names[number];
    return width === "2-digit" ? `0${number}`.slice(-2) : `${number}`;
  };
  return pattern.fields.map((field) => ({ type: field.type, value: show(field) }));
}

/**
 * A number, or the position of a name.
 * @param {string} type
 * @param {Date} local
 * @param {number} year
 * @param {DatePattern} pattern
 */
function readField(type, local, year, { hourCycle, fields }) {
  switch (type) {
    case "era":
      return year > 0 ? 1 : 0;
    case "year":
      return year > 0 ? year : 1 - year;
    case "month":
      return local.getUTCMonth();
    case "day":
      return local.getUTCDate();
    case "weekday":
      return local.getUTCDay();
    case "dayPeriod":
      return isNoon(local, fields) ? NOON : local.getUTCHours();
    case "hour":
      return toCycle(local.getUTCHours(), hourCycle);
    case "minute":
      return local.getUTCMinutes();
    default:
      return local.getUTCSeconds();
  }
}

/**
 * Whether the time is shown as 12:00.
 * @param {Date} local
 * @param {Field[]} fields
 */
function isNoon(local, fields) {
  if (local.getUTCHours() !== 12 || local.getUTCMinutes() !== 0) return false;
  return local.getUTCSeconds() === 0 || !fields.some((field) => field.type === "second");
}

/**
 * @param {number} hour
 * @param {string} cycle
 */
function toCycle(hour, cycle) {
  if (cycle === "h11") return hour % 12;
  if (cycle === "h12") return hour % 12 || 12;
  return cycle === "h24" ? hour || 24 : hour;
}
