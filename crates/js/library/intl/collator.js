// `Intl.Collator`, with the order of `localeCompare`.

import { findOrder, hasOrder } from "../runtime/collation.js";
import { resolveLocale, supportedLocalesOf } from "./locales.js";
import { readChoice, toOptions } from "./options.js";

export class Collator {
  #options;
  /** @type {((left: unknown, right: unknown) => number) | undefined} */
  #compare;

  /**
   * @param {unknown} [locales]
   * @param {unknown} [options]
   */
  constructor(locales = undefined, options = undefined) {
    const given = toOptions(options);
    const locale = resolveLocale(locales, given, hasOrder);
    if (given.ignorePunctuation) throw new RangeError("the option ignorePunctuation is not available");
    this.#options = {
      locale: locale.tag,
      usage: readChoice(given, "usage", ["sort", "search"]) ?? "sort",
      sensitivity: readChoice(given, "sensitivity", ["base", "accent", "case", "variant"]) ?? "variant",
      ignorePunctuation: false,
      collation: readChoice(given, "collation", ["default"]) ?? "default",
      numeric: Boolean(given.numeric ?? locale.keywords.kn === "true"),
      caseFirst: readChoice(given, "caseFirst", ["false", "lower"]) ?? "false",
    };
  }

  get compare() {
    const options = /** @type {Intl.CollatorOptions} */ (this.#options);
    this.#compare ??= findOrder(this.#options.locale.split("-")[0], options);
    return this.#compare;
  }

  resolvedOptions() {
    return { ...this.#options };
  }

  /** @param {unknown} [locales] */
  static supportedLocalesOf(locales) {
    return supportedLocalesOf(locales).filter(hasOrder);
  }
}
