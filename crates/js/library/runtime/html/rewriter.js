// `HTMLRewriter` of Workers. Its handlers may wait, but the parser cannot. So the document is parsed twice: to find the
// tokens for the handlers, and to apply their edits.

import { host } from "../../host.js";
import { Body } from "../../web/fetch/body.js";
import { deleteHeader, getHeader } from "../../web/fetch/header-list.js";
import { extractMediaType } from "../../web/fetch/media-type.js";
import { createResponse, isResponse, stateOf } from "../../web/fetch/response.js";
import { Comment, Doctype, DocumentEnd, Element, EndTag, editsOf, endTagHandlersOf, Text } from "./tokens.js";

/** @typedef {import("../../host-api").Bytes} Bytes */
/** @typedef {import("./tokens.js").Token} Token */
/** @typedef {Record<string, ((token: Token) => unknown) | undefined>} TokenHandlers */
/** @typedef {{ selector: string | undefined, handlers: TokenHandlers, kinds: string[] }} Rule */

/** @type {Record<string, (fields: string[]) => Token>} */
const TOKEN_FACTORIES = {
  comments: (fields) => new Comment(fields),
  doctype: (fields) => new Doctype(fields),
  element: (fields) => new Element(fields),
  end: () => new DocumentEnd(),
  endTag: (fields) => new EndTag(fields),
  lastText: (fields) => new Text(fields, true),
  text: (fields) => new Text(fields),
};

export class HTMLRewriter {
  /** @type {Rule[]} */
  #rules = [];

  /**
   * @param {string} selector
   * @param {TokenHandlers} handlers
   */
  on(selector, handlers) {
    // Throws for an invalid selector.
    host.rewriteHtml(new Uint8Array(), "utf-8", [[`${selector}`, []]], () => []);
    return this.#addRule(`${selector}`, handlers, ["element", "comments", "text"]);
  }

  /** @param {TokenHandlers} handlers */
  onDocument(handlers) {
    return this.#addRule(undefined, handlers, ["doctype", "comments", "text", "end"]);
  }

  /** @param {unknown} response */
  transform(response) {
    if (!isResponse(response)) throw new TypeError("invalid argument of transform: expected a Response");
    const { status, statusText, list, body } = stateOf(response);
    if (body === null) return response;
    if (response.bodyUsed) throw new TypeError("the body of the response has already been read");

    const charset = extractMediaType(getHeader(list, "content-type"))?.parameters.get("charset") ?? "utf-8";
    const rules = [...this.#rules];
    const chunks = [response.bytes().then((input) => rewrite(input, charset, rules))];
    // The reader of the body gets the error.
    chunks[0].catch(() => {});

    const headers = list.slice();
    deleteHeader(headers, "content-length");
    const reader = { read: async () => chunks.pop() ?? null, cancel() {} };
    return createResponse({ status, statusText, list: headers, body: new Body(reader) });
  }

  /**
   * @param {string | undefined} selector
   * @param {TokenHandlers} handlers
   * @param {string[]} kinds
   */
  #addRule(selector, handlers, kinds) {
    this.#rules.push({ selector, handlers, kinds: kinds.filter((kind) => handlers[kind]) });
    return this;
  }
}

/**
 * @param {Bytes} input
 * @param {string} charset
 * @param {Rule[]} rules
 */
async function rewrite(input, charset, rules) {
  /** @type {(visit: import("../../host-api").TokenVisitor) => Bytes} */
  const parse = (visit) => host.rewriteHtml(input, charset, rules.map((rule) => [rule.selector, rule.kinds]), visit);

  /** @type {{ rule: number, kind: string, offset: number, fields: string[] }[]} */
  const matches = [];
  parse((rule, kind, offset, fields) => {
    matches.push({ rule, kind, offset, fields });
    return [];
  });

  // Rules that match the same token share it, and see each other's edits.
  /** @type {Map<string, Token>} */
  const tokens = new Map();
  for (const { rule, kind, offset, fields } of matches) {
    const token = tokens.get(kind + offset) ?? TOKEN_FACTORIES[kind](fields);
    tokens.set(kind + offset, token);
    if (token instanceof EndTag) {
      const element = /** @type {Element} */ (tokens.get(`element${offset}`));
      for (const handler of endTagHandlersOf(element).splice(0)) await handler(token);
    } else {
      const result = rules[rule].handlers[token instanceof Text ? "text" : kind]?.(token);
      if (result !== undefined) await result;
    }
  }

  for (const edit of [...tokens.values()].flatMap(editsOf)) {
    if (typeof edit[1] !== "string") edit[1] = await edit[1];
  }
  return parse((_rule, kind, offset) => {
    const token = tokens.get(kind + offset);
    return token ? /** @type {[string, string, string][]} */ (editsOf(token).splice(0)) : [];
  });
}
