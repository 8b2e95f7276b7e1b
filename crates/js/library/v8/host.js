// The part of the snapshot engine's native functions (`host-api.d.ts`) that the bindings use.

import { toPairs } from "../runtime/env/small-request.js";
import { STATE_URL } from "../runtime/settings.js";
import { currentCall } from "./call.js";
import { Deno } from "./deno.js";
import { sendRequest } from "./transport.js";
import { Response } from "./web.js";

/** As in `src/v8.rs`. */
export const SECRET_PREFIX = "ONRUSH_SECRET_";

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

  async requestState(method, path, list, body, convert, isText) {
    const response = await sendRequest(method, `${STATE_URL}/${path}`, toPairs(list), /** @type {BodyInit} */ (body));
    const content = await response.bytes();
    if (isText) return convert(response.status, /** @type {never} */ (decoder.decode(content)), []);
    return convert(response.status, /** @type {never} */ (content), [...response.headers].flat());
  },
};
