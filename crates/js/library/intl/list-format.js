// `Intl.ListFormat`.

import { TEXT_WIDTHS } from "./layout.js";
import { readTable, resolveLocale } from "./locales.js";
import { readChoice, toOptions } from "./options.js";
import { joinParts } from "./parts.js";

export class ListFormat {
  #locale;
  #type;
  #style;

  /**
   * @param {unknown} [locales]
   * @param {unknown} [options]
   */
  constructor(locales = undefined, options = undefined) {
    const given = toOptions(options);
    this.#locale = resolveLocale(locales, given);
    this.#type = readChoice(given, "type", ["conjunction", "disjunction", "unit"]) ?? "conjunction";
    this.#style = readChoice(given, "style", TEXT_WIDTHS) ?? "long";
  }

  /** @param {Iterable<unknown>} [list] */
  format(list) {
    return joinParts(this.formatToParts(list));
  }

  /** @param {Iterable<unknown>} [list] */
  formatToParts(list = []) {
    const { pair, start, middle, end } = readTable(this.#locale, "list")[this.#type][this.#style];
    const items = [...list];
    return items.flatMap((value, index) => {
      if (typeof value !== "string")
        throw new TypeError(`invalid item of a list: expected a string, got ${typeof value}`);
      const element = { type: "element", value };
      if (index === 0) return [element];

      let separator = index === 1 ? start : middle;
      if (index === items.length - 1) separator = index === 1 ? pair : end;
      if (this.#locale.tag.startsWith("es")) separator = adaptSpanish(separator, value);
      return separator ? [{ type: "literal", value: separator }, element] : [element];
    });
  }

  resolvedOptions() {
    return { locale: this.#locale.tag, type: this.#type, style: this.#style };
  }
}

/**
 * A conjunction changes before a word that starts with its own sound.
 * @param {string} separator
 * @param {string} next
 */
function adaptSpanish(separator, next) {
  if (separator === " y " && /^(i|hi(?![ae]))/i.test(next)) return " e ";
  return separator === " o " && /^(h?o|8|11( |$))/i.test(next) ? " u " : separator;
}
