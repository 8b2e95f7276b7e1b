// `cloudflare:workers`, without Durable Objects and RPC.

import { currentCall } from "./call.js";
import { processWork } from "./work.js";

export { env, WorkerEntrypoint } from "../runtime/handlers.js";

/** @param {unknown} promise */
export function waitUntil(promise) {
  const call = currentCall();
  if (call) call.context.waitUntil(promise);
  else processWork.waitUntil(promise);
}
