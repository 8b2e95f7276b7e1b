//! Requests, responses, and failures that end one call alone.

use std::time::Duration;

use http_body_util::BodyExt as _;
use onrush_invoke::Body;
use onrush_types::{Code, ScriptEngine};

use crate::fixture::{JsFixture, on_both_engines, read_text};

on_both_engines! {
    hono_finds_the_variables,
    each_call_gets_an_instance_of_an_exported_class,
    the_handler_gets_the_request_and_its_response_is_sent,
    bodies_and_headers_are_the_same_whether_they_cross_to_the_node_whole_or_streamed,
    a_stream_that_fails_aborts_the_response,
    a_schedules_call_fails_with_the_work_of_its_wait_until,
    the_handler_queue_decides_about_the_retries_of_its_message,
    commonjs_and_es_modules_import_each_other,
    a_store_that_a_handler_enters_does_not_reach_the_next_call,
    a_stored_response_outlives_its_instance,
    a_client_cannot_choose_the_address_that_a_worker_sees,
    only_the_requests_of_a_worker_have_cf,
}

async fn each_call_gets_an_instance_of_an_exported_class(engine: ScriptEngine) {
    // As the builds of Workers in Rust export it.
    let source = "
        import { env, WorkerEntrypoint } from 'cloudflare:workers';
        class Entrypoint extends WorkerEntrypoint { calls = 0 }
        Entrypoint.prototype.fetch = function (request) {
          return new Response(`${++this.calls} ${request.method} ${this.env === env} ${typeof this.ctx.waitUntil}`);
        };
        export default new Proxy(Entrypoint, {});";
    let function = JsFixture::on(engine).deploy(source).await;
    for _ in 0..2 {
        let request = http::Request::get("http://shop.example/").body(Body::empty()).unwrap();
        assert_eq!(read_text(function.call(request).await.unwrap()).await, "1 GET true function");
    }
}

