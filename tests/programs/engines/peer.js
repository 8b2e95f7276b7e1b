// Sends a request's body back in the way that the path names.

import { readAll, split, streamOf } from "./bodies.js";

/** @typedef {import("./bodies.js").Bytes} Bytes */

/** The text "ok". */
const BROTLI = [0x8b, 0x00, 0x80, 0x6f, 0x6b, 0x03];

/** @type {(bytes: Bytes, format: CompressionFormat) => Promise<Bytes>} */
const compress = (bytes, format) => readAll(streamOf(bytes).pipeThrough(new CompressionStream(format)));

/** @type {(body: BodyInit, coding: string) => Response} */
const withCoding = (body, coding) => new Response(body, { headers: { "content-encoding": coding } });

/** @type {(body: BodyInit, length: number) => Response} */
const withLength = (body, length) => new Response(body, { headers: { "content-length": `${length}` } });

/** @type {(status: number) => Response} */
const redirect = (status) => new Response(null, { status, headers: { location: "whole" } });

/** @type {Record<string, (bytes: Bytes) => Response | Promise<Response>>} */
const RESPONSES = {
  whole: (bytes) => new Response(bytes),
  streamed: (bytes) => new Response(streamOf(...split(bytes))),
  declared: (bytes) => withLength(streamOf(...split(bytes)), bytes.length),
  gzip: async (bytes) => withCoding(await compress(bytes, "gzip"), "gzip"),
  deflate: async (bytes) => withCoding(await compress(bytes, "deflate"), "deflate"),
  raw: async (bytes) => withCoding(await compress(bytes, "deflate-raw"), "deflate"),
  layers: async (bytes) => withCoding(await compress(await compress(bytes, "deflate"), "gzip"), "deflate, gzip"),
  async members(bytes) {
    const members = await Promise.all(split(bytes).map((part) => compress(part, "gzip")));
    return withCoding(streamOf(...members), "gzip");
  },
  unknown: (bytes) => withCoding(bytes, "zstd"),
  brotli: () => withCoding(Uint8Array.from(BROTLI), "br"),
  302: () => redirect(302),
  307: () => redirect(307),
  308: () => redirect(308),

  failing: (bytes) => new Response(streamOf(split(bytes)[0], null)),
  longer: (bytes) => withLength(streamOf(...split(bytes)), bytes.length >> 1),
  shorter: (bytes) => withLength(streamOf(bytes), bytes.length + 1),
  cut: async (bytes) => withCoding(split(await compress(bytes, "gzip"))[0], "gzip"),
};

export default {
  /** @param {Request} request */
  async fetch(request) {
    const bytes = new Uint8Array(await request.arrayBuffer());
    const response = await RESPONSES[new URL(request.url).pathname.slice(1)](bytes);
    response.headers.set("x-seen", `${request.method} ${request.headers.get("user-agent")}`);
    return response;
  },
};
