// The part of the snapshot engine's native functions (`host-api.d.ts`) that the bindings use.

import { toPairs } from "../runtime/env/small-request.js";
import { STATE_URL } from "../runtime/settings.js";
import { currentCall } from "./call.js";
import { Deno } from "./deno.js";
import { sendWhole } from "./transport.js";
import { Response } from "./web.js";

/** As in `src/v8.rs`. */
export const SECRET_PREFIX = "ONRUSH_SECRET_";

const LARGE_BYTES = 16 << 10;

const variables = Deno.env.toObject();
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** @type {Partial<import("../host-api").Host>} */
export const host = {
  variable: (name) => variables[SECRET_PREFIX + name],
  encodeText: (text) => encoder.encode(text),
  decodeText: (bytes) => decoder.decode(bytes),
  randomBytes: (length) => crypto.getRandomValues(new Uint8Array(length)),
  isStopping: () => false,

  respond(status, list, body) {
    const call = currentCall();
    if (call) call.response ??= new Response(/** @type {BodyInit} */ (body), { status, headers: toPairs(list) });
  },

  async requestState(method, path, headers, body, convert, isText) {
    const { status, list, content } = await sendWhole(method, `${STATE_URL}/${path}`, headers, body);
    if (!isText) return convert(status, /** @type {never} */ (content), list);
    const text = decoder.decode(content);
    // Large buffers that wait for the collector make it run far more often.
    if (content.length > LARGE_BYTES) content.buffer.transfer(0);
    return convert(status, /** @type {never} */ (text), []);
  },
};
