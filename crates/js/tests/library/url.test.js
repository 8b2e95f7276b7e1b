import { equal, fails, suite } from "./harness.js";

export default suite({
  "a URL is resolved, normalized and split"() {
    const url = new URL("../é?q#h", "HTTPS://u:p@Bücher.test:444/a/b/c");
    equal(
      [url.origin, url.username, url.password, url.port, url.pathname, url.search, url.hash],
      ["https://xn--bcher-kva.test:444", "u", "p", "444", "/a/%C3%A9", "?q", "#h"],
    );
  },

  async "an invalid URL is refused, and an invalid part is ignored"() {
    await fails(() => new URL("/a"), 'TypeError: Invalid URL "/a"');
    equal([URL.canParse("/a"), URL.parse("/a"), URL.parse("/a", "http://h")], [false, null, "http://h/a"]);
    const url = new URL("http://h:1/");
    url.port = "x";
    equal(url.port, "1");
  },

  "an ASCII host need not be valid Punycode"() {
    const url = new URL("/XN--q0q--", "https://XN--a.test");
    url.searchParams.set("b", "xn--");
    equal([url.origin, url.href], ["https://xn--a.test", "https://xn--a.test/XN--q0q--?b=xn--"]);
    equal(URL.canParse("https://xn--a.é"), false);
  },

  "the URL and its parameters follow each other"() {
    const url = new URL("http://h/?a=1");
    const params = url.searchParams;
    params.append("b", "2");
    url.hash = "x";
    equal(url.href, "http://h/?a=1&b=2#x");
    params.append("lost", "");
    url.href = "http://h/?c=%33";
    equal([url.search, `${params}`], ["?c=%33", "c=3"]);
    params.delete("c");
    equal(url.href, "http://h/");
  },

  "parameters tolerate bad escapes, and are serialized as forms are"() {
    equal([...new URLSearchParams("?a=%zz%41+%2B&&b")].flat(), ["a", "%zzA +", "b", ""]);
    equal(`${new URLSearchParams({ "a b": "~!*é\ud800" })}`, "a+b=%7E%21*%C3%A9%EF%BF%BD");
  },

  "sorting is stable, and a value narrows has and delete"() {
    const params = new URLSearchParams("b=2&a=9&b=1&a=3");
    params.sort();
    params.delete("a", "3");
    equal([`${params}`, params.has("b", "1"), params.has("b", "9"), params.size], ["a=9&b=2&b=1", true, false, 3]);
  },
});
