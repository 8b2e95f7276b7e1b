// The names of time zones. `library/intl/time-zone.js` describes the tables.

import { readFileSync } from "node:fs";

/** Unlike `Intl.supportedValuesOf`, it also has the aliases. */
const ZONE_SOURCE = "/usr/share/zoneinfo/tzdata.zi";

/** CLDR has no names for earlier times. A name that was used for less than a month may be missed. */
const FIRST_YEAR = 1970;
const MONTHS = 60 * 12;

/** Zones and times whose offsets end with hours, minutes and seconds: east of Greenwich, and then west. */
const OFFSET_SAMPLES = [
  ["Etc/GMT-1", 0],
  ["Asia/Kolkata", 0],
  ["Europe/Berlin", Date.UTC(1880, 0)],
  ["Etc/GMT+1", 0],
  ["Pacific/Marquesas", 0],
  ["America/New_York", Date.UTC(1880, 0)],
];

function nameReader(locale, timeZone, timeZoneName) {
  const format = new Intl.DateTimeFormat(locale, { timeZone, timeZoneName, era: "narrow", hour: "numeric" });
  return (time) => format.formatToParts(time).find((part) => part.type === "timeZoneName")?.value ?? "";
}

/** Returns the table of zones, and a zone and a time for each name in it. */
export function surveyZones() {
  const samples = [];
  const ids = new Map();
  const identify = (name, zone, time) => {
    // Some zones share a long name, but not its abbreviation.
    const key = `${name} ${nameReader("en", zone, "short")(time).replace(/^GMT.+/, "")}`;
    if (!ids.has(key)) ids.set(key, samples.length);
    // The latest use has the present offset of the name.
    samples[ids.get(key)] = samples[ids.get(key)]?.[1] > time ? samples[ids.get(key)] : [zone, time];
    return ids.get(key);
  };

  const lines = new Map();
  for (const [zone, aliases] of listZones()) {
    const history = JSON.stringify(readHistory(zone, identify));
    lines.set(history, [...(lines.get(history) ?? []), ...aliases]);
  }
  return { table: [...lines].map(([history, zones]) => ` ${zones.join(" ")} ${history}\n`).join(""), samples };
}

/** All names by the zone that ICU takes them for. */
function listZones() {
  const zones = new Map();
  for (const [, name] of readFileSync(ZONE_SOURCE, "utf8").matchAll(/^(?:Z|L \S+) (\S+)/gm)) {
    if (name === "Factory") continue;
    const { timeZone } = new Intl.DateTimeFormat("en", { timeZone: name }).resolvedOptions();
    zones.set(timeZone, [...(zones.get(timeZone) ?? []), name]);
  }
  return zones;
}

function readHistory(zone, identify) {
  const nameAt = nameReader("en", zone, "long");
  const offsetAt = nameReader("en", zone, "longOffset");
  const history = {};
  const lastNames = new Map();
  for (let month = 0; month < MONTHS; month += 1) {
    const time = Date.UTC(FIRST_YEAR, month);
    const name = nameAt(time);
    const offset = offsetAt(time);
    if (lastNames.get(offset) === name) continue;
    lastNames.set(offset, name);

    const [hours = 0, minutes = 0] = (offset.match(/\d+/g) ?? []).map(Number);
    const key = (offset.includes("-") ? -1 : 1) * (hours * 60 + minutes);
    const id = name === offset ? null : identify(name, zone, time);
    const start = findStart(time, (earlier) => nameAt(earlier) === name && offsetAt(earlier) === offset);
    history[key] = [[history[key] ? start : 0, id], ...(history[key] ?? [])];
  }
  return history;
}

/** The first hour since 1970, in the month before `time`, from which the condition holds. */
function findStart(time, holds) {
  const hour = 3_600_000;
  let last = time / hour;
  for (let step = 512; step >= 1; step /= 2) {
    if (holds((last - step) * hour)) last -= step;
  }
  return last;
}

export function zoneNames(locale, samples) {
  const table = {};
  for (const width of ["short", "long"]) {
    const offsetWidth = `${width}Offset`;
    const read = (style, sample) => nameReader(locale, sample[0], style)(sample[1]);
    table[width] = samples.map((sample) =>
      read(width, sample) === read(offsetWidth, sample) ? "" : read(width, sample),
    );
    table[offsetWidth] = OFFSET_SAMPLES.map((sample) => read(offsetWidth, sample));
  }
  return table;
}
