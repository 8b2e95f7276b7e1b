// `Intl.RelativeTimeFormat`.

import { round, toDecimal, toPlainText } from "./digits.js";
import { RELATIVE_UNITS, TEXT_WIDTHS } from "./layout.js";
import { pluralCategory, readTable, resolveLocale } from "./locales.js";
import { createNumberStyle } from "./number-format.js";
import { applyPattern, numberToParts } from "./number-parts.js";
import { readChoice, toOptions } from "./options.js";
import { joinParts } from "./parts.js";

export class RelativeTimeFormat {
  #numberStyle;
  #style;
  #numeric;

  /**
   * @param {unknown} [locales]
   * @param {unknown} [options]
   */
  constructor(locales = undefined, options = undefined) {
    const given = toOptions(options);
    this.#numberStyle = createNumberStyle(resolveLocale(locales, given), { numberingSystem: given.numberingSystem });
    this.#style = readChoice(given, "style", TEXT_WIDTHS) ?? "long";
    this.#numeric = readChoice(given, "numeric", ["always", "auto"]) ?? "always";
  }

  /**
   * @param {unknown} value
   * @param {unknown} unit
   */
  format(value, unit) {
    return joinParts(this.formatToParts(value, unit));
  }

  /**
   * @param {unknown} value
   * @param {unknown} unitOrPlural
   */
  formatToParts(value, unitOrPlural) {
    const amount = Number(value);
    const number = toDecimal(amount);
    if (typeof number === "number") throw new RangeError(`invalid amount ${amount}: expected a finite number`);
    const unit = `${readChoice({ unit: `${unitOrPlural}`.replace(/s$/, "") }, "unit", RELATIVE_UNITS)}`;

    const { locale, digits } = this.#numberStyle;
    const { past, future, words } = readTable(locale, "relativeTime")[this.#style][unit];
    if (this.#numeric === "auto" && words[amount]) return [{ type: "literal", value: words[amount] }];

    const patterns = number.isNegative ? past : future;
    const pattern = patterns[pluralCategory(locale, toPlainText(round(number, digits)))] ?? patterns.other;
    const parts = numberToParts(this.#numberStyle, Math.abs(amount)).map((part) => ({ ...part, unit }));
    return applyPattern(pattern, parts);
  }

  resolvedOptions() {
    const locale = this.#numberStyle.locale.tag;
    return { locale, style: this.#style, numeric: this.#numeric, numberingSystem: "latn" };
  }
}
