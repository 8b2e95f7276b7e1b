// The engine's parser, with one newer rule of the URL Standard: an ASCII host is valid even if a label starts with
// `xn--` and is not valid Punycode. If the engine refuses such a URL, it gets another one with these prefixes masked.

import { host } from "../../host.js";
import { HOSTNAME } from "./parts.js";

const PUNYCODE_PREFIX = /(xn)--/gi;

/**
 * @param {string} input
 * @param {string | undefined} base
 */
export function parseUrl(input, base) {
  return (
    host.parseUrl(input, base) ??
    withMaskedPrefixes(`${input} ${base}`, (mask) => host.parseUrl(mask(input), base && mask(base)))
  );
}

/**
 * Applies the setter of a part. Returns nothing if the value is to be ignored.
 * @param {string} href
 * @param {string} part
 * @param {string} value
 */
export function updateUrl(href, part, value) {
  return (
    host.updateUrl(href, part, value) ??
    withMaskedPrefixes(`${href} ${value}`, (mask) => host.updateUrl(mask(href), part, mask(value)))
  );
}

/**
 * @param {string} texts Everything that `parse` masks.
 * @param {(mask: (text: string) => string) => string[] | undefined} parse
 */
function withMaskedPrefixes(texts, parse) {
  const lowerCase = texts.toLowerCase();
  if (!lowerCase.includes("xn--")) return undefined;
  let marker = "q0q";
  while (lowerCase.includes(marker)) marker = `q${marker.slice(1, -1).repeat(2)}q`;

  const parts = parse((text) => text.replace(PUNYCODE_PREFIX, `$1${marker}--`));
  // Only a host that was not ASCII has a prefix now.
  if (!parts || parts[HOSTNAME].includes("xn--")) return undefined;
  return parts.map((part) => part.replaceAll(`${marker}--`, "--"));
}