async fn the_handler_gets_the_request_and_its_response_is_sent(engine: ScriptEngine) {
    let source = "
        export default {
          async fetch(request: Request) {
            const { method, url, headers } = request;
            const seen = [method, url, headers.get('host'), headers.get('x-tag'), (await request.text()).length];
            return new Response(seen.join(' '), { status: 201, headers: [['set-cookie', 'a'], ['set-cookie', 'b']] });
          },
        };";
    let function = JsFixture::on(engine).deploy(source).await;
    let request = http::Request::put("https://shop.example/a?b=c").header("x-tag", "1").header("x-tag", "2");
    let response = function.call(request.body(Body::whole("ä".repeat(200_000))).unwrap()).await.unwrap();

    assert_eq!(response.status(), 201);
    assert_eq!(response.headers().get_all("set-cookie").iter().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(read_text(response).await, "PUT https://shop.example/a?b=c shop.example 1, 2 200000");
}

async fn bodies_and_headers_are_the_same_whether_they_cross_to_the_node_whole_or_streamed(engine: ScriptEngine) {
    let source = "
        export default async (request) => {
          const headers = { 'x-name': request.headers.get('x-name'), 'x-empty': request.headers.get('x-empty') };
          const body = 'x'.repeat(request.url.split('/').at(-1));
          await caches.default.put(request.url, new Response(body, { headers }));
          const stored = await caches.default.match(request.url);
          return new Response(await stored.text(), { status: 202, headers: stored.headers });
        };";
    let function = JsFixture::on(engine).deploy(source).await;

    for length in [0, 1, 64 << 10, (64 << 10) + 1, 500_000] {
        let request = http::Request::get(format!("http://shop.example/{length}"));
        let request = request.header("x-name", &b"\xe4"[..]).header("x-empty", "").body(Body::empty()).unwrap();
        let response = function.call(request).await.unwrap();
        assert_eq!(response.status(), 202);
        let headers = ["x-name", "x-empty", "content-length"].map(|name| response.headers()[name].as_bytes());
        assert_eq!(headers, [b"\xe4", &b""[..], length.to_string().as_bytes()]);
        assert_eq!(read_text(response).await, "x".repeat(length));
    }
}

#[tokio::test]
async fn a_failure_ends_its_call_alone_and_says_why() {
    let source = "
        type Unused = {
          name: string;
        };
        const handlers: Record<string, () => unknown> = {
          '/throw': () => { throw new TypeError('password'); },
          '/recurse': function recurse() { return [recurse()]; },
          '/allocate': () => { for (const all = []; ; ) all.push(new Array(1e5).fill(0)); },
          '/loop': () => { for (;;); },
          '/wait': () => new Promise(() => {}),
          '/text': () => 'hello',
          '/nothing': async () => {},
          '/parse': () => JSON.parse(''),
          '/headers': () => new Response('', { headers: { a: 'a'.repeat(2e5) } }),
          '/fetch': () => fetch('http://a.invalid', { headers: { a: 'a'.repeat(2e5) } }),
          '/': () => new Response('fine'),
        };
        export default (request: Request) => handlers[new URL(request.url).pathname]();";
    let mut fixture = JsFixture::new();
    fixture.spec.limits.memory = 32 << 20;
    fixture.spec.limits.timeout = Duration::from_secs(2);
    let function = fixture.deploy(&source.replace('\n', "\r\n")).await;

    for (path, code, reason) in [
        ("/throw", Code::FunctionFailed, "uncaught TypeError at app.ts:6;"),
        ("/parse", Code::FunctionFailed, "uncaught SyntaxError at app.ts:13;"),
        ("/recurse", Code::FunctionFailed, "uncaught RangeError"),
        ("/allocate", Code::FunctionFailed, "limit of 32 MiB"),
        ("/loop", Code::DeadlineExceeded, "timeout"),
        ("/wait", Code::FunctionFailed, "a promise that never settles"),
        ("/text", Code::FunctionFailed, "returned a value of type string; expected a Response"),
        ("/headers", Code::FunctionFailed, "too large ([tune.wasm] header-bytes)"),
        ("/fetch", Code::FunctionFailed, "too large ([tune.wasm] header-bytes)"),
        ("/nothing", Code::FunctionFailed, "returned undefined; expected a Response"),
    ] {
        let error = function.get(path).await.err().unwrap();
        assert!(error.code == code && error.message().contains(reason), "{path}: {error}");
        assert!(!error.message().contains("password"));
        assert_eq!(function.text("/").await, "fine");
    }
    assert!(fixture.log.text().contains("TypeError: password"), "{}", fixture.log.text());
}

#[tokio::test]
async fn deep_recursion_throws_an_error_that_can_be_caught() {
    let source = "
        const nested = (open: string, close: string) => open.repeat(1e5) + close.repeat(1e5);
        let depth = 0;
        const cases: Record<string, () => unknown> = {
          call: function call() { depth++; return [call()]; },
          callback: function callback() { return [0].map(callback); },
          getter: () => ({ get a() { return this.a; } }).a,
          json: () => JSON.parse(nested('[', ']')),
          stringify: () => JSON.stringify(Array(1e5).fill(0).reduce((inner) => [inner])),
          parser: () => new Function(nested('(', ')')),
          regexp: () => new RegExp(nested('(?:', ')')),
          proxy: () => Array(1e5).fill(0).reduce((inner) => new Proxy(inner, {}), {}).a,
        };
        export default (request: Request) => {
          try {
            cases[new URL(request.url).pathname.slice(1)]();
          } catch {
            return new Response(String(depth));
          }
        };";
    let function = JsFixture::new().deploy(source).await;
    assert!(function.text("/call").await.parse::<u32>().unwrap() >= 3_000);
    for case in ["callback", "getter"] {
        let outcome = function.get(&format!("/{case}")).await;
        assert!(outcome.is_ok(), "{case}: {}", outcome.err().unwrap());
    }

    // Recursion inside QuickJS needs little of the stack that it checks, so the native stack may end first.
    for case in ["json", "stringify", "parser", "regexp", "proxy"] {
        let error = function.get(&format!("/{case}")).await.err();
        assert!(error.as_ref().is_none_or(|error| error.message().contains("stack overflow")), "{case}: {error:?}");
    }
}

#[tokio::test]
async fn small_chunks_that_are_ready_are_sent_together() {
    let source = "
        function* lines() { for (let line = 0; line < 5000; line++) yield new TextEncoder().encode(`${line}\\n`); }
        export default () => new Response(ReadableStream.from(lines()));";
    let mut body = JsFixture::new().deploy(source).await.get("/").await.unwrap().into_body();
    let mut frames = Vec::new();
    while let Some(frame) = body.frame().await {
        frames.push(frame.unwrap().into_data().unwrap());
    }
    assert_eq!(frames.concat(), (0..5000).flat_map(|line| format!("{line}\n").into_bytes()).collect::<Vec<_>>());
    assert!(frames.len() < 10, "{} frames", frames.len());
}

async fn a_stream_that_fails_aborts_the_response(engine: ScriptEngine) {
    let source = "
        export default () => new Response(new ReadableStream({
          start: (controller) => controller.enqueue(new Uint8Array(200_000)),
          pull: () => { throw new Error('source is gone'); },
        }));";
    let response = JsFixture::on(engine).deploy(source).await.get("/").await;
    assert!(match response {
        Ok(response) => response.into_body().collect(usize::MAX).await.is_err(),
        Err(error) => error.code == Code::FunctionFailed,
    });
}

#[tokio::test]
async fn a_response_of_the_top_level_serves_every_call_and_head_gets_no_body() {
    let mut fixture = JsFixture::new();
    fixture.spec.limits.reuse = 10;
    let function = fixture.deploy("const response = new Response('hello'); export default () => response;").await;
    for _ in 0..5 {
        assert_eq!(function.text("/").await, "hello");
    }

    let head = http::Request::head("http://shop.example/").body(Body::empty()).unwrap();
    let response = function.call(head).await.unwrap();
    assert_eq!(response.headers()["content-length"], "5");
    assert_eq!(read_text(response).await, "");
}

async fn a_schedules_call_fails_with_the_work_of_its_wait_until(engine: ScriptEngine) {
    let source = "
        const fail = async () => { await new Promise((resolve) => setTimeout(resolve)); throw new URIError(); };
        export default { scheduled: (controller, env, context) => context.waitUntil(fail()) };";
    let request = http::Request::post("http://shop.example/").header("x-onrush-scheduled", "2027-01-01T00:00:00Z");
    let outcome = JsFixture::on(engine).deploy(source).await.call(request.body(Body::empty()).unwrap()).await;
    assert!(outcome.err().unwrap().message().contains("uncaught URIError"));
}

async fn the_handler_queue_decides_about_the_retries_of_its_message(engine: ScriptEngine) {
    let source = "
        import { waitUntil } from 'cloudflare:workers';
        const later = () => new Promise((resolve) => setTimeout(resolve, 1));
        export default {
          fetch: () => new Response('fetch'),
          async queue({ queue, messages: [message] }, env, context) {
            if (message.body === 'retry') message.retry({ delaySeconds: 7 });
            if (message.body === 'ack') message.ack();
            if (message.body === 'late') waitUntil(Promise.reject(new URIError()));
            context.waitUntil(later().then(() => console.log(queue, message.body, message.timestamp.getTime())));
            if (message.body === 'throw' || message.body === 'ack') throw new URIError();
          },
        };";
    let fixture = JsFixture::on(engine);
    let function = fixture.deploy(source).await;
    let send = async |body: &'static str| {
        let request = http::Request::post("http://shop.example/")
            .header("x-onrush-queue", "app")
            .header("x-onrush-invocation", "00000001-0002-7000-8000-000000000000")
            .header("content-type", "text/plain");
        function.call(request.body(Body::whole(body)).unwrap()).await
    };

    for body in ["fine", "ack"] {
        assert_eq!(send(body).await.unwrap().status(), 204);
    }
    let retried = send("retry").await.unwrap();
    assert!(retried.status() == 503 && retried.headers()["retry-after"] == "7");
    for body in ["throw", "late"] {
        assert!(send(body).await.err().unwrap().message().contains("uncaught URIError"));
        assert!(fixture.log.text().contains(&format!("app {body} 65538")), "{}", fixture.log.text());
    }
    assert_eq!(function.text("/").await, "fetch");
}

