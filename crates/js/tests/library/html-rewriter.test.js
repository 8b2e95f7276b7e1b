import { equal, fails, suite } from "./harness.js";

const HTMLRewriter = Reflect.get(globalThis, "HTMLRewriter");

/** @typedef {Record<string, (token: ReturnType<typeof Reflect.get>) => unknown>} Handlers */

/** @type {(html: string, selector: string, ...rules: Handlers[]) => Promise<string>} */
function rewrite(html, selector, ...rules) {
  const rewriter = new HTMLRewriter();
  for (const handlers of rules) rewriter.on(selector, handlers);
  return rewriter.transform(new Response(html)).text();
}

export default suite({
  async "an element is edited, and content is escaped unless it is HTML"() {
    /** @type {[Handlers[string], string][]} */
    const cases = [
      [(it) => it.setAttribute("href", `${it.getAttribute("HREF")}"`), '<a href="/x&quot;">é</a>'],
      [(it) => it.removeAttribute("href").before("<").after("<i>", { html: true }), "&lt;<a>é</a><i>"],
      [(it) => it.prepend(1).append(new Response("2")), "<a href=/x>1é2</a>"],
      [(it) => it.setInnerContent([...it.attributes].join()), "<a href=/x>href,/x</a>"],
      [(it) => Reflect.set(it, "tagName", "b"), "<b href=/x>é</b>"],
      [(it) => it.replace("r").before(it.removed), "truer"],
      [(it) => it.removeAndKeepContent(), "é"],
      [(it) => it.onEndTag(/** @type {Handlers[string]} */ ((tag) => tag.before(tag.name))), "<a href=/x>éa</a>"],
    ];
    for (const [element, expected] of cases) {
      equal(await rewrite("<p><a href=/x>é</a></p><a>", "p > a[href]", { element }), `<p>${expected}</p><a>`);
    }
  },

  async "handlers that wait run in order, and see earlier edits"() {
    let count = 0;
    /** @type {Handlers} */
    const first = {
      async element(element) {
        await new Promise((resolve) => setTimeout(resolve, count === 0 ? 5 : 0));
        element.setAttribute("n", ++count);
      },
    };
    /** @type {Handlers} */
    const second = { element: (element) => element.append(element.getAttribute("n")) };
    equal(await rewrite("<i></i><i></i>", "i", first, second), '<i n="1">1</i><i n="2">2</i>');
  },

  async "long text arrives in chunks, of which the last is marked"() {
    let text = "";
    /** @type {Handlers} */
    const handlers = {
      text(chunk) {
        text += chunk.text;
        return chunk.lastInTextNode ? chunk.replace(text.length) : chunk.remove();
      },
    };
    equal(await rewrite(`<p>${"é".repeat(5000)}</p>`, "p", handlers), "<p>5000</p>");
  },

  async "the document has a type, comments and an end, in the charset of its response"() {
    let name = "";
    /** @type {Handlers} */
    const handlers = {
      doctype: (doctype) => (name = doctype.name),
      comments: (comment) => (comment.text = comment.text.toUpperCase()),
      end: (end) => end.append(name),
    };
    const latin1 = (/** @type {string} */ text) => Uint8Array.from(text, (letter) => letter.charCodeAt(0));
    const headers = { "content-type": "text/html; charset=latin1", "content-length": "23" };
    const input = new Response(latin1("<!doctype html><!--é-->"), { status: 404, headers });
    const output = new HTMLRewriter().onDocument(handlers).transform(input);
    equal([output.status, output.headers.has("content-length")], [404, false]);
    equal(await output.bytes(), latin1("<!doctype html><!--É-->html"));
  },

  async "errors name their cause"() {
    await fails(() => new HTMLRewriter().on("a + b", {}), 'invalid selector "a + b"');
    await fails(() => rewrite("<a>", "a", { element: () => JSON.parse("{") }), "SyntaxError");
    await fails(() => rewrite("<a>", "a", { element: (it) => it.setAttribute("a b", "") }), "attribute name");
  },
});
