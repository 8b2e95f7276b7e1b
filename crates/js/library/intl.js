// The global `Intl`, as ECMA-402 describes it. Nothing is read from the tables of locales until a program formats.

import { Collator } from "./intl/collator.js";
import { DateTimeFormat } from "./intl/date-time-format.js";
import { ListFormat } from "./intl/list-format.js";
import { getCanonicalLocales, supportedLocalesOf } from "./intl/locales.js";
import { NumberFormat } from "./intl/number-format.js";
import { PluralRules } from "./intl/plural-rules.js";
import { RelativeTimeFormat } from "./intl/relative-time-format.js";

/** These can also be called without `new`. */
const EARLY_SERVICES = { Collator, DateTimeFormat, NumberFormat };

export const intl = Object.defineProperty({}, Symbol.toStringTag, { value: "Intl", configurable: true });

defineMember(intl, "getCanonicalLocales", getCanonicalLocales);
for (const [name, Class] of Object.entries({ ...EARLY_SERVICES, ListFormat, PluralRules, RelativeTimeFormat })) {
  /** @type {ProxyHandler<Function>} */
  const callable = { apply: (target, _, parameters) => Reflect.construct(target, parameters) };
  const service = name in EARLY_SERVICES ? new Proxy(Class, callable) : Class;
  defineMember(intl, name, service);
  defineMember(Class.prototype, "constructor", service);
  Object.defineProperty(Class.prototype, Symbol.toStringTag, { value: `Intl.${name}`, configurable: true });
  if (!("supportedLocalesOf" in Class)) defineMember(Class, "supportedLocalesOf", supportedLocalesOf);
}

/**
 * @param {object} target
 * @param {string} name
 * @param {unknown} value
 */
function defineMember(target, name, value) {
  Object.defineProperty(target, name, { value, writable: true, configurable: true });
}
