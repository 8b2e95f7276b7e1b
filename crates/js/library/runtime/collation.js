// `String.prototype.localeCompare`. QuickJS compares code points, which sorts "Zebra" before "apple" and "Äpfel".
//
// This has the three levels of the Unicode Collation Algorithm, without its tables: letters, then accents, then case.
// Of the rules of languages, it has the alphabets below.

import { getCanonicalLocales, reportFallback } from "../intl/locales.js";

/** @typedef {Intl.CollatorOptions} CollationOptions */
/** @typedef {(left: unknown, right: unknown) => number} Comparison */

/** @type {Record<string, string>} */
const EXPANSIONS = { ß: "ss", æ: "ae", œ: "oe", ø: "o", ł: "l", đ: "d" };

const LANGUAGES = "cs da de en es fi fr id it nb nl no pl pt sv".split(" ");

/** Each group is a letter, and those that follow it in the alphabet. `=` joins forms of one letter. */
const DANISH = "y=ü,z æ=ä ø=ö=ő å=aa";

/** @type {Record<string, string | undefined>} */
const ALPHABETS = {
  cs: "c č,h ch,r ř,s š,z ž",
  da: DANISH,
  es: "n ñ",
  fi: "y=ü,z å ä=æ ö=ø",
  nb: DANISH,
  no: DANISH,
  pl: "a ą,c ć,e ę,l ł,n ń,o ó,s ś,z ź ż",
  sv: "y=ü,z å ä=æ ö=ø=ô",
};

/** White space and punctuation sort before digits and letters, in this order. */
const SIGNS = "\t\n _-,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$";

/** It has the accents of Latin letters too, which saves a search for each. */
const CHARACTER_KEYS = new Map(Object.entries(EXPANSIONS));
for (const [rank, sign] of [...SIGNS].entries()) CHARACTER_KEYS.set(sign, String.fromCharCode(rank));
for (let code = 0x300; code <= 0x328; code += 1) CHARACTER_KEYS.set(String.fromCharCode(code), "");

const SPACE_KEY = characterKey(" ");
const NOT_PLAIN = /[^A-Za-z0-9 ]/;

/** Longer than any number that is compared in practice. */
const NUMBER_DIGITS = 32;

/** @type {Record<string, ((text: string) => string)[]>} */
const FINER_LEVELS = { base: [], accent: [accentKey], case: [caseKey], variant: [accentKey, caseKey] };

/** A sort compares each text many times, so the keys of this many texts are kept, up to this length. */
const MAX_KEPT_KEYS = 16_384;
const MAX_KEPT_LENGTH = 128;

/** @type {Map<string, { compare: Comparison, keys: Map<string, string> }>} */
const orders = new Map();
let keptKeys = 0;

let lastChoice = { tag: "en", language: "en" };

const compareByDefault = findOrder("en");

/**
 * @this {unknown}
 * @param {unknown} other
 * @param {unknown} [locales]
 * @param {CollationOptions} [options]
 * @returns {number}
 */
export function localeCompare(other, locales, options) {
  if (locales === undefined && options === undefined) return compareByDefault(this, other);
  return findOrder(chooseLanguage(locales), options)(this, other);
}

/** @param {string} tag */
export function hasOrder(tag) {
  return LANGUAGES.includes(tag.split("-")[0]);
}

/** @param {unknown} locales */
function chooseLanguage(locales = "en") {
  if (locales === lastChoice.tag) return lastChoice.language;
  const requested = getCanonicalLocales(locales);
  const [language] = (requested.find(hasOrder) ?? "en").split("-");
  const [preferred = "default"] = requested;
  if (preferred !== "default" && !hasOrder(preferred)) reportFallback(preferred, language);
  if (typeof locales === "string") lastChoice = { tag: locales, language };
  return language;
}

/**
 * @param {string} language
 * @param {CollationOptions} [options]
 * @returns {Comparison}
 */
