// The symbols and patterns of numbers. `library/intl/number-parts.js` describes them.

const DIGIT_PARTS = ["integer", "group", "decimal", "fraction"];

/** Together they have every plural category of every locale, for each number of digits that a compact number has. */
export const PLURAL_SAMPLES = [
  1, 2, 5, 1.5, 2.5, 0, 10, 21, 22, 25, 10.5, 100, 101, 102, 100.5, 1000, 1001, 1002, 1000.5, 1e6,
];

/** Larger numbers have the last pattern. */
const COMPACT_MAGNITUDES = 21;

/** ECMA-402 allows every quotient of two units, but only these have patterns here. */
const QUOTIENTS = [
  "kilometer-per-hour",
  "meter-per-second",
  "mile-per-hour",
  "mile-per-gallon",
  ...["byte", "kilobyte", "megabyte", "gigabyte", "kilobit", "megabit", "gigabit"].map((unit) => `${unit}-per-second`),
];

/** The currencies of the locales. The names of all would double the tables. */
const NAMED_CURRENCIES =
  "AUD BRL CAD CHF CNY CZK DKK EUR GBP IDR INR JPY KRW MXN NOK PLN RUB SEK TRY TWD UAH USD VND".split(" ");

/** No space is added between this symbol and the digits. */
const POUND = { style: "currency", currency: "GBP", currencyDisplay: "narrowSymbol" };

/** @param {string} locale */
export function numberTables(locale) {
  const units = [...Intl.supportedValuesOf("unit"), ...QUOTIENTS];
  const unitTable = (unitDisplay) =>
    mapToObject(units, (unit) => pluralPatterns(locale, { style: "unit", unit, unitDisplay }));
  return {
    number: numberTable(locale),
    compact: {
      short: compactPatterns(locale, {}),
      long: compactPatterns(locale, { compactDisplay: "long" }),
      currency: compactPatterns(locale, POUND),
      percent: toPattern(new Intl.NumberFormat(locale, { style: "percent", notation: "compact" }).formatToParts(0.05)),
    },
    currencies: currencySymbols(locale),
    currencyNames: mapToObject(NAMED_CURRENCIES, (currency) =>
      pluralPatterns(locale, { style: "currency", currency, currencyDisplay: "name" }),
    ),
    units: mapToObject(["narrow", "short", "long"], unitTable),
  };
}

export function mapToObject(keys, toValue) {
  return Object.fromEntries(keys.map((key) => [key, toValue(key)]));
}

/** Leaves out the categories that have the value of `other`. */
export function byCategory(locale, samples, toValue) {
  const rules = new Intl.PluralRules(locale);
  const values = Object.fromEntries(samples.toReversed().map((sample) => [rules.select(sample), toValue(sample)]));
  values.other ??= values.many;
  const differs = ([category, value]) => category === "other" || `${value}` !== `${values.other}`;
  return Object.fromEntries(Object.entries(values).filter(differs));
}

export function toPattern(parts, isSymbolKept = true) {
  const toField = ({ type, value }) => {
    if (DIGIT_PARTS.includes(type)) return "{number}";
    if (type === "currency" && !isSymbolKept) return "{currency}";
    return type === "literal" ? value : `{${type}:${value}}`;
  };
  const pattern = parts.map(toField).join("");
  return pattern.replace(/(\{number\})+/, "{number}");
}

function partOf(locale, options, number, type) {
  return new Intl.NumberFormat(locale, options).formatToParts(number).find((part) => part.type === type)?.value;
}

function signedPatterns(locale, options, number) {
  const read = (signDisplay, value) =>
    toPattern(new Intl.NumberFormat(locale, { ...options, signDisplay }).formatToParts(value), false);
  return [read("auto", number), read("auto", -number), read("always", number)];
}

function numberTable(locale) {
  const separators = (options) => ["group", "decimal"].map((type) => partOf(locale, options, 123456.5, type));
  const groups = new Intl.NumberFormat(locale).formatToParts(1e9).filter((part) => part.type === "integer");
  return {
    separators: separators({}),
    currencySeparators: separators(POUND),
    higherGroupDigits: groups[1].value.length,
    groupsFourDigits: partOf(locale, {}, 1000, "group") !== undefined,
    nan: partOf(locale, {}, Number.NaN, "nan"),
    exponent: partOf(locale, { notation: "scientific" }, 1, "exponentSeparator"),
    minus: partOf(locale, {}, -1, "minusSign"),
    decimal: signedPatterns(locale, {}, 1),
    percent: signedPatterns(locale, { style: "percent" }, 1),
    standard: signedPatterns(locale, POUND, 1),
    accounting: signedPatterns(locale, { ...POUND, currencySign: "accounting" }, 1),
  };
}

function pluralPatterns(locale, options) {
  const format = new Intl.NumberFormat(locale, { ...options, minimumFractionDigits: 0, maximumFractionDigits: 1 });
  return byCategory(locale, PLURAL_SAMPLES, (sample) => toPattern(format.formatToParts(sample)));
}

function compactPatterns(locale, style) {
  const options = { ...style, notation: "compact", minimumFractionDigits: 0, maximumFractionDigits: 1 };
  const format = new Intl.NumberFormat(locale, { ...options, useGrouping: false });
  return Array.from({ length: COMPACT_MAGNITUDES }, (_, magnitude) => {
    const digits = format.formatToParts(2 * 10 ** magnitude).find((part) => part.type === "integer")?.value.length ?? 1;
    const exponent = magnitude + 1 - digits;
    if (exponent === 0) return null;

    const patternsOf = (sample) => signedPatterns(locale, options, Number(`${sample}e${exponent}`));
    const lowest = 10 ** (digits - 1);
    const samples = PLURAL_SAMPLES.filter((sample) => sample >= lowest && sample < 10 * lowest);
    // French has "mille" for exactly one thousand.
    const hasWord = digits === 1 && !patternsOf(1)[0].includes("{number}");
    const patterns = byCategory(locale, hasWord ? samples.slice(1) : [...samples, lowest], patternsOf);
    return { exponent, ...patterns, word: hasWord ? patternsOf(1) : undefined };
  });
}

/** Only what differs from the code, and from two digits. */
function currencySymbols(locale) {
  const table = { symbol: {}, narrowSymbol: {}, digits: {} };
  for (const currency of Intl.supportedValuesOf("currency")) {
    for (const currencyDisplay of ["symbol", "narrowSymbol"]) {
      const symbol = partOf(locale, { style: "currency", currency, currencyDisplay }, 1, "currency");
      if (symbol !== currency) table[currencyDisplay][currency] = symbol;
    }
    const { maximumFractionDigits } = new Intl.NumberFormat("en", { style: "currency", currency }).resolvedOptions();
    if (maximumFractionDigits !== 2) table.digits[currency] = maximumFractionDigits;
  }
  return table;
}
