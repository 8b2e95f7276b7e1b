// Evaluates a case of `intl-cases.json`, in Node and in the engine.

/** @typedef {[kind: string, locale: string, options: object, value: any, ...expected: string[]]} IntlCase */

/** @param {{ type: string, value: string }[]} parts */
const showParts = (parts) => parts.map(({ type, value }) => `${type[0]}${type.length}:${value}`).join("|");

/** @type {Record<string, (locale: string, options: object, value: any) => string>} */
const KINDS = {
  // V8 replaces this narrow space in `format`, but not in `formatToParts`.
  date: (locale, options, time) =>
    showParts(new Intl.DateTimeFormat(locale, options).formatToParts(time)).replaceAll("\u202f", " "),
  dateOptions: (locale, options) => JSON.stringify(new Intl.DateTimeFormat(locale, options).resolvedOptions()),
  dateMethod: (locale, options, [method, time]) => new Date(time)[method](locale, options),
  number: (locale, options, value) => showParts(new Intl.NumberFormat(locale, options).formatToParts(value)),
  plural: (locale, options, value) => new Intl.PluralRules(locale, options).select(value),
  relative: (locale, options, [amount, unit]) => new Intl.RelativeTimeFormat(locale, options).format(amount, unit),
  list: (locale, options, items) => new Intl.ListFormat(locale, options).format(items),
};

/** @param {IntlCase} intlCase */
export function evaluate([kind, locale, options, value]) {
  try {
    return KINDS[kind](locale, options, value);
  } catch (error) {
    return /** @type {Error} */ (error).name;
  }
}
