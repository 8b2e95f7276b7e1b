// `toLocaleString` and related methods. QuickJS ignores their arguments, and would show the wrong day or amount.

import { host } from "../host.js";

/** @type {[object, string[]][]} */
const METHODS = [
  [Date.prototype, ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]],
  [Number.prototype, ["toLocaleString"]],
  [BigInt.prototype, ["toLocaleString"]],
  [Array.prototype, ["toLocaleString"]],
];

let hasReportedLocale = false;

export function guardLocaleMethods() {
  for (const [prototype, names] of METHODS) {
    for (const name of names) {
      const original = Reflect.get(prototype, name);
      const { [name]: value } = {
        /** @param {unknown[]} values */
        [name](...values) {
          checkArguments(name, values[0], values[1]);
          return original.call(this);
        },
      };
      Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
    }
  }
}

/**
 * ECMA-402 lets a locale fall back to another, but has no such rule for options.
 * @param {string} method
 * @param {unknown} locales
 * @param {unknown} options
 */
function checkArguments(method, locales, options) {
  for (const [name, value] of Object.entries(options ?? {})) {
    if (value === undefined || (name === "timeZone" && `${value}`.toUpperCase() === "UTC")) continue;
    throw new RangeError(
      `${method} cannot apply the option ${name}, because there is no Intl; format the value yourself, ` +
        'or run the function as a Node program (runtime = "nodejs")',
    );
  }

  const [locale = "en"] = [locales].flat();
  if (hasReportedLocale || /^(en|en-us|default)$/i.test(`${locale}`)) return;
  hasReportedLocale = true;
  host.print(`${method}: the locale ${locale} is not available, so the default format is used`, true);
}
