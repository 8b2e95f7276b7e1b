// The layout of the tables of locales. `engine/locales/generate.mjs` writes them in this order, so a change here needs
// new tables and a new build of the engine.

/** The first is the default. A language alone means its first locale. */
export const LOCALES = (
  "en-US en-AU en-CA en-GB en-IE en-IN cs-CZ da-DK de-DE de-AT de-CH es-ES es-MX fi-FI fr-FR fr-CA hi-IN id-ID " +
  "it-IT ja-JP ko-KR nb-NO nl-NL pl-PL pt-BR pt-PT ru-RU sv-SE tr-TR uk-UA vi-VN zh-CN zh-TW"
).split(" ");

/** Each has a table of time patterns. */
export const HOUR_CYCLES = ["h11", "h12", "h23", "h24"];

/** The tables of each locale. They are small, because a call inflates and parses each table that it uses. */
export const TABLES = [
  ...HOUR_CYCLES,
  ..."date zoneNames number compact currencies currencyNames units relativeTime list".split(" "),
];

/** The position of the one table that precedes those of the locales. */
export const ZONE_TABLE = 0;

export const TEXT_WIDTHS = ["narrow", "short", "long"];
export const DIGIT_WIDTHS = ["2-digit", "numeric"];
export const ZONE_WIDTHS = ["short", "long", "shortOffset", "longOffset"];
export const DATE_STYLES = ["full", "long", "medium", "short"];
export const RELATIVE_UNITS = ["second", "minute", "hour", "day", "week", "month", "quarter", "year"];

/**
 * Options with their values. A table has an entry for each combination, in which each option may also be absent.
 * @typedef {Record<string, unknown[]>} Dimensions
 */

/** @type {Dimensions} */
export const DATE_OPTIONS = {
  weekday: TEXT_WIDTHS,
  era: TEXT_WIDTHS,
  year: DIGIT_WIDTHS,
  month: [...DIGIT_WIDTHS, ...TEXT_WIDTHS],
  day: DIGIT_WIDTHS,
};

/**
 * A weekday without a date is part of the time's pattern. An option with one value only counts as present or absent.
 * @type {Dimensions}
 */
export const TIME_OPTIONS = {
  weekday: TEXT_WIDTHS,
  dayPeriod: TEXT_WIDTHS,
  hour: DIGIT_WIDTHS,
  minute: DIGIT_WIDTHS,
  second: DIGIT_WIDTHS,
  fractionalSecondDigits: [3],
  timeZoneName: ZONE_WIDTHS,
};

/** @type {Dimensions} */
export const STYLE_OPTIONS = { dateStyle: DATE_STYLES, timeStyle: DATE_STYLES };

/** The patterns of a number are in this order. */
export const UNSIGNED = 0;
export const MINUS = 1;
export const PLUS = 2;

/** Each entry of a table of combinations is one character: this code plus the position of its pattern. */
export const FIRST_PATTERN_CODE = 48;

/**
 * @param {Dimensions} dimensions
 * @param {Record<string, unknown>} options
 */
export function combinationIndex(dimensions, options) {
  let index = 0;
  for (const name in dimensions) {
    const values = dimensions[name];
    const position = options[name] === undefined ? 0 : 1 + Math.max(0, values.indexOf(options[name]));
    index = index * (values.length + 1) + position;
  }
  return index;
}
