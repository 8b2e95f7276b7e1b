// Chooses a locale, and reads its tables.

import { host } from "../host.js";
import { LOCALES, TABLES, ZONE_TABLE } from "./layout.js";
import { readChoice } from "./options.js";

/**
 * @typedef {object} Locale
 * @property {string} tag As `resolvedOptions` shows it.
 * @property {number} index Its position in `LOCALES`.
 * @property {Record<string, string>} keywords Those of the Unicode extension, such as `hc` in `en-u-hc-h23`.
 */

const LANGUAGE = "(?:[a-z]{2,3}|[a-z]{5,8})(?:-[a-z]{4})?(?:-[a-z]{2}|-\\d{3})?(?:-[a-z\\d]{5,8}|-\\d[a-z\\d]{3})*";
const LANGUAGE_TAG = new RegExp(`^(${LANGUAGE})((?:-[a-wyz\\d](?:-[a-z\\d]{2,8})+)*(?:-x(?:-[a-z\\d]{1,8})+)?)$`);

const ALIASES = { no: "nb-NO", "zh-Hans": "zh-CN", "zh-Hans-CN": "zh-CN", "zh-Hant": "zh-TW", "zh-Hant-TW": "zh-TW" };

/** Regions whose dates and numbers are closer to those of this locale than to their language's. The first applies. */
const RELATIVES = Object.entries({
  "en-US": /^en-(AS|BI|GU|MH|MP|PH|PR|UM|VI)\b/,
  "en-AU": /^en-(NZ|001)\b/,
  "en-CA": /^en-(JP|SE|ZA)\b/,
  "en-GB": /^en-([A-Z]{2}|150)\b/,
  "de-CH": /^de-LI\b/,
  "es-MX": /^es-(BR|BZ|CU|DO|GT|HN|NI|PA|PE|PR|SV|US|419)\b/,
  "pt-PT": /^pt-[A-Z]{2}\b/,
  "zh-TW": /^zh-(HK|MO)\b/,
});

/** @type {Map<string, number>} */
const AVAILABLE = new Map();
for (const [index, tag] of LOCALES.entries()) {
  const [language] = tag.split("-");
  AVAILABLE.set(tag, index).set(language, AVAILABLE.get(language) ?? index);
}
for (const [alias, tag] of Object.entries(ALIASES)) AVAILABLE.set(alias, LOCALES.indexOf(tag));

/** @type {Locale} */
const DEFAULT_LOCALE = { tag: LOCALES[0], index: 0, keywords: {} };

/** Parsed tables by their position. */
const tables = new Map();

let hasReportedFallback = false;

/**
 * Validates the tags and corrects their case. Deprecated subtags are not replaced.
 * @param {unknown} [locales]
 * @returns {string[]}
 */
export function getCanonicalLocales(locales) {
  if (locales === undefined) return [];
  if (locales === null) throw new TypeError("invalid locales: expected a string or an array, got null");
  const list = typeof locales === "string" ? [locales] : Array.prototype.slice.call(locales);
  return [...new Set(list.map(canonicalize))];
}

/** @param {unknown} tag */
function canonicalize(tag) {
  if (typeof tag !== "string" && Object(tag) !== tag) throw new TypeError(`invalid locale ${tag}: expected a string`);
  if (typeof tag === "string" && AVAILABLE.has(tag)) return tag;
  const match = LANGUAGE_TAG.exec(`${tag}`.toLowerCase());
  if (!match) throw new RangeError(`invalid locale "${tag}": expected a language tag, such as en-GB`);
  const language = match[1].replace(/-[a-z]{2}\b|-[a-z](?=[a-z]{3}\b)/g, (start) => start.toUpperCase());
  return language + match[2];
}

/**
 * The lookup of BCP 47: the longest available prefix, or else a relative of its region.
 * @param {string} tag
 * @returns {string | undefined}
 */
function findAvailable(tag) {
  if (AVAILABLE.has(tag)) return tag;
  const isRegional = tag.split("-").length === 2;
  const relative = isRegional && RELATIVES.find(([, regions]) => regions.test(tag));
  if (relative) return relative[0];
  return tag.includes("-") ? findAvailable(tag.slice(0, tag.lastIndexOf("-"))) : undefined;
}

/** @param {unknown} [locales] */
export function supportedLocalesOf(locales) {
  return getCanonicalLocales(locales).filter(findAvailable);
}

/**
 * @param {unknown} locales
 * @param {Record<string, unknown>} options
 * @param {(tag: string) => unknown} [isSupported] For a service that has only some of the locales.
 * @returns {Locale}
 */
export function resolveLocale(locales, options, isSupported = findAvailable) {
  readChoice(options, "localeMatcher", ["lookup", "best fit"]);
  if (locales === undefined) return DEFAULT_LOCALE;
  const requested = getCanonicalLocales(locales);
  const chosen = requested.find(isSupported) ?? DEFAULT_LOCALE.tag;
  const tag = findAvailable(chosen) ?? chosen;

  // "default" is a common way to ask for no particular locale.
  const [preferred = "default"] = requested;
  if (preferred !== tag && preferred !== "default" && preferred.split(/-.-/)[0] !== tag) reportFallback(preferred, tag);
  return { tag, index: AVAILABLE.get(tag) ?? 0, keywords: chosen === tag ? {} : readKeywords(chosen) };
}

/** @param {string} tag */
function readKeywords(tag) {
  const extension = /-u((?:-\w{2,8})+)/.exec(tag.split("-x-")[0])?.[1] ?? "";
  const pairs = [...extension.matchAll(/-(\w\w)\b((?:-\w{3,8})*)/g)];
  return Object.fromEntries(pairs.map(([, key, value]) => [key, value.slice(1) || "true"]));
}

/**
 * Once for each instance, because the tags often come from a request.
 * @param {string} requested
 * @param {string} used
 */
export function reportFallback(requested, used) {
  if (hasReportedFallback) return;
  hasReportedFallback = true;
  host.print(`Intl: the locale ${requested} is not available, so ${used} is used`, true);
}

/**
 * Checks an option that has only one value here. In the tag, another value falls back as a missing locale does.
 * @param {Locale} locale
 * @param {Record<string, unknown>} options
 * @param {string} name
 * @param {string} keyword
 * @param {string} value
 */
export function requireValue(locale, options, name, keyword, value) {
  const isGiven = readChoice(options, name, [value]) !== undefined;
  const requested = locale.keywords[keyword] ?? value;
  if (!isGiven && requested !== value) reportFallback(`${locale.tag}-u-${keyword}-${requested}`, locale.tag);
}

/**
 * @param {Locale} locale
 * @param {string} name
 */
export function readTable(locale, name) {
  const position = ZONE_TABLE + 1 + locale.index * TABLES.length + TABLES.indexOf(name);
  if (!tables.has(position)) tables.set(position, JSON.parse(host.localeTable(position)));
  return tables.get(position);
}

/**
 * @param {Locale} locale
 * @param {string} digits With a full stop, and without a sign.
 * @param {number} [exponent] That of a compact number.
 * @param {boolean} [isOrdinal]
 */
export function pluralCategory(locale, digits, exponent = 0, isOrdinal = false) {
  return host.pluralCategory(LOCALES[locale.index], isOrdinal, digits, exponent) ?? "other";
}
