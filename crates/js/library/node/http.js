// The server of `node:http`, which `cloudflare:node` turns into a handler. There is no client.

import { IncomingMessage } from "./http/incoming-message.js";
import { Server } from "./http/server.js";
import { ServerResponse } from "./http/server-response.js";

export { IncomingMessage, Server, ServerResponse };

/** @param {ConstructorParameters<typeof Server>} parameters */
export function createServer(...parameters) {
  return new Server(...parameters);
}

export default { createServer, IncomingMessage, Server, ServerResponse };
