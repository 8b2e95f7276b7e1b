// `String.prototype.localeCompare`. QuickJS compares code points, which sorts "Zebra" before "apple" and "Äpfel".
//
// This has the three levels of the Unicode Collation Algorithm, without its tables: letters, then accents, then case.
// Of the rules of languages, it has the alphabets below.

import { getCanonicalLocales, reportFallback } from "../intl/locales.js";

/** @typedef {Intl.CollatorOptions} CollationOptions */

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

/** @type {Map<string, (text: string) => string>} */
const spellers = new Map();

/** White space and punctuation sort before digits and letters, in this order. */
const SIGNS = "\t\n _-,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$";

/** Longer than any number that is compared in practice. */
const NUMBER_DIGITS = 32;

/** @type {Record<string, ((text: string) => string)[]>} */
const FINER_LEVELS = { base: [], accent: [accentKey], case: [caseKey], variant: [accentKey, caseKey] };

/**
 * @this {unknown}
 * @param {unknown} other
 * @param {unknown} [locales]
 * @param {CollationOptions} [options]
 * @returns {number}
 */
export function localeCompare(other, locales, options) {
  const left = `${this}`.normalize("NFKD");
  const right = `${other}`.normalize("NFKD");
  const finerLevels = FINER_LEVELS[options?.sensitivity ?? "variant"];
  if (!finerLevels) throw new RangeError("invalid sensitivity: expected base, accent, case or variant");
  if (options?.ignorePunctuation || options?.caseFirst === "upper") {
    throw new RangeError("localeCompare cannot apply the options ignorePunctuation and caseFirst");
  }

  /** @param {string} text */
  const pad = (text) => (options?.numeric ? text.replace(/\d+/g, (run) => run.padStart(NUMBER_DIGITS, "0")) : text);
  const spell = locales === undefined || locales === "en" ? undefined : findSpeller(locales);
  const firstLevel = spell ? (/** @type {string} */ text) => letterKey(spell(text)) : letterKey;
  for (const keyOf of [firstLevel, ...finerLevels]) {
    const leftKey = keyOf(pad(left));
    const rightKey = keyOf(pad(right));
    if (leftKey !== rightKey) return leftKey < rightKey ? -1 : 1;
  }
  return 0;
}

/** @param {string} tag */
export function hasOrder(tag) {
  return LANGUAGES.includes(tag.split("-")[0]);
}

/**
 * A function that writes a language's own letters so that they sort in their places, if it has any.
 * @param {unknown} locales
 */
function findSpeller(locales) {
  const requested = getCanonicalLocales(locales);
  const [language] = (requested.find(hasOrder) ?? "en").split("-");
  const [preferred = "default"] = requested;
  if (preferred !== "default" && !hasOrder(preferred)) reportFallback(preferred, language);

  const alphabet = ALPHABETS[language];
  if (alphabet && !spellers.has(language)) spellers.set(language, createSpeller(alphabet));
  return spellers.get(language);
}

/** @param {string} alphabet */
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
  return text.toLowerCase().replace(/[^a-z0-9]/gu, (character) => {
    const rank = SIGNS.indexOf(character);
    return rank >= 0 ? String.fromCharCode(rank) : (EXPANSIONS[character] ?? character.replace(/\p{M}/u, ""));
  });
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
