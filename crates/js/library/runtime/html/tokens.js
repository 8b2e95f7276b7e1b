// What the handlers of `HTMLRewriter` get. A token records its edits, which the engine applies afterwards.

import { isResponse, Response } from "../../web/fetch/response.js";
import { isReadableStream } from "../../web/streams/internal.js";

/** @typedef {[method: string, first: string | Promise<string>, second: string]} Edit */
/** @typedef {{ html?: boolean } | undefined} ContentOptions */
/** @typedef {(tag: EndTag) => unknown} EndTagHandler */

/** @type {(token: Token) => Edit[]} */
export let editsOf;

/** @type {(element: Element) => EndTagHandler[]} */
export let endTagHandlersOf;

export class Token {
  /** @type {Edit[]} */
  #edits = [];

  static {
    editsOf = (token) => token.#edits;
  }
}

/**
 * @template {Token} Target
 * @param {Target} token
 * @param {string} method
 * @param {Edit[1]} [first]
 */
function edit(token, method, first = "", second = "") {
  editsOf(token).push([method, first, second]);
  return token;
}

/**
 * @template {Token} Target
 * @param {Target} token
 * @param {string} method
 * @param {unknown} content
 * @param {ContentOptions} options
 */
function insert(token, method, content, options) {
  const source = isReadableStream(content) ? new Response(content) : content;
  return edit(token, method, isResponse(source) ? source.text() : `${source}`, options?.html ? "html" : "text");
}

/** A token that has a place in the document. */
class ContentToken extends Token {
  get removed() {
    return editsOf(this).some(([method]) => ["remove", "remove_and_keep_content", "replace"].includes(method));
  }

  /** @type {(content: unknown, options?: ContentOptions) => ContentToken} */
  before(content, options) {
    return insert(this, "before", content, options);
  }

  /** @type {(content: unknown, options?: ContentOptions) => ContentToken} */
  after(content, options) {
    return insert(this, "after", content, options);
  }

  /** @type {(content: unknown, options?: ContentOptions) => ContentToken} */
  replace(content, options) {
    return insert(this, "replace", content, options);
  }

  remove() {
    return edit(this, "remove");
  }
}

export class Element extends ContentToken {
  #tagName;
  /** @type {Map<string, string>} */
  #attributes = new Map();
  /** @type {EndTagHandler[]} */
  #endTagHandlers = [];

  /** @param {string[]} fields */
  constructor([tagName, namespaceURI, ...attributes]) {
    super();
    this.#tagName = tagName;
    this.namespaceURI = namespaceURI;
    for (let index = 0; index < attributes.length; index += 2) {
      if (!this.#attributes.has(attributes[index])) this.#attributes.set(attributes[index], attributes[index + 1]);
    }
  }

  get tagName() {
    return this.#tagName;
  }

  set tagName(name) {
    this.#tagName = `${name}`.toLowerCase();
    edit(this, "rename", `${name}`);
  }

  get attributes() {
    return this.#attributes.entries();
  }

  /** @param {string} name */
  getAttribute(name) {
    return this.#attributes.get(`${name}`.toLowerCase()) ?? null;
  }

  /** @param {string} name */
  hasAttribute(name) {
    return this.getAttribute(name) !== null;
  }

  /** @type {(name: string, value: string) => Element} */
  setAttribute(name, value) {
    this.#attributes.set(`${name}`.toLowerCase(), `${value}`);
    return edit(this, "set_attribute", `${name}`, `${value}`);
  }

  /** @param {string} name */
  removeAttribute(name) {
    this.#attributes.delete(`${name}`.toLowerCase());
    return edit(this, "remove_attribute", `${name}`);
  }

  /** @type {(content: unknown, options?: ContentOptions) => Element} */
  prepend(content, options) {
    return insert(this, "prepend", content, options);
  }

  /** @type {(content: unknown, options?: ContentOptions) => Element} */
  append(content, options) {
    return insert(this, "append", content, options);
  }

  /** @type {(content: unknown, options?: ContentOptions) => Element} */
  setInnerContent(content, options) {
    return insert(this, "set_inner_content", content, options);
  }

  removeAndKeepContent() {
    return edit(this, "remove_and_keep_content");
  }

  /** @param {EndTagHandler} handler */
  onEndTag(handler) {
    this.#endTagHandlers.push(handler);
  }

  static {
    endTagHandlersOf = (element) => element.#endTagHandlers;
  }
}

export class EndTag extends ContentToken {
  #name;

  /** @param {string[]} fields */
  constructor([name]) {
    super();
    this.#name = name;
  }

  get name() {
    return this.#name;
  }

  set name(name) {
    this.#name = `${name}`;
    edit(this, "rename", this.#name);
  }
}

export class Text extends ContentToken {
  #text;

  /** @param {string[]} fields */
  constructor([text], isLast = false) {
    super();
    this.#text = text;
    this.lastInTextNode = isLast;
  }

  get text() {
    return this.#text;
  }
}

export class Comment extends ContentToken {
  #text;

  /** @param {string[]} fields */
  constructor([text]) {
    super();
    this.#text = text;
  }

  get text() {
    return this.#text;
  }

  set text(text) {
    this.#text = `${text}`;
    edit(this, "set_text", this.#text);
  }
}

export class Doctype extends Token {
  /** @param {(string | undefined)[]} fields */
  constructor([name, publicId, systemId]) {
    super();
    this.name = name ?? null;
    this.publicId = publicId ?? null;
    this.systemId = systemId ?? null;
  }
}

export class DocumentEnd extends Token {
  /** @type {(content: unknown, options?: ContentOptions) => DocumentEnd} */
  append(content, options) {
    return insert(this, "append", content, options);
  }
}
