// `cloudflare:workers`, without its classes.

import { currentContext } from "./call.js";

export { env } from "./handlers.js";

/** @param {unknown} promise */
export function waitUntil(promise) {
  currentContext.waitUntil(promise);
}
