// A name of `databases`: statements and transactions on PostgreSQL.

import { host } from "../../host.js";
import { isBytes, readOptions, stringifyExactly } from "./input.js";
import { parseError } from "./platform.js";
import { sendForText } from "./small-request.js";

/** @typedef {{ rows: Record<string, unknown>[], fields: { name: string, dataTypeID: number }[] }} Result */
/** @typedef {{ isolationLevel?: string, readOnly?: boolean, deferrable?: boolean }} TransactionOptions */

/** As in `onrush-wasm`, which answers the requests that Neon's driver sends to this host. */
const DRIVER_HOST = "api.sql.onrush.internal";

const BYTEA = 17;
const BYTEA_ARRAY = 1001;

/** @type {Record<string, string>} */
const OPTION_HEADERS = {
  isolationLevel: "neon-batch-isolation-level",
  readOnly: "neon-batch-read-only",
  deferrable: "neon-batch-deferrable",
};

/** @param {string} name */
export function createDatabase(name) {
  const path = `sql/${name}`;
  return {
    connectionString: `postgresql://function@${DRIVER_HOST}/${name}`,

    /**
     * @param {string} text
     * @param {unknown[]} [parameters]
     * @returns {Promise<Result>}
     */
    async query(text, parameters) {
      const content = host.encodeText(toStatement(text, parameters));
      return decodeBytes(await sendForText("POST", path, [], content, readDocument));
    },

    /**
     * @param {(string | [string, unknown[]?])[]} statements
     * @param {TransactionOptions} [options]
     * @returns {Promise<Result[]>}
     */
    async transaction(statements, options) {
      if (!Array.isArray(statements)) {
        throw new TypeError("invalid statements: expected a list of [text, parameters], which is sent as a whole");
      }
      const queries = statements.map((entry) => (Array.isArray(entry) ? toStatement(...entry) : toStatement(entry)));
      const content = host.encodeText(`{"queries":[${queries}]}`);
      const { results } = await sendForText("POST", path, toHeaders(options), content, readDocument);
      return results.map(decodeBytes);
    },
  };
}

/**
 * @param {unknown} query
 * @param {unknown} [parameters]
 */
function toStatement(query, parameters = []) {
  if (typeof query !== "string" || !Array.isArray(parameters)) {
    throw new TypeError("invalid statement: expected its text, and a list of values for $1, $2 and so on");
  }
  return `{"query":${JSON.stringify(query)},"params":${toJson(parameters)}}`;
}

/**
 * `JSON.stringify` would refuse big integers, and lose `NaN` and the sign of zero.
 * @param {unknown} value
 * @returns {string}
 */
function toJson(value) {
  if (Object.is(value, -0)) return "-0";
  if (typeof value === "number" && !Number.isFinite(value)) return `"${value}"`;
  if (value === null || ["number", "bigint", "boolean"].includes(typeof value)) return String(value);
  if (typeof value === "string") return JSON.stringify(value.toWellFormed());
  if (typeof value !== "object") throw new TypeError(`invalid parameter: ${typeof value}; pass null for NULL`);
  if (Array.isArray(value)) return `[${Array.from(value, toJson)}]`;
  if (value instanceof Date) return `"${formatDate(value)}"`;
  if (!isBytes(value)) return stringifyExactly(value);

  const view = ArrayBuffer.isView(value) ? value : new DataView(value);
  return `"\\\\x${new Uint8Array(view.buffer, view.byteOffset, view.byteLength).toHex()}"`;
}

/**
 * PostgreSQL has no year 0, and no sign before a year.
 * @param {Date} date
 */
function formatDate(date) {
  const year = date.getUTCFullYear();
  const text = date.toISOString().replace(/^[+-]?\d+/, String(year > 0 ? year : 1 - year).padStart(4, "0"));
  return year > 0 ? text : `${text} BC`;
}

/**
 * @param {TransactionOptions} [options]
 * @returns {import("../../host-api").HeaderList}
 */
function toHeaders(options) {
  const given = Object.entries(readOptions(options, ["isolationLevel", "readOnly", "deferrable"]));
  return given.flatMap(([name, value]) => [OPTION_HEADERS[name], String(value)]);
}

/**
 * @param {number} status
 * @param {string} text
 */
function readDocument(status, text) {
  if (status <= 299) return JSON.parse(text);

  const error = parseError(status, text);
  if (error.code === "unknown") throw error;
  // PostgreSQL's fields, such as `constraint`.
  throw Object.assign(error, JSON.parse(text), { message: error.message });
}

/**
 * JSON has no type for bytes, so they arrive in hex.
 * @param {Result} result
 */
function decodeBytes(result) {
  const { fields, rows } = result;
  for (const field of fields) {
    if (field.dataTypeID !== BYTEA && field.dataTypeID !== BYTEA_ARRAY) continue;
    // A row has the last of several columns with the same name.
    if (fields.findLast(({ name }) => name === field.name) !== field) continue;
    for (const row of rows) row[field.name] = fromHex(row[field.name]);
  }
  return result;
}

/**
 * @param {unknown} value
 * @returns {unknown}
 */
function fromHex(value) {
  if (Array.isArray(value)) return value.map(fromHex);
  return typeof value === "string" && value.startsWith("\\x") ? Uint8Array.fromHex(value.slice(2)) : value;
}
