// `String.prototype.localeCompare`. QuickJS compares code points, which sorts "Zebra" before "apple" and "Äpfel".
//
// This has the three levels of the Unicode Collation Algorithm, without its tables or any locale's rules: letters,
// then accents, then case.

/** @typedef {Intl.CollatorOptions} CollationOptions */

/** @type {Record<string, string>} */
const EXPANSIONS = { ß: "ss", æ: "ae", œ: "oe", ø: "o", ł: "l", đ: "d" };

/** White space and punctuation sort before digits and letters, in this order. */
const SIGNS = "\t\n _-,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$";

/** Longer than any number that is compared in practice. */
const NUMBER_DIGITS = 32;

/** @type {Record<string, ((text: string) => string)[]>} */
const FINER_LEVELS = { base: [], accent: [accentKey], case: [caseKey], variant: [accentKey, caseKey] };

/**
 * @this {unknown}
 * @param {unknown} other
 * @param {unknown} [_locales]
 * @param {CollationOptions} [options]
 * @returns {number}
 */
export function localeCompare(other, _locales, options) {
  const left = `${this}`.normalize("NFKD");
  const right = `${other}`.normalize("NFKD");
  const finerLevels = FINER_LEVELS[options?.sensitivity ?? "variant"];
  if (!finerLevels) throw new RangeError("invalid sensitivity: expected base, accent, case or variant");
  if (options?.ignorePunctuation || options?.caseFirst === "upper") {
    throw new RangeError("localeCompare cannot apply the options ignorePunctuation and caseFirst");
  }

  /** @param {string} text */
  const pad = (text) => (options?.numeric ? text.replace(/\d+/g, (run) => run.padStart(NUMBER_DIGITS, "0")) : text);
  for (const keyOf of [letterKey, ...finerLevels]) {
    const leftKey = keyOf(pad(left));
    const rightKey = keyOf(pad(right));
    if (leftKey !== rightKey) return leftKey < rightKey ? -1 : 1;
  }
  return 0;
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
