// Pictures, in the shape of Workers' binding `IMAGES`, and a template for SVG.

import { Blob } from "../../web/blob.js";
import { Response } from "../../web/fetch.js";
import { ReadableStream } from "../../web/streams.js";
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

const EMBEDDED_FORMAT = "format=auto,quality=90,anim=false";

/** Markup characters, and those that XML forbids. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is removed
const UNSAFE_CHARACTERS = /[&<>"'\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/g;

export function createImages() {
  return { input, info, svg };
}

/**
 * @param {unknown} source
 * @param {Options} [options]
 */
function input(source, options) {
  readOptions(options, [], { encoding: "decode the text first" });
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

/** @type {(transformer: Transformer, lists: string[]) => Promise<globalThis.Response>} */
let send;
/** @type {(transformer: Transformer) => Promise<string>} */
let embed;

/** A source and its transforms. Nothing is sent before `output`. */
class Transformer {
  #source;
  #transforms;
  /**
   * Kept, because a stream can be read only once, and a document may show it twice.
   * @type {Promise<string> | undefined}
   */
  #dataUrl;

  static {
    send = async (transformer, lists) => {
      const source = transformer.#source;
      const body = source instanceof Svg ? await source.text() : source;
      return request("POST", `pictures/${[...transformer.#transforms, ...lists].join("/")}`, { body });
    };
    embed = (transformer) => {
      // Without a transform, the node bounds the size of a photo, and keeps an SVG as it is.
      const options = transformer.#transforms.length > 0 ? EMBEDDED_FORMAT : "embedded";
      transformer.#dataUrl ??= send(transformer, [options]).then(toDataUrl);
      return transformer.#dataUrl;
    };
  }

  /**
   * @param {BodyInit | Svg} source
   * @param {string[]} transforms
   */
  constructor(source, transforms) {
    this.#source = source;
    this.#transforms = transforms;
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
    const headers = { "content-type": type, etag: response.headers.get("etag") ?? "" };
    return {
      response: () => new Response(response.body, { headers }),
      image: () => response.body,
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
  return Object.entries(options)
    .map(([name, value]) => `${name}=${encodeURIComponent(formatValue(name, value))}`)
    .join(",");
}

/**
 * @param {string} name
 * @param {unknown} value
 */
function formatValue(name, value) {
  if (typeof value !== "object") return String(value);
  const fields = /** @type {Options} */ (value);
  if (name === "gravity") {
    const { x = 0.5, y = 0.5 } = readOptions(fields, ["x", "y", "mode"]);
    return `${x}x${y}`;
  }
  if (name !== "trim") throw new TypeError(`invalid ${name}: expected a number or a string`);
  const { top = 0, right = 0, bottom = 0, left = 0 } = readOptions(fields, ["top", "right", "bottom", "left"]);
  return `${top};${right};${bottom};${left}`;
}
