// A workflow of `workflows`, in the shape of Workers' binding. An instance is a run, and an event is a signal.

import { withCallers } from "../stack-trace.js";
import { encodeJson, encodeSegment, readOptions, unsupportedMethod } from "./input.js";
import { mapConcurrently, OnrushError, request } from "./platform.js";

/** @typedef {{ id?: string, params?: unknown }} CreateOptions */

/**
 * @typedef {object} Run
 * @property {string} id
 * @property {string} workflow
 * @property {"running" | "finished" | "failed" | "cancelled"} state
 * @property {{ action: string, state: string }[]} [steps]
 * @property {string} [reason]
 * @property {string} [why]
 */

const RUN_ID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;
const WAITING_STEP = /^(?:wait|signal) /;
const UNSUPPORTED = { retention: "the cluster's settings decide how long runs are kept" };

/** @param {string} name */
export function createWorkflow(name) {
  /** @param {import("./platform.js").RequestParts} parts */
  const startRun = async (parts) => {
    const { id } = await (await request("POST", `workflows/${name}/runs`, parts)).json();
    return createInstance(id);
  };

  return {
    /** @param {CreateOptions} [options] */
    create: async (options) => startRun(prepareRun(options)),

    /** @param {Iterable<CreateOptions>} batch */
    createBatch: async (batch) => mapConcurrently(Array.from(batch, prepareRun), startRun),

    /** @param {string} id */
    async get(id) {
      if (!RUN_ID.test(id)) {
        throw new TypeError(`invalid id ${JSON.stringify(id)}: expected the id of the instance that create() returned`);
      }
      const { workflow } = await describeRun(id);
      if (workflow === name) return createInstance(id);
      throw new OnrushError(404, { code: "not_found", message: `${id} is a run of ${workflow}, not of ${name}` });
    },
  };
}

/**
 * Onrush chooses the ids of runs, so the caller's id only keeps the run from starting twice.
 * @param {CreateOptions | undefined} options
 */
function prepareRun(options) {
  const { id, params } = readOptions(options, ["id", "params"], UNSUPPORTED);
  const { headers, body } = params === undefined ? {} : encodeJson(params);
  return { headers: { ...headers, "idempotency-key": id }, body };
}

/** @param {string} id */
function createInstance(id) {
  return withCallers({
    id,
    status: async () => convertStatus(await describeRun(id)),

    /** @param {{ type: string, payload?: unknown }} event */
    async sendEvent(event) {
      const { type, payload } = readOptions(event, ["type", "payload"]);
      const path = `runs/${id}/signals/${encodeSegment("type", type)}`;
      await request("POST", path, payload === undefined ? {} : encodeJson(payload));
    },

    pause: unsupportedMethod("pause", "let the run wait for a signal"),
    resume: unsupportedMethod("resume", "run `onrush workflow resume ID` to retry a failed step"),
    restart: unsupportedMethod("restart", "create another run"),
    terminate: unsupportedMethod("terminate", "run `onrush workflow cancel ID`"),
  });
}

/**
 * @param {string} id
 * @returns {Promise<Run>}
 */
async function describeRun(id) {
  return (await request("GET", `runs/${id}`)).json();
}

/** @param {Run} run */
async function convertStatus({ id, state, steps = [], reason, why }) {
  if (state === "finished") return { status: "complete", output: await readOutput(id) };
  if (state === "failed") return { status: "errored", error: { name: reason, message: why } };
  if (state === "cancelled") return { status: "terminated" };
  const isWaiting = steps.some((step) => step.state === "running" && WAITING_STEP.test(step.action));
  return { status: isWaiting ? "waiting" : "running" };
}

/**
 * The last step's response: parsed if it is JSON, null if it is empty, and otherwise as text.
 * @param {string} id
 */
async function readOutput(id) {
  const response = await request("GET", `calls/${id}/result`);
  const text = await response.text();
  if (response.headers.has("x-onrush-not-json")) return text || null;
  try {
    return JSON.parse(text);
  } catch {
    return text || null;
  }
}