export function findOrder(language, options) {
  const sensitivity = options?.sensitivity ?? "variant";
  if (options?.ignorePunctuation || options?.caseFirst === "upper") {
    throw new RangeError("localeCompare cannot apply the options ignorePunctuation and caseFirst");
  }
  const isNumeric = Boolean(options?.numeric);
  const name = `${language} ${sensitivity} ${isNumeric}`;
  let order = orders.get(name);
  if (!order) {
    order = createOrder(language, sensitivity, isNumeric);
    orders.set(name, order);
  }
  return order.compare;
}

/**
 * @param {string} language
 * @param {string} sensitivity
 * @param {boolean} isNumeric
 */
function createOrder(language, sensitivity, isNumeric) {
  const finerLevels = FINER_LEVELS[sensitivity];
  if (!finerLevels) throw new RangeError("invalid sensitivity: expected base, accent, case or variant");
  const alphabet = ALPHABETS[language];
  const spell = alphabet && createSpeller(alphabet);
  /** @type {Map<string, string>} */
  const keys = new Map();

  /** @param {string} text */
  const prepare = (text) => (isNumeric ? text.normalize("NFKD").replace(/\d+/g, padNumber) : text.normalize("NFKD"));
  /** @param {string} text */
  const firstKey = (text) => {
    const isPlain = !spell && !isNumeric && !NOT_PLAIN.test(text);
    if (isPlain) return keepKey(keys, text, text.toLowerCase().replaceAll(" ", SPACE_KEY));
    return keepKey(keys, text, letterKey(spell ? spell(prepare(text)) : prepare(text)));
  };

  /** @type {Comparison} */
  const compare = (first, second) => {
    const left = `${first}`;
    const right = `${second}`;
    if (left === right) return 0;
    let leftKey = keys.get(left) ?? firstKey(left);
    let rightKey = keys.get(right) ?? firstKey(right);
    for (let level = 0; leftKey === rightKey; level += 1) {
      if (level === finerLevels.length) return 0;
      leftKey = finerLevels[level](prepare(left));
      rightKey = finerLevels[level](prepare(right));
    }
    return leftKey < rightKey ? -1 : 1;
  };
  return { compare, keys };
}

/**
 * @param {Map<string, string>} keys
 * @param {string} text
 * @param {string} key
 */
function keepKey(keys, text, key) {
  if (key.length > MAX_KEPT_LENGTH || text.length > MAX_KEPT_LENGTH) return key;
  if (keptKeys === MAX_KEPT_KEYS) {
    for (const order of orders.values()) order.keys.clear();
    keptKeys = 0;
  }
  keptKeys += 1;
  keys.set(text, key);
  return key;
}

/** @param {string} digits */
function padNumber(digits) {
  return digits.padStart(NUMBER_DIGITS, "0");
}

/**
 * Returns a function that writes a language's own letters so that they sort in their places.
 * @param {string} alphabet
 */
function createSpeller(alphabet) {
  /** @type {Record<string, string>} */
  const keys = {};
  for (const group of alphabet.split(",")) {
    for (const [rank, forms] of group.split(" ").entries()) {
      const key = rank === 0 ? group[0] : `${group[0]}\uFFFF${rank}`;
      for (const form of forms.split("=")) keys[form] = key;
    }
  }
  const longestFirst = Object.keys(keys).sort((left, right) => right.length - left.length);
  const pattern = new RegExp(longestFirst.join("|"), "g");
  return (/** @type {string} */ text) => {
    const composed = text.toLowerCase().normalize("NFC");
    return composed.replace(pattern, (form) => keys[form]).normalize("NFKD");
  };
}

/** @param {string} text */
function letterKey(text) {
  return text.toLowerCase().replace(/[^a-z0-9]/gu, characterKey);
}

/** @param {string} character */
function characterKey(character) {
  return CHARACTER_KEYS.get(character) ?? character.replace(/\p{M}/u, "");
}

/** @param {string} text */
function accentKey(text) {
  return text.toLowerCase();
}

/**
 * Lower case sorts first.
 * @param {string} text
 */
function caseKey(text) {
  return text.replace(/\p{M}/gu, "").replace(/./gsu, (letter) => (letter === letter.toLowerCase() ? "0" : "1"));
}
