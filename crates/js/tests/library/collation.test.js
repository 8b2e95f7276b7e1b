import { equal, suite } from "./harness.js";

/**
 * @param {string} words
 * @param {Intl.CollatorOptions} [options]
 */
const sort = (words, options) => words.split(" ").sort((left, right) => left.localeCompare(right, "en", options));

export default suite({
  "letters come before accents, and accents before case"() {
    equal(sort("Zebra apple Äpfel côte Cote cote 1 _a").join(" "), "_a 1 Äpfel apple cote Cote côte Zebra");
  },

  "languages have their own alphabets"() {
    for (const [locale, words] of Object.entries({
      sv: "apa über yr Zorn Åsa äng öl",
      "nb-NO": "by Zulu ære øl Aalborg år",
      es: "nube Ñandú oso",
      cs: "cukr čaj hora chata ibis",
      pl: "lód łąka zupa źle żaba",
      de: "Äpfel Bär Öl Zebra",
    })) {
      const reversed = () => words.split(" ").reverse();
      equal(reversed().sort((left, right) => left.localeCompare(right, locale)).join(" "), words);
      equal(reversed().sort(new Intl.Collator(locale).compare).join(" "), words);
    }
  },

  "the order holds for more texts than have their keys kept"() {
    const texts = Array.from({ length: 17_000 }, (_, index) => `${index % 2 ? "a" : "A"}${100_000 + index}`);
    equal(texts.findIndex((text, index) => index > 0 && texts[index - 1].localeCompare(text) !== -1), -1);
    equal(["ä".localeCompare("z", "sv"), "ä".localeCompare("z"), "ä".localeCompare("z", "sv")], [1, -1, 1]);
  },

  "numbers and sensitivity are options"() {
    equal(sort("a10 a9"), ["a10", "a9"]);
    equal(sort("a10 a9", { numeric: true }), ["a9", "a10"]);
    equal(["É".localeCompare("e", "en", { sensitivity: "base" }), "É".localeCompare("e")], [0, 1]);
  },
});
