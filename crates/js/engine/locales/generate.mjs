// Writes `tables.bin`, the patterns and names of `Intl`, by formatting samples with the ICU of the Node that runs it.
//
//   node crates/js/engine/locales/generate.mjs && ./x guests engine
//
// The data is that of the Unicode CLDR, under the Unicode License v3. The committed file is from Node 20.20.2, with
// CLDR 48. ICU4X's own data would add over 10 MB to every snapshot, and lacks most combinations of ECMA-402's options.

import { Buffer } from "node:buffer";
import { writeFileSync } from "node:fs";
import { deflateRawSync } from "node:zlib";
import { LOCALES, TABLES } from "../../library/intl/layout.js";
import { dateTables } from "./dates.mjs";
import { numberTables } from "./numbers.mjs";
import { phraseTables } from "./phrases.mjs";
import { surveyZones, zoneNames } from "./zones.mjs";

const ENTRY_BYTES = 8;

const zones = surveyZones();
const texts = [zones.table];
for (const locale of LOCALES) {
  const tables = {
    ...dateTables(locale),
    ...numberTables(locale),
    ...phraseTables(locale),
    zoneNames: zoneNames(locale, zones.samples),
  };
  texts.push(...TABLES.map((name) => JSON.stringify(tables[name])));
}
writeFileSync(new URL("tables.bin", import.meta.url), pack(texts));

/**
 * The format that `src/intl.rs` reads. Equal tables are stored once.
 * @param {string[]} tables
 */
function pack(tables) {
  const entries = Buffer.alloc(tables.length * ENTRY_BYTES);
  const stored = new Map();
  let end = entries.length;
  for (const [index, text] of tables.entries()) {
    if (!stored.has(text)) {
      stored.set(text, { offset: end, bytes: deflateRawSync(text, { level: 9 }) });
      end += stored.get(text).bytes.length;
    }
    entries.writeUInt32LE(stored.get(text).offset, index * ENTRY_BYTES);
    entries.writeUInt32LE(stored.get(text).bytes.length, index * ENTRY_BYTES + 4);
  }
  return Buffer.concat([entries, ...[...stored.values()].map(({ bytes }) => bytes)]);
}
