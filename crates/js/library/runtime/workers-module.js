// `cloudflare:workers`, without its classes.

import { currentContext, env } from "./call.js";

export { env };

/** @param {unknown} promise */
export function waitUntil(promise) {
  currentContext.waitUntil(promise);
}
