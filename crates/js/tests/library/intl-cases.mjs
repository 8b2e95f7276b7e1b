// Prints random cases for `intl.test.js`, with the results of Node. Use the Node that generated the engine's tables.
//
//   node crates/js/tests/library/intl-cases.mjs 500 >crates/js/tests/library/intl-cases.json
//
// It avoids what Node 20 does differently from the present ECMA-402: `hour12`, aliases of time zones, and the digits
// of a currency in other notations. About 2 of 1,000 further cases differ, mostly in a plural form or a space.

import {
  DATE_OPTIONS,
  DATE_STYLES,
  HOUR_CYCLES,
  LOCALES,
  RELATIVE_UNITS,
  TEXT_WIDTHS,
} from "../../library/intl/layout.js";
import { evaluate } from "./intl-evaluate.js";

const ZONES = Intl.supportedValuesOf("timeZone");
const UNITS = [...Intl.supportedValuesOf("unit"), "kilometer-per-hour", "megabyte-per-second"];
const DIGITS = ["numeric", "2-digit"];
const ROUNDING_MODES = "ceil floor expand trunc halfCeil halfFloor halfExpand halfTrunc halfEven".split(" ");

let seed = 1;

function random() {
  seed = (seed * 48_271) % 2_147_483_647;
  return seed / 2_147_483_647;
}

const pick = (values) => values[Math.floor(random() * values.length)];

/** Each option is present with the given probability. */
function pickOptions(probability, choices) {
  const present = Object.entries(choices).filter(() => random() < probability);
  return Object.fromEntries(present.map(([name, values]) => [name, pick(values)]));
}

function pickTime() {
  const day = Date.UTC(pick([1975, 1999, 2012, 2024, 2024, 2025]), 0, 1 + random() * 365);
  return day + pick([0, 12 * 3_600_000, Math.floor(random() * 86_400_000), Math.floor(random() * 86_400_000)]);
}

function pickDateOptions() {
  const clock = pickOptions(0.5, { timeZone: ZONES, hourCycle: HOUR_CYCLES });
  if (random() < 0.25) return { ...clock, ...pickOptions(0.7, { dateStyle: DATE_STYLES, timeStyle: DATE_STYLES }) };

  const { era, ...date } = DATE_OPTIONS;
  const units = pick([[], [], ["hour"], ["hour", "minute"], ["hour", "minute", "second"], ["minute", "second"]]);
  return {
    ...clock,
    ...pickOptions(pick([0, 0.5, 0.9]), date),
    ...Object.fromEntries(units.map((unit) => [unit, pick(DIGITS)])),
    ...pickOptions(0.1, { era, dayPeriod: TEXT_WIDTHS }),
    ...pickOptions(0.3, { timeZoneName: ["short", "long", "shortOffset", "longOffset"] }),
    ...pickOptions(units.includes("second") ? 0.3 : 0, { fractionalSecondDigits: [1, 2, 3] }),
  };
}

function pickNumber() {
  const mantissa = pick([0, 1, 1, 2, 5, 2.1, 1.5, 2.5, 9.9995, 1.005, Number((random() * 10).toFixed(6))]);
  const text = `${pick(["", "", "-"])}${mantissa}e${pick([-4, -2, -1, 0, 0, 0, 1, 2, 3, 3, 4, 5, 6, 8, 9, 13])}`;
  return random() < 0.02 ? pick(["NaN", "Infinity", "-Infinity", "12345678901234567890.125"]) : text;
}

function pickNumberOptions() {
  const notation = pickOptions(0.4, { notation: ["compact", "compact", "scientific", "engineering"] });
  const currency = () => ({
    style: "currency",
    currency: pick(["USD", "EUR", "JPY", "GBP", "CHF", "CAD", "INR", "SEK", "BRL", "TRY"]),
    ...pickOptions(0.5, { currencyDisplay: ["code", "narrowSymbol", "name"] }),
    ...(notation.notation
      ? { minimumFractionDigits: 0, maximumFractionDigits: 1 }
      : pickOptions(0.3, { currencySign: ["accounting"] })),
  });
  const unit = () => ({ style: "unit", unit: pick(UNITS), unitDisplay: pick(TEXT_WIDTHS) });
  const precision = pick([
    {},
    { minimumFractionDigits: [0, 1, 2, 4], maximumFractionDigits: [0, 1, 2, 5] },
    { minimumSignificantDigits: [1, 3], maximumSignificantDigits: [2, 3, 6] },
  ]);
  return {
    ...notation,
    ...pick([() => ({}), () => ({ style: "percent" }), currency, currency, unit])(),
    ...pickOptions(0.5, precision),
    ...pickOptions(0.2, {
      compactDisplay: ["long"],
      minimumIntegerDigits: [2, 5],
      roundingMode: ROUNDING_MODES,
      signDisplay: ["never", "always", "exceptZero", "negative"],
      trailingZeroDisplay: ["stripIfInteger"],
      useGrouping: [false, true, "min2"],
    }),
  };
}

const dateCase = () => ["date", pickDateOptions(), pickTime()];
const numberCase = () => ["number", pickNumberOptions(), pickNumber()];
const CASES = [
  ...[dateCase, numberCase].flatMap((make) => [make, make, make, make]),
  // In other languages, V8 takes some letters of a pattern's text for options.
  () => ["dateOptions", { ...pickDateOptions(), timeZone: "Asia/Tokyo" }, null, pick(["en-US", "en-GB", "ja-JP"])],
  () => [
    "dateMethod",
    pickDateOptions(),
    [pick(["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]), pickTime()],
  ],
  () => [
    "plural",
    pickOptions(0.4, { type: ["ordinal"], minimumFractionDigits: [1] }),
    pick([0, 1, 2, 3, 5, 11, 22, 1.5, 1e6]),
  ],
  () => [
    "relative",
    pickOptions(0.6, { style: TEXT_WIDTHS, numeric: ["auto"] }),
    [pick([-21, -2, -1, 0, 1, 2, 5, 1.5, 12_345]), pick(RELATIVE_UNITS)],
  ],
  () => [
    "list",
    pickOptions(0.6, { style: TEXT_WIDTHS, type: ["disjunction", "unit"] }),
    ["a", "hierro", "iris", "b", "ocho"].slice(0, pick([0, 1, 2, 3, 4, 5])),
  ],
];

const lines = Array.from({ length: Number(process.argv[2]) }, () => {
  const [kind, options, value, locale = pick(LOCALES)] = pick(CASES)();
  return JSON.stringify([kind, locale, options, value, evaluate([kind, locale, options, value])]);
});
console.log(`[\n${lines.join(",\n")}\n]`);
