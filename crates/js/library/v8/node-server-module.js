// `cloudflare:node`: passes requests to a server of `node:http`, over a connection in memory.

import http from "node:http";
import { duplexPair, Readable } from "node:stream";
import { findClientAddress } from "../runtime/handlers.js";
import { Headers, Response } from "./web.js";

/** @typedef {number | { port?: number | string }} Target A port, or a server. */

const HOP_BY_HOP = ["connection", "keep-alive", "transfer-encoding"];
const NULL_BODY_STATUSES = [204, 205, 304];

/** @type {Map<number, { emit(name: string, value: unknown): void }>} */
const servers = new Map();

// As on Workers, a port only names its server.
http.Server.prototype.listen = function (...parameters) {
  const port = Number(parameters[0]?.port ?? parameters[0]) || 0;
  servers.set(port, this);
  this.address = () => ({ address: "127.0.0.1", family: "IPv4", port });
  if (typeof parameters.at(-1) === "function") this.once("listening", parameters.at(-1));
  queueMicrotask(() => this.emit("listening"));
  return this;
};

/** @param {Target} target */
export function httpServerHandler(target) {
  return { fetch: (/** @type {Request} */ request) => handleAsNodeRequest(target, request) };
}

/**
 * @param {Target} target
 * @param {Request} request
 */
export function handleAsNodeRequest(target, request) {
  return new Promise((resolve, reject) => {
    const { method, body } = request;
    const { host, pathname, search, protocol } = new URL(request.url);
    const [near, far] = duplexPair();
    Object.assign(far, { remoteAddress: findClientAddress(request.headers), encrypted: protocol === "https:" });
    near.once("close", () => far.destroy());
    far.once("close", () => near.push(null));
    findServer(target).emit("connection", far);

    const headers = { ...Object.fromEntries(request.headers), host };
    const outgoing = http.request({ createConnection: () => near, method, path: pathname + search, headers });
    outgoing.on("error", reject).on("response", (incoming) => resolve(toResponse(incoming)));
    if (body) Readable.fromWeb(body).on("error", reject).pipe(outgoing);
    else outgoing.end();
  });
}

/** @param {Target} target */
function findServer(target) {
  if (target instanceof http.Server) return /** @type {never} */ (target);
  const port = Number(typeof target === "object" ? target.port : target);
  const server = servers.get(port);
  if (!server) throw new Error(`no server listens on port ${port}; call its listen(${port}) at the top level`);
  return server;
}

/** @param {{ statusCode: number, rawHeaders: string[], resume(): void }} incoming */
function toResponse(incoming) {
  const { statusCode: status, rawHeaders } = incoming;
  const headers = new Headers();
  for (let index = 0; index < rawHeaders.length; index += 2) headers.append(rawHeaders[index], rawHeaders[index + 1]);
  for (const name of HOP_BY_HOP) headers.delete(name);
  if (!NULL_BODY_STATUSES.includes(status)) return new Response(Readable.toWeb(incoming), { status, headers });
  incoming.resume();
  return new Response(null, { status, headers });
}
