// The patterns of relative times and of lists.

import { RELATIVE_UNITS, TEXT_WIDTHS } from "../../library/intl/layout.js";
import { byCategory, mapToObject, PLURAL_SAMPLES, toPattern } from "./numbers.mjs";

/** The amounts that may have a word, such as "yesterday". */
const NEAR_AMOUNTS = [-2, -1, 0, 1, 2];

/** @param {string} locale */
export function phraseTables(locale) {
  const listsOf = (type) => mapToObject(TEXT_WIDTHS, (style) => listSeparators(locale, { type, style }));
  return {
    relativeTime: mapToObject(TEXT_WIDTHS, (style) =>
      mapToObject(RELATIVE_UNITS, (unit) => relativePatterns(locale, style, unit)),
    ),
    list: mapToObject(["conjunction", "disjunction", "unit"], listsOf),
  };
}

function relativePatterns(locale, style, unit) {
  const always = new Intl.RelativeTimeFormat(locale, { style });
  const auto = new Intl.RelativeTimeFormat(locale, { style, numeric: "auto" });
  const read = (sign) =>
    byCategory(locale, PLURAL_SAMPLES, (sample) => toPattern(always.formatToParts(sign * sample, unit)));
  const named = NEAR_AMOUNTS.filter((amount) => auto.format(amount, unit) !== always.format(amount, unit));
  return { past: read(-1), future: read(1), words: mapToObject(named, (amount) => auto.format(amount, unit)) };
}

function listSeparators(locale, options) {
  const format = new Intl.ListFormat(locale, options);
  const [, pair] = format.format(["#", "#"]).split("#");
  const [, start, middle, end] = format.format(["#", "#", "#", "#"]).split("#");
  return { pair, start, middle, end };
}