async fn commonjs_and_es_modules_import_each_other(engine: ScriptEngine) {
    let fixture = JsFixture::on(engine);
    fixture.write("old.cjs", "exports.name = require('./new.mjs').name + require('buffer').Buffer.from('b').length;");
    fixture.write("new.mjs", "export const name = 'a';");
    fixture.write("data.json", r#"{"count": 3}"#);
    let source = "
        import old, { name } from './old.cjs';
        export default async () => new Response([name, old.name, (await import('./data.json')).default.count].join());";
    assert_eq!(fixture.deploy(source).await.text("/").await, "a1,a1,3");
}

#[tokio::test]
async fn a_missing_locale_is_logged_once() {
    let fixture = JsFixture::new();
    let source = "export default () => new Response(['de', 'sw', 'ar'].map(tag => 1.5.toLocaleString(tag)).join(' '))";
    assert_eq!(fixture.deploy(source).await.text("/").await, "1,5 1.5 1.5");
    assert_eq!(fixture.log.text(), "Intl: the locale sw is not available, so en-US is used\n");
}

async fn a_store_that_a_handler_enters_does_not_reach_the_next_call(engine: ScriptEngine) {
    let mut fixture = JsFixture::on(engine);
    fixture.spec.limits.reuse = 10;
    let source = "
        import { AsyncLocalStorage } from 'node:async_hooks';
        const storage = new AsyncLocalStorage();
        export default () => {
          const before = storage.getStore();
          storage.enterWith('user');
          return new Response(`${before} ${storage.getStore()}`);
        }";
    let function = fixture.deploy(source).await;
    for _ in 0..3 {
        assert_eq!(function.text("/").await, "undefined user");
    }
}

/// Packages test for these names, so they must be absent and not broken.
#[tokio::test]
async fn what_the_engine_lacks_is_undefined() {
    let source =
        "export default () => new Response([typeof Intl.Locale, typeof WebAssembly, process.versions.node].join())";
    assert_eq!(JsFixture::new().deploy(source).await.text("/").await, "undefined,undefined,");
}

async fn a_stored_response_outlives_its_instance(engine: ScriptEngine) {
    let source = "
        export default async (request, env, context) => {
          const stored = await caches.default.match(request);
          if (stored) return stored;
          const response = new Response(crypto.randomUUID());
          await caches.default.put(request, response.clone());
          return response;
        };";
    let function = JsFixture::on(engine).deploy(source).await;
    let first = function.text("/a").await;
    assert_eq!(function.text("/a").await, first);
    assert_ne!(function.text("/b").await, first);
}

async fn a_client_cannot_choose_the_address_that_a_worker_sees(engine: ScriptEngine) {
    let mut fixture = JsFixture::on(engine);
    fixture.spec.environment.insert("WORKER_BINDINGS".to_owned(), "{}".to_owned());
    let source = "export default (request) => new Response(String(request.headers.get('cf-connecting-ip')))";
    let function = fixture.deploy(source).await;
    for (name, value, expected) in [
        ("x-forwarded-for", "203.0.113.9", "203.0.113.9"),
        ("x-onrush-client-address", "203.0.113.7", "203.0.113.7"),
        ("accept", "*/*", "null"),
    ] {
        let request =
            http::Request::get("http://shop.example/").header("cf-connecting-ip", "10.0.0.1").header(name, value);
        let response = function.call(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(read_text(response).await, expected);
    }
}

async fn only_the_requests_of_a_worker_have_cf(engine: ScriptEngine) {
    let source = "export default (request) => new Response(String(JSON.stringify(request.cf)))";
    let mut fixture = JsFixture::on(engine);
    assert_eq!(fixture.deploy(source).await.text("/").await, "undefined");
    fixture.spec.environment.insert("WORKER_BINDINGS".to_owned(), "{}".to_owned());
    assert_eq!(fixture.deploy(source).await.text("/").await, "{}");
}

/// Its `env(c)` reads `process.env` on a runtime with one of these signs, and nothing on an unknown one.
async fn hono_finds_the_variables(engine: ScriptEngine) {
    let source = "
        const isKnown = typeof globalThis.EdgeRuntime === 'string' || process.release?.name === 'node';
        export default () => new Response(`${navigator.userAgent} ${isKnown} ${process.env.API_KEY}`)";
    let mut fixture = JsFixture::on(engine);
    (fixture.spec.secrets, fixture.secret) = (vec!["api-key".to_owned()], "sesame");
    assert_eq!(fixture.deploy(source).await.text("/").await, "Onrush true sesame");
}
