// Pictures, in the shape of Workers' binding `IMAGES`, and a template for SVG.

import { host } from "../../host.js";
import { Blob } from "../../web/blob.js";
import { Headers, Response } from "../../web/fetch.js";
import { ReadableStream } from "../../web/streams.js";
import { URL } from "../../web/url.js";
import { isBytes, readOptions, unsupportedError } from "./input.js";
import { request } from "./platform.js";

/** @typedef {Record<string, unknown>} Options */
/** @typedef {string | Transformer} SvgPart Markup, or a picture to embed. */

const TRANSFORM_OPTIONS = "width height fit gravity rotate flip trim background blur sharpen".split(" ");
const OUTPUT_OPTIONS = ["format", "quality", "background", "anim"];
const UNSUPPORTED = Object.fromEntries(
  ["brightness", "contrast", "gamma", "saturation", "border", "segment"].map((name) => [
    name,
    "embed the picture with env.IMAGES.svg, and use the filters and shapes of SVG",
  ]),
);

const CARD_TYPE = "application/vnd.onrush.card";

/** For the pictures of a card, which are held in memory. Larger ones are streamed to the node beforehand. */
const MAX_CARD_BYTES = 12 << 20;

/** Markup characters, and those that XML forbids. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is removed
const UNSAFE_CHARACTERS = /[&<>"'\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/g;

export function createImages() {
  return { input, info, svg, qr };
}

/**
 * @param {unknown} source
 * @param {Options} [options]
 */
function input(source, options) {
  readOptions(options, [], { encoding: "decode the text first" });
  if (source instanceof Transformer) return source;
  const isSource = typeof source === "string" || source instanceof Svg || isBinary(source);
  if (!isSource) throw new TypeError("invalid picture: expected a stream, a Blob, bytes, or SVG");
  return new Transformer(/** @type {BodyInit | Svg} */ (source), []);
}

/**
 * @param {unknown} source
 * @param {Options} [options]
 */
async function info(source, options) {
  return (await send(input(source, options), ["info"])).json();
}

/**
 * The picture of a QR code.
 * @param {unknown} text
 */
function qr(text) {
  if (typeof text !== "string" && !(text instanceof URL)) throw new TypeError("invalid QR code: expected a text");
  return new Transformer(async () => (await request("POST", "pictures/qr", { body: String(text) })).blob(), []);
}

/**
 * A tagged template. Values become text, except for other such templates, lists, and pictures, which become URLs.
 * @param {TemplateStringsArray} strings
 * @param {unknown[]} values
 */
function svg(strings, ...values) {
  if (!Array.isArray(strings?.raw)) throw new TypeError("svg is a tag: write env.IMAGES.svg`<svg>...</svg>`");
  const markup = strings.map((text, index) => text ?? strings.raw[index]);
  return new Svg(markup.flatMap((text, index) => [text, ...toParts(values[index])]));
}

/**
 * @param {unknown} value
 * @returns {SvgPart[]}
 */
function toParts(value) {
  if (value === undefined || value === null || value === false) return [];
  if (value instanceof Svg) return partsOf(value);
  if (value instanceof Transformer) return [value];
  if (isBinary(value)) return [input(value)];
  if (Array.isArray(value)) return value.flatMap(toParts);
  if (value instanceof Promise) throw new TypeError("invalid value in svg: await the promise first");
  return [String(value).toWellFormed().replace(UNSAFE_CHARACTERS, escapeCharacter)];
}

/** @param {string} character */
function escapeCharacter(character) {
  return "&<>\"'".includes(character) ? `&#${character.charCodeAt(0)};` : "";
}

/** @param {unknown} value */
function isBinary(value) {
  return isBytes(value) || value instanceof Blob || value instanceof ReadableStream;
}

/** @type {(svg: Svg) => SvgPart[]} */
let partsOf;

/** Markup whose values are escaped. */
class Svg {
  #parts;

  static {
    partsOf = (svg) => svg.#parts;
  }

  /** @param {SvgPart[]} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /** The document, with its pictures as `data:` URLs. */
  async text() {
    const texts = await Promise.all(this.#parts.map((part) => (typeof part === "string" ? part : embed(part))));
    return texts.join("");
  }
}

/**
 * A line of JSON with the markup, and the files of the pictures.
 * @param {SvgPart[]} parts
 * @returns {Promise<Uint8Array[]>}
 */
async function toCard(parts) {
  const transformers = [...new Set(parts)].filter((part) => part instanceof Transformer);
  const found = await Promise.all(transformers.map((it) => toCardPicture(it, MAX_CARD_BYTES / transformers.length)));
  const pictures = found.filter((picture) => typeof picture !== "string");
  const markup = parts.map((part) => {
    const picture = typeof part === "string" ? part.toWellFormed() : found[transformers.indexOf(part)];
    return typeof picture === "string" ? picture : pictures.indexOf(picture);
  });
  const described = pictures.map(({ chunks, transforms }) => ({ length: countBytes(chunks), transforms }));
  const line = host.encodeText(`${JSON.stringify({ markup, pictures: described })}
`);
  return [line, ...pictures.flatMap(({ chunks }) => chunks)];
}

/** @param {Uint8Array[]} chunks */
function countBytes(chunks) {
  return chunks.reduce((bytes, chunk) => bytes + chunk.byteLength, 0);
}

/**
 * The chunks of the content if it fits, or else a body with all of it. Joining them would take new memory.
 * @param {any} content
 * @param {number} maxBytes
 * @returns {Promise<any>}
 */
async function readUpTo(content, maxBytes) {
  if (!(content instanceof ReadableStream)) {
    const blob = content instanceof Blob ? content : new Blob([content]);
    return blob.size <= maxBytes ? [await blob.bytes()] : blob;
  }
  /** @type {any} */
  const reader = content.getReader();
  const chunks = [];
  for (let bytes = 0; bytes <= maxBytes; ) {
    const { done, value } = await reader.read();
    if (done) return chunks;
    chunks.push(value);
    bytes += value.byteLength;
  }
  return streamFrom(chunks, reader);
}

/**
 * Empties `chunks`.
 * @param {Uint8Array[]} chunks
 * @param {{ read(): Promise<{ done: boolean, value?: unknown }> }} [rest]
 * @returns {any}
 */
function streamFrom(chunks, rest) {
  return new ReadableStream({
    async pull(controller) {
      const next = chunks.length > 0 ? { done: false, value: chunks.shift() } : await rest?.read();
      if (!next || next.done) controller.close();
      else controller.enqueue(next.value);
    },
  });
}

/** @type {(transformer: Transformer, lists: string[]) => Promise<globalThis.Response>} */
let send;
/** @type {(transformer: Transformer) => Promise<string>} */
let embed;
/**
 * Its source and transforms, or a `data:` URL if the source is too large.
 * @type {(transformer: Transformer, maxBytes: number) => Promise<{chunks: Uint8Array[], transforms: string} | string>}
 */
let toCardPicture;

/** A source and its transforms. Nothing is sent before `output`. */
class Transformer {
  #source;
  #transforms;
  /**
   * This and `#dataUrl` are kept, because a stream can be read only once, and several documents may show it.
   * @type {Promise<BodyInit | Uint8Array[]> | undefined}
   */
  #content;
  /** @type {Promise<string> | undefined} */
  #dataUrl;

