// Time zones: their offsets, which the engine computes, and their names.
//
// The table of zones has lines with the identifiers of some zones, and their history in JSON. For each offset in
// minutes, that lists the names from the newest: the hour since 1970 in which its use began, and its position in the
// table `zoneNames` of a locale. That table also has samples of offsets, whose digits are replaced.

import { host } from "../host.js";
import { ZONE_TABLE } from "./layout.js";
import { readTable } from "./locales.js";

/** @typedef {{ id: string, offsetAt: (seconds: number) => number }} TimeZone Offsets are in seconds. */
/** @typedef {import("./locales.js").Locale} Locale */

/** @type {TimeZone} */
const UTC = { id: "UTC", offsetAt: () => 0 };

const FIXED_OFFSET = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/;

/** The samples of offsets east of Greenwich come first. */
const SAMPLES_PER_SIGN = 3;

/** @type {Map<string, Record<number, [hour: number, name: number | null][]>>} */
const histories = new Map();

/**
 * @param {unknown} name
 * @returns {TimeZone}
 */
export function openTimeZone(name) {
  if (name === undefined || name === "UTC") return UTC;
  const zone = host.openTimeZone(`${name}`);
  if (zone) return { id: zone[0], offsetAt: zone[1] };

  const [, sign, hours, minutes = "00"] = FIXED_OFFSET.exec(`${name}`) ?? [];
  if (!sign) throw new RangeError(`invalid timeZone "${name}": expected a name such as Asia/Tokyo, or an offset`);
  const offset = Number(`${sign}1`) * (Number(hours) * 3600 + Number(minutes) * 60);
  return { id: `${offset < 0 ? "-" : "+"}${hours}:${minutes}`, offsetAt: () => offset };
}

/**
 * @param {Locale} locale
 * @param {TimeZone} zone
 * @param {string} width A value of the option `timeZoneName`.
 * @param {number} time In milliseconds.
 * @param {number} offset
 * @returns {string}
 */
export function nameTimeZone(locale, zone, width, time, offset) {
  const names = readTable(locale, "zoneNames");
  if (width.endsWith("Offset")) return formatOffset(names[width], offset);

  const entry = readHistory(zone.id)[Math.trunc(offset / 60)]?.find(([hour]) => hour * 3_600_000 <= time);
  return names[width][entry?.[1] ?? -1] || formatOffset(names[`${width}Offset`], offset);
}

/** @param {string} id */
function readHistory(id) {
  if (!histories.has(id)) {
    const table = host.localeTable(ZONE_TABLE);
    const at = table.indexOf(` ${id} `);
    histories.set(id, at < 0 ? {} : JSON.parse(table.slice(table.indexOf("{", at), table.indexOf("\n", at))));
  }
  return histories.get(id) ?? {};
}

/**
 * @param {string[]} samples
 * @param {number} offset
 */
function formatOffset(samples, offset) {
  const size = Math.abs(offset);
  const numbers = [Math.floor(size / 3600), Math.floor(size / 60) % 60, size % 60];
  const precision = Math.max(0, numbers.findLastIndex(Boolean));
  const sample = samples[(offset < 0 ? SAMPLES_PER_SIGN : 0) + precision];
  return sample.replace(/\d+/g, (digits) => `${numbers.shift()}`.padStart(digits.length, "0"));
}
