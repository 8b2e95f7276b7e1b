// `http.Server`. Its port is only the name by which `cloudflare:node` finds it.

import { withCode } from "../errors.js";
import { EmitterClass } from "../events/emitter.js";

/** @type {Map<number, Server>} */
export const servers = new Map();

const FIRST_FREE_PORT = 49_152;

export class Server extends EmitterClass {
  /** @type {number | undefined} */
  #port;

  /**
   * @param {object | Function} [options] All of Node's options concern connections, which the gateway has.
   * @param {Function} [listener]
   */
  constructor(options, listener) {
    super();
    const onRequest = typeof options === "function" ? options : listener;
    if (onRequest) this.on("request", onRequest);
  }

  get listening() {
    return this.#port !== undefined;
  }

  /** @param {unknown[]} parameters A port or an object with one, and last a callback. */
  listen(...parameters) {
    const [first] = parameters;
    let port = Number(typeof first === "object" && first ? Reflect.get(first, "port") : first) || 0;
    if (port === 0) for (port = FIRST_FREE_PORT; servers.has(port); ) port += 1;
    if (servers.has(port)) throw withCode(new Error(`another server listens on port ${port}`), "EADDRINUSE");
    servers.set(port, this);
    this.#port = port;

    const callback = parameters.at(-1);
    if (typeof callback === "function") this.once("listening", callback);
    queueMicrotask(() => this.emit("listening"));
    return this;
  }

  address() {
    return this.#port === undefined ? null : { address: "127.0.0.1", family: "IPv4", port: this.#port };
  }
}