  static {
    send = async (transformer, lists) => {
      const source = transformer.#source;
      const path = `pictures/${[...transformer.#transforms, ...lists].join("/")}`;
      if (source instanceof Svg && lists[0] !== "info" && partsOf(source).some((part) => typeof part !== "string")) {
        const chunks = await toCard(partsOf(source));
        const headers = { "content-type": CARD_TYPE, "content-length": countBytes(chunks) };
        return request("POST", path, { headers, body: streamFrom(chunks) });
      }
      const content = await (transformer.#content ?? transformer.#read());
      return request("POST", path, { body: Array.isArray(content) ? streamFrom([...content]) : content });
    };
    embed = (transformer) => {
      transformer.#dataUrl ??= send(transformer, ["embedded"]).then(toDataUrl);
      return transformer.#dataUrl;
    };
    toCardPicture = async (transformer, maxBytes) => {
      if (transformer.#dataUrl) return transformer.#dataUrl;
      transformer.#content ??= transformer.#read().then((content) => readUpTo(content, maxBytes));
      const chunks = await transformer.#content;
      const fits = Array.isArray(chunks) && countBytes(chunks) <= maxBytes;
      return fits ? { chunks, transforms: transformer.#transforms.join("/") } : embed(transformer);
    };
  }

  /**
   * @param {BodyInit | Svg | (() => Promise<BodyInit>)} source
   * @param {string[]} transforms
   */
  constructor(source, transforms) {
    this.#source = source;
    this.#transforms = transforms;
  }

  /** @returns {Promise<BodyInit>} */
  async #read() {
    const source = this.#source;
    return source instanceof Svg ? source.text() : typeof source === "function" ? source() : source;
  }

  /** @param {Options} options */
  transform(options) {
    const list = formatOptions(readOptions(options, TRANSFORM_OPTIONS, UNSUPPORTED));
    return new Transformer(this.#source, list === "" ? this.#transforms : [...this.#transforms, list]);
  }

  draw() {
    throw unsupportedError("draw()", "place the pictures in a document of env.IMAGES.svg");
  }

  /** @param {Options} [options] */
  async output(options) {
    const response = await send(this, [formatOptions(readOptions(options, OUTPUT_OPTIONS))]);
    const type = response.headers.get("content-type") ?? "";
    return {
      /** @param {Options} [options] */
      response(options) {
        const headers = new Headers(/** @type {HeadersInit} */ (readOptions(options, ["headers"]).headers));
        headers.set("content-type", type);
        if (!headers.has("etag")) headers.set("etag", response.headers.get("etag") ?? "");
        return new Response(response.body, { headers });
      },
      /** @param {Options} [options] */
      image(options) {
        readOptions(options, [], { encoding: "read the bytes of response(), and call toBase64() on them" });
        return response.body;
      },
      contentType: () => type,
    };
  }
}

/** @param {globalThis.Response} response */
async function toDataUrl(response) {
  const bytes = new Uint8Array(await response.arrayBuffer());
  return `data:${response.headers.get("content-type")};base64,${bytes.toBase64()}`;
}

/**
 * As in `/cdn-cgi/image/`. The node checks the values.
 * @param {Options} options
 */
function formatOptions(options) {
  const pairs = Object.entries(options).flatMap(([name, value]) => listFields(name, value));
  return pairs.map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`).join(",");
}

/**
 * @param {string} name
 * @param {unknown} value
 * @returns {[string, unknown][]}
 */
function listFields(name, value) {
  if (typeof value !== "object") return [[name, value]];
  const fields = /** @type {Options} */ (value);
  if (name === "gravity") {
    const { x = 0.5, y = 0.5, mode = "box-center" } = readOptions(fields, ["x", "y", "mode"]);
    return Object.entries({ gravity: `${x}x${y}`, "gravity.mode": mode });
  }
  if (name !== "trim") throw new TypeError(`invalid ${name}: expected a number or a string`);
  const edges = readOptions(fields, ["top", "right", "bottom", "left", "width", "height"]);
  return Object.entries(edges).map(([edge, pixels]) => [`trim.${edge}`, pixels]);
}
