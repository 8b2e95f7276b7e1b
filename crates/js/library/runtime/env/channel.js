// A name of `channels`: hands clients to the gateway, publishes to them, and exchanges messages with WebSockets.

import { host } from "../../host.js";
import { concatenate } from "../../web/blob/bytes.js";
import { Headers, Request, Response } from "../../web/fetch.js";
import { encodeSegment, isBytes, readOptions, stringifyExactly } from "./input.js";
import { expectText, sendForText } from "./small-request.js";

/** @typedef {string | number | null} Path A channel below the listed name; null or "" for that name itself. */
/** @typedef {{ initial?: unknown, messages?: boolean, meta?: string, headers?: HeadersInit }} SubscribeOptions */

/**
 * @typedef {object} SocketEvent
 * @property {"message" | "close"} type
 * @property {string} connection The same for all events of one WebSocket.
 * @property {string | null} meta What `subscribe` was given.
 * @property {string | Uint8Array} [data] Of a message.
 * @property {number} [code] Of a close.
 */

const SOCKET_EVENTS = "application/websocket-events";
const CARRIAGE_RETURN = 13;
const MAX_CLOSE_BYTES = 125;
const NO_STATUS_CODE = 1005;
const ABNORMAL_CLOSURE = 1006;

/** @param {string} name */
export function createChannel(name) {
  return {
    /**
     * @param {Path | Path[]} paths
     * @param {globalThis.Request} request
     * @param {SubscribeOptions} [options]
     */
    subscribe(paths, request, options) {
      if (!(request instanceof Request)) throw new TypeError("invalid request: expected subscribe(name, request)");
      const given = readOptions(options, ["initial", "messages", "meta", "headers"]);
      const { initial, messages, meta } = given;
      if (typeof meta === "object") throw new TypeError("invalid meta: expected text, such as an id or JSON");
      const isSocket = request.headers.get("grip-transport") === "websocket";

      const headers = new Headers(given.headers);
      headers.set("content-type", isSocket ? SOCKET_EVENTS : "text/event-stream");
      headers.set("grip-hold", "stream");
      for (const path of [paths].flat()) headers.append("grip-channel", channelPath(name, path));
      if (messages) headers.set("grip-messages", "call");
      if (meta !== undefined) headers.set("grip-meta", encodeURIComponent(meta));

      if (initial === undefined) return new Response(null, { headers });
      const text = toText(initial);
      const body = isSocket ? encodeMessage(text) : `data: ${text.replace(/\r\n?|\n/g, "\ndata: ")}\n\n`;
      return new Response(body, { headers });
    },

    /**
     * @param {Path} path
     * @param {unknown} value
     * @param {{ latest?: boolean }} [options]
     * @returns {Promise<{ id: string }>}
     */
    async publish(path, value, options) {
      const { latest = false } = readOptions(options, ["latest"]);
      if (typeof latest !== "boolean") throw new TypeError("invalid latest: expected true or false");
      const target = `channels/${channelPath(name, path)}${latest ? "?latest=true" : ""}`;
      return JSON.parse(await sendForText("POST", target, [], host.encodeText(toText(value)), expectText));
    },

    /**
     * What a WebSocket has sent, or null for any other request.
     * @param {globalThis.Request} request
     * @returns {Promise<SocketEvent | null>}
     */
    async receive(request) {
      const connection = request.headers.get("x-onrush-connection");
      if (connection === null) return null;
      const meta = request.headers.get("grip-meta");
      const event = decodeEvent(new Uint8Array(await request.arrayBuffer()));
      return { ...event, connection, meta: meta && decodeURIComponent(meta) };
    },

    /**
     * The response to a received message: any number of messages for its sender.
     * @param {unknown[]} messages
     */
    reply: (...messages) => socketResponse(messages.map(encodeMessage)),

    /** The response to a received message that closes its WebSocket. */
    close(code = 1000, reason = "") {
      const payload = concatenate([Uint8Array.of(code >> 8, code), host.encodeText(reason)]);
      if (payload.length > MAX_CLOSE_BYTES) throw new RangeError("invalid reason: expected at most 123 bytes");
      return socketResponse([encodeEvent("CLOSE", payload)]);
    },
  };
}

/**
 * @param {string} name
 * @param {Path} path
 */
function channelPath(name, path) {
  if (path === null || path === "") return name;
  const segments = typeof path === "string" ? path.split("/") : [path];
  return [name, ...segments.map((segment) => encodeSegment("channel", segment))].join("/");
}

/** @param {unknown} value */
function toText(value) {
  if (isBytes(value)) throw new TypeError("invalid value: events are text, so encode bytes, for example as base64");
  return typeof value === "string" ? value : stringifyExactly(value);
}

/** @param {unknown} message */
function encodeMessage(message) {
  if (!isBytes(message)) return encodeEvent("TEXT", host.encodeText(toText(message)));
  if (message instanceof ArrayBuffer) return encodeEvent("BINARY", new Uint8Array(message));
  return encodeEvent("BINARY", new Uint8Array(message.buffer, message.byteOffset, message.byteLength));
}

/**
 * @param {string} type
 * @param {Uint8Array} content
 */
function encodeEvent(type, content) {
  const line = host.encodeText(`${type} ${content.length.toString(16)}\r\n`);
  return concatenate([line, content, host.encodeText("\r\n")]);
}

/** @param {Uint8Array[]} events */
function socketResponse(events) {
  return new Response(concatenate(events), { headers: { "content-type": SOCKET_EVENTS } });
}

/**
 * The gateway sends one event with each call.
 * @param {Uint8Array} body
 * @returns {Omit<SocketEvent, "connection" | "meta">}
 */
function decodeEvent(body) {
  const lineEnd = body.indexOf(CARRIAGE_RETURN);
  const [type] = host.decodeText(body.subarray(0, lineEnd)).split(" ");
  const content = body.slice(lineEnd + 2, -2);
  if (type === "TEXT") return { type: "message", data: host.decodeText(content) };
  if (type === "BINARY") return { type: "message", data: content };
  if (type !== "CLOSE") return { type: "close", code: ABNORMAL_CLOSURE };
  return { type: "close", code: content.length < 2 ? NO_STATUS_CODE : (content[0] << 8) | content[1] };
}
