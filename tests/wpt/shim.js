// Runs the file of the web-platform-tests in a request's body, and responds with the result of each subtest.

/** Without any result for this long, the remaining subtests fail. */
const IDLE_MILLISECONDS = 10_000;

/** Indirect, so that the tests run in the global scope. */
const evaluate = Reflect.get(globalThis, "eval");

/** Adds what the tests expect of a page: its URL, as the base of relative URLs, and the resources beside it. */
function installPage({ url, title, resources }) {
  const { href, origin, protocol, host, hostname, port, pathname, search } = new URL(url);
  const resolve = (input) => (input instanceof Request || URL.canParse(input) ? input : new URL(input, url));
  const nativeFetch = fetch;

  Object.assign(globalThis, {
    location: { href, origin, protocol, host, hostname, port, pathname, search, toString: () => href },
    META_TITLE: title,
    GLOBAL: { isWindow: () => false, isWorker: () => false, isShadowRealm: () => false },
    Request: new Proxy(Request, {
      construct: (target, args, newTarget) =>
        Reflect.construct(target, args.map((arg, index) => (index === 0 ? resolve(arg) : arg)), newTarget),
    }),
    async fetch(input, options) {
      const request = new Request(input, options);
      if (request.url.startsWith("data:")) return nativeFetch(request);
      const resource = resources[new URL(request.url).pathname];
      if (resource) return new Response(resource);
      // Not a TypeError, which would pass the tests that expect a network error.
      throw new Error(`${request.url} needs the suite's server`);
    },
  });
}

/** Calls `finish` with a list of names and errors. A failure outside of any subtest has the name "(file)". */
function runTests({ harness, source }, finish) {
  evaluate(harness);
  const { setup, done, timeout, add_result_callback, add_completion_callback } = /** @type {any} */ (globalThis);
  const describe = (result) => (result.status === 0 ? null : `${result.format_status()}: ${result.message}`);
  const fileErrors = [];

  let timer = setTimeout(timeout, IDLE_MILLISECONDS);
  add_result_callback(() => {
    clearTimeout(timer);
    timer = setTimeout(timeout, IDLE_MILLISECONDS);
  });
  add_completion_callback((tests, status) => {
    const results = tests.map((test) => [test.name, describe(test)]);
    const error = fileErrors[0] ?? describe(status);
    finish(error ? [...results, ["(file)", error]] : results);
  });

  setup({ explicit_timeout: true });
  try {
    evaluate(source);
  } catch (error) {
    fileErrors.push(String(error));
    done();
  }
}

export default {
  async fetch(request) {
    const file = await request.json();
    installPage(file);
    return new Promise((resolve) => runTests(file, (results) => resolve(Response.json(results))));
  },
};
