// `cloudflare:workers`, without Durable Objects and RPC.

import { currentContext } from "./call.js";

export { env, WorkerEntrypoint } from "./handlers.js";

/** @param {unknown} promise */
export function waitUntil(promise) {
  currentContext.waitUntil(promise);
}
