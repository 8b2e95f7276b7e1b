// `cloudflare:workers`, without its classes.

import { currentCall, trackWork } from "./call.js";

export { env } from "../runtime/handlers.js";

/** @param {unknown} promise */
export function waitUntil(promise) {
  const call = currentCall();
  if (call) call.context.waitUntil(promise);
  else trackWork(promise);
}
