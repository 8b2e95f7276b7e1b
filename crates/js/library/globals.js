// The global scope. Each module in `web` exports exactly the globals that it provides.

import { host } from "./host.js";
import { replaceLocaleMethods } from "./intl/locale-methods.js";
import { intl } from "./intl.js";
import { Buffer } from "./node/buffer.js";
import process from "./node/process.js";
import * as caches from "./runtime/caches.js";
import { localeCompare } from "./runtime/collation.js";
import { HTMLRewriter } from "./runtime/html/rewriter.js";
import * as identityStreams from "./runtime/identity-streams.js";
import { formatStack, withCaller } from "./runtime/stack-trace.js";
import { reportUncaught } from "./runtime/uncaught.js";
import * as blob from "./web/blob.js";
import * as compression from "./web/compression.js";
import * as console from "./web/console.js";
import * as crypto from "./web/crypto.js";
import * as encoding from "./web/encoding.js";
import * as events from "./web/events.js";
import * as fetch from "./web/fetch.js";
import * as streams from "./web/streams.js";
import * as structuredClone from "./web/structured-clone.js";
import * as timers from "./web/timers.js";
import * as url from "./web/url.js";
import * as webSocket from "./web/web-socket.js";

const GLOBALS = {
  ...blob,
  ...caches,
  ...compression,
  ...console,
  ...crypto,
  ...encoding,
  ...events,
  ...fetch,
  ...identityStreams,
  ...streams,
  ...structuredClone,
  ...timers,
  ...url,
  ...webSocket,
  Buffer,
  HTMLRewriter,
  Intl: intl,
  fetch: withCaller(fetch.fetch),
  global: globalThis,
  navigator: { userAgent: "Onrush" },
  process,
  reportError: reportUncaught,
  self: globalThis,
};

// QuickJS creates a built-in method when it is first read. Otherwise each call would do that again, and write to pages
// of the snapshot that the node then has to reset.
const builtIns = Object.getOwnPropertyNames(globalThis).map((name) => Reflect.get(globalThis, name));
for (const builtIn of [...builtIns, Object.getPrototypeOf(Uint8Array)]) {
  Object.getOwnPropertyDescriptors(builtIn ?? {});
  Object.getOwnPropertyDescriptors(builtIn?.prototype ?? {});
}

for (const [name, value] of Object.entries(GLOBALS)) {
  Object.defineProperty(globalThis, name, { value, writable: true, configurable: true });
}

// QuickJS seeds its own generator once, so every call would get the same numbers.
Math.random = host.random;
String.prototype.localeCompare = localeCompare;
replaceLocaleMethods();
Reflect.set(Error, "prepareStackTrace", formatStack);
