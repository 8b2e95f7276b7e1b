// `ctx.cache`: drops cached responses of the function's namespace, on all nodes.

import { request } from "./env/platform.js";

/** @typedef {Partial<Record<"urls" | "prefixes" | "tags" | "functions", (string | URL)[]>>} PurgeSelection */

export const cacheControl = Object.freeze({
  /**
   * @param {PurgeSelection} selection The node checks it.
   * @returns {Promise<{ confirmed: string[], unconfirmed: string[] }>}
   */
  async purge(selection) {
    return (await request("POST", "cache/purge", { body: JSON.stringify(selection ?? {}) })).json();
  },
});
