// `Intl.PluralRules`.

import { host } from "../host.js";
import { readDigitOptions, round, toDecimal, toPlainText } from "./digits.js";
import { LOCALES } from "./layout.js";
import { pluralCategory, resolveLocale } from "./locales.js";
import { readChoice, toOptions, withoutUndefined } from "./options.js";

export class PluralRules {
  #locale;
  #type;
  #digits;

  /**
   * @param {unknown} [locales]
   * @param {unknown} [options]
   */
  constructor(locales = undefined, options = undefined) {
    const given = toOptions(options);
    this.#locale = resolveLocale(locales, given);
    this.#type = readChoice(given, "type", ["cardinal", "ordinal"]) ?? "cardinal";
    readChoice(given, "notation", ["standard"]);
    this.#digits = readDigitOptions(given, 0, 3, false);
  }

  /** @param {unknown} value */
  select(value) {
    const number = toDecimal(Number(value));
    if (typeof number === "number") return "other";
    return pluralCategory(this.#locale, toPlainText(round(number, this.#digits)), 0, this.#type === "ordinal");
  }

  resolvedOptions() {
    const pluralCategories = host.pluralCategories(LOCALES[this.#locale.index], this.#type === "ordinal");
    return withoutUndefined({ locale: this.#locale.tag, type: this.#type, ...this.#digits, pluralCategories });
  }
}
