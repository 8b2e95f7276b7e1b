// `cloudflare:node`: passes requests to a server of `node:http`.

import { IncomingMessage } from "../node/http/incoming-message.js";
import { Server, servers } from "../node/http/server.js";
import { ServerResponse } from "../node/http/server-response.js";
import { findClientAddress } from "./handlers.js";

/** @typedef {number | { port?: number | string } | Server} Target */

/** @param {Target} target */
export function httpServerHandler(target) {
  return { fetch: (/** @type {Request} */ request) => handleAsNodeRequest(target, request) };
}

/**
 * @param {Target} target
 * @param {Request} request
 */
export function handleAsNodeRequest(target, request) {
  return new Promise((respond) => {
    const message = new IncomingMessage(request, findClientAddress(request.headers));
    findServer(target).emit("request", message, new ServerResponse(message, respond));
  });
}

/** @param {Target} target */
function findServer(target) {
  if (target instanceof Server) return target;
  const port = Number(typeof target === "object" ? target.port : target);
  const server = servers.get(port);
  if (!server) throw new Error(`no server listens on port ${port}; call its listen(${port}) at the top level`);
  return server;
}
