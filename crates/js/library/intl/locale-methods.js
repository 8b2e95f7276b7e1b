// `toLocaleString` and related methods. QuickJS's own ignore their arguments.

import { fillPattern } from "./date-pattern.js";
import { createPattern, PURPOSES } from "./date-time-format.js";
import { resolveLocale } from "./locales.js";
import { createNumberStyle } from "./number-format.js";
import { createNumberWriter } from "./number-text.js";
import { toOptions } from "./options.js";
import { joinParts } from "./parts.js";

/** @typedef {(value: unknown, locales: unknown, options: unknown) => string} Formatter */

export function replaceLocaleMethods() {
  for (const name of ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]) {
    const patternFor = rememberLast((locales, options) => createPattern(locales, options, PURPOSES[name]));
    replaceMethod(Date.prototype, name, (date, locales, options) => {
      const time = Date.prototype.getTime.call(date);
      return Number.isNaN(time) ? "Invalid Date" : joinParts(fillPattern(patternFor(locales, options), time));
    });
  }

  const writerFor = rememberLast((locales, options) => {
    const given = toOptions(options);
    return createNumberWriter(createNumberStyle(resolveLocale(locales, given), given));
  });
  for (const { prototype } of [Number, BigInt]) {
    replaceMethod(prototype, "toLocaleString", (number, locales, options) =>
      writerFor(locales, options)(Reflect.apply(prototype.valueOf, number, [])),
    );
  }

  for (const prototype of [Array.prototype, Object.getPrototypeOf(Uint8Array.prototype)]) {
    replaceMethod(prototype, "toLocaleString", (list, locales, options) =>
      Array.prototype.slice
        .call(list)
        .map((item) => item?.toLocaleString(locales, options))
        .join(),
    );
  }
}

/**
 * @param {object} prototype
 * @param {string} name
 * @param {Formatter} format
 */
function replaceMethod(prototype, name, format) {
  const { [name]: value } = {
    [name](locales = undefined, options = undefined) {
      return format(this, locales, options);
    },
  };
  Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
}

/**
 * Speeds up loops. Objects are not remembered, because they can change.
 * @template Result
 * @param {(locales: unknown, options: unknown) => Result} create
 * @returns {(locales: unknown, options: unknown) => Result}
 */
function rememberLast(create) {
  /** @type {{ locales: unknown, result: Result } | undefined} */
  let last;
  return (locales, options) => {
    if (options !== undefined || typeof locales === "object") return create(locales, options);
    if (!last || last.locales !== locales) last = { locales, result: create(locales, options) };
    return last.result;
  };
}
