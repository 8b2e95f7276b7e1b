// The patterns of dates and times. `library/intl/date-pattern.js` describes them.

import {
  DATE_OPTIONS,
  FIRST_PATTERN_CODE,
  HOUR_CYCLES,
  STYLE_OPTIONS,
  TIME_OPTIONS,
} from "../../library/intl/layout.js";

/** Every number but the year has one digit, so that padding shows. */
const SAMPLE = Date.UTC(2009, 8, 1, 4, 5, 6, 789);

const range = (length, make) => Array.from({ length }, (_, index) => make(index));

/** For each field that has names, a time for each name. */
const NAME_SAMPLES = {
  era: [Date.UTC(-1, 0), SAMPLE],
  month: range(12, (month) => Date.UTC(2009, month)),
  weekday: range(7, (day) => Date.UTC(2009, 1, 1 + day)),
  dayPeriod: [...range(24, (hour) => Date.UTC(2009, 0, 1, hour, 30, 30)), Date.UTC(2009, 0, 1, 12)],
};

/** Any time, to find its place in the pattern of a date. */
const SOME_TIME = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };

/** @param {string} locale */
export function dateTables(locale) {
  const reader = new PatternReader(locale);
  const timeTable = (hourCycle) => ({
    times: tabulate(TIME_OPTIONS, (options) => readTime(reader, { ...options, hourCycle })),
    styles: tabulate(STYLE_OPTIONS, (options) => reader.read({ ...options, hourCycle })),
  });

  const time = reader.read(SOME_TIME);
  const date = {
    hourCycle: new Intl.DateTimeFormat(locale, { hour: "numeric" }).resolvedOptions().hourCycle,
    dates: tabulate(DATE_OPTIONS, (options) => reader.read(options)),
    datesWithTime: tabulate(DATE_OPTIONS, (options) => {
      const pattern = reader.read({ ...options, ...SOME_TIME });
      return pattern?.includes(time) ? pattern.replace(time, "{time}") : null;
    }),
    names: reader.names,
  };
  return { date, ...Object.fromEntries(HOUR_CYCLES.map((cycle) => [cycle, timeTable(cycle)])) };
}

/** Null for a time with a gap, for which ICU has no pattern of the locale. */
function readTime(reader, options) {
  const { weekday, dayPeriod, hour, minute, second, fractionalSecondDigits } = options;
  if ((hour && second && !minute) || (fractionalSecondDigits && !second)) return null;
  // Without any of these, a date would be added.
  if (!(weekday || dayPeriod || hour || minute || second)) return "{timeZoneName}";
  // The width of a zone changes only the patterns of whole times, and reading all would take minutes.
  const isWholeTime = hour && second && !weekday && !dayPeriod;
  return reader.read(options.timeZoneName && !isWholeTime ? { ...options, timeZoneName: "short" } : options);
}

/** In the order of `combinationIndex`. */
function tabulate(dimensions, readPattern) {
  let combinations = [{}];
  for (const [name, values] of Object.entries(dimensions)) {
    const extend = (options) => [options, ...values.map((value) => ({ ...options, [name]: value }))];
    combinations = combinations.flatMap(extend);
  }
  const entries = combinations.map(readPattern);
  const patterns = [...new Set(entries)];
  const index = String.fromCharCode(...entries.map((entry) => FIRST_PATTERN_CODE + patterns.indexOf(entry)));
  return { patterns, index };
}

class PatternReader {
  #locale;
  /** The lists of names that the patterns refer to, by field and width. */
  names = {};
  #knownPatterns = new Map();
  /** Reading a list takes many times as long as reading a pattern. */
  #knownLists = new Map();

  constructor(locale) {
    this.#locale = locale;
  }

  read(options) {
    const key = JSON.stringify(options);
    if (!this.#knownPatterns.has(key)) this.#knownPatterns.set(key, this.#readNew(options));
    return this.#knownPatterns.get(key);
  }

  #readNew(options) {
    const format = new Intl.DateTimeFormat(this.#locale, { ...options, timeZone: "UTC" });
    const resolved = format.resolvedOptions();
    // A pattern of de-CH has the year of the week by mistake, for which `formatToParts` aborts the process.
    if (options.year && !format.format(Date.UTC(2024, 11, 31)).includes("24")) return null;

    const toField = ({ type, value }) => {
      // V8 makes the same replacement in `format`.
      if (type === "literal") return value.replaceAll("\u202f", " ");
      if (type === "fractionalSecond") return "{fractionalSecond}";

      const isName = type in NAME_SAMPLES;
      const width = isName ? (resolved[type] ?? "implied") : inferWidth(type, value, options);
      const variant = isName ? this.#findVariant(format, type, width, `${value} ${resolved.minute}`) : 0;
      return `{${`${type}:${width === options[type] ? "" : width}:${variant || ""}`.replace(/:+$/, "")}}`;
    };
    return format.formatToParts(SAMPLE).map(toField).join("");
  }

  /** Names of one width differ by their place, such as a month with and without a day. */
  #findVariant(format, type, width, sample) {
    const key = [type, width, sample].join();
    if (type === "month" || !this.#knownLists.has(key)) {
      const nameAt = (time) => format.formatToParts(time).find((part) => part.type === type).value;
      this.#knownLists.set(key, NAME_SAMPLES[type].map(nameAt).join("|").replaceAll("\u202f", " "));
    }
    const list = this.#knownLists.get(key);
    this.names[`${type}:${width}`] ??= [];
    const variants = this.names[`${type}:${width}`];
    if (!variants.includes(list)) variants.push(list);
    return variants.indexOf(list);
  }
}

/** The resolved options lack the fields of styles, and take some letters of a literal for a field. */
function inferWidth(type, value, options) {
  if (type === "timeZoneName") return options.timeZoneName ?? (options.timeStyle === "full" ? "long" : "short");
  return value.length === 2 ? "2-digit" : "numeric";
}
