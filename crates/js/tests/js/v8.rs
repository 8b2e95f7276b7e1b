//! What only the engine `v8` has, and what it does with bad input. `tests/processes/v8_engine.rs` has its sandbox.

use std::time::Duration;

use onrush_invoke::Body;
use onrush_types::{Code, ScriptEngine};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::{
    fixture::{JsFixture, read_text},
    outgoing::{fixture_with_egress, start_server},
};

fn fixture() -> Option<JsFixture> {
    onrush_tests::deno::find().map(|_| JsFixture::on(ScriptEngine::V8))
}

#[tokio::test]
async fn it_has_the_modules_of_node_webassembly_and_all_locales() {
    let Some(fixture) = fixture() else { return };
    // The module exports `f`, which returns 7.
    let source = "
        import { Readable } from 'node:stream';
        import { gzipSync, gunzipSync } from 'zlib';
        const bytes = Uint8Array.fromBase64('AGFzbQEAAAABBQFgAAF/AwIBAAcFAQFmAAAKBgEEAEEHCw==');
        const { f } = new WebAssembly.Instance(new WebAssembly.Module(bytes)).exports;
        export default async () => Response.json([
          await Readable.from(['a']).toArray(), `${gunzipSync(gzipSync('b'))}`, f(), 1.5.toLocaleString('el'),
        ]);";
    let function = fixture.deploy_artifact(source.as_bytes()).await.unwrap();
    assert_eq!(function.text("/").await, r#"[["a"],"b",7,"1,5"]"#);
}

#[tokio::test]
async fn a_module_can_import_no_file_of_the_machine() {
    let Some(fixture) = fixture() else { return };
    let path = fixture.write("other.json", r#""private""#);
    let climbing = format!("./{}{}", "..%2f".repeat(32), path.display());
    for specifier in [format!("file://{}", path.display()), path.display().to_string(), climbing] {
        let source =
            format!("import text from '{specifier}' with {{ type: 'json' }}; export default () => new Response(text)");
        let refusal = fixture.deploy_artifact(source.as_bytes()).await.err().unwrap();
        assert!(refusal.contains("unavailable:"), "{specifier}: {refusal}");
    }
}

#[tokio::test]
async fn a_failed_fetch_does_not_show_the_password_of_its_url() {
    let Some(fixture) = fixture() else { return };
    let source =
        "export default () => fetch('https://u:hunter2@a.test/').catch((error) => new Response(error.message))";
    let message = fixture.deploy(source).await.text("/").await;
    assert!(message.starts_with("fetch failed for https://a.test: ") && !message.contains("hunter2"), "{message}");
}

#[tokio::test]
async fn it_compares_in_constant_time_as_workers_do() {
    let Some(fixture) = fixture() else { return };
    let source = "
        const equal = (byte) => crypto.subtle.timingSafeEqual(new ArrayBuffer(1), Uint8Array.of(byte));
        export default () => Response.json([equal(0), equal(1)]);";
    assert_eq!(fixture.deploy(source).await.text("/").await, "[true,false]");
}

#[tokio::test]
async fn concurrent_calls_share_variables_and_keep_their_own_lines() {
    let Some(fixture) = fixture() else { return };
    let source = "
        const { promise, resolve } = Promise.withResolvers();
        let calls = 0;
        console.log('top level');
        export default async (request) => {
          if (++calls === 2) resolve();
          await promise;
          console.log('of\\n%s', request.url);
          return new Response(request.headers.get('x-onrush-invocation'));
        };";
    let function = fixture.deploy(source).await;
    let (first, second) = tokio::join!(function.text("/a"), function.text("/b"));
    assert_eq!(fixture.log.wait_for("example/a").await.unwrap().to_string(), first);
    assert_eq!(fixture.log.wait_for("example/b").await.unwrap().to_string(), second);
    assert_eq!(fixture.log.wait_for("top level").await, None);
    assert!(!fixture.log.text().contains('\x1e'));
}

#[tokio::test]
async fn variables_reach_the_script_and_do_not_configure_deno() {
    let Some(mut fixture) = fixture() else { return };
    fixture.spec.environment.insert("DENO_V8_FLAGS".to_owned(), "--help".to_owned());
    (fixture.spec.secrets, fixture.secret) = (vec!["deno-cert".to_owned()], "/missing");
    let function = fixture.deploy("export default () => Response.json(Object.keys(process.env).sort())").await;
    assert_eq!(function.text("/").await, r#"["DENO_CERT","DENO_V8_FLAGS","NODE_ENV","TZ"]"#);
}

#[tokio::test]
async fn specifiers_that_are_equal_as_urls_keep_their_modules() {
    let Some(fixture) = fixture() else { return };
    for (name, text) in [
        (
            "a/b/c/d/e/app.js",
            "import a from '../../../../x.js'; import b from '../../../../../x.js'; import c from './';
            import d from './index.js'; import e from './late.cjs'; import f from './data.json' with { type: 'json' };
            export default async () => Response.json([a, b, c === d, (await e()).default, f]);",
        ),
        ("a/x.js", "export default 1"),
        ("x.js", "export default 2"),
        ("a/b/c/d/e/index.js", "export default {}"),
        ("a/b/c/d/e/data.json", "[4]"),
        ("a/b/c/d/e/late.cjs", "with ({}) module.exports = () => import('./lazy.js')"),
        ("a/b/c/d/e/lazy.js", "export default 3"),
    ] {
        fixture.write(name, text);
    }
    let function = fixture.deploy("export { default } from './a/b/c/d/e/app.js'").await;
    assert_eq!(function.text("/").await, "[1,2,true,3,[4]]");
}

#[tokio::test]
async fn a_module_reads_the_files_that_it_names_by_their_url() {
    let Some(fixture) = fixture() else { return };
    fixture.write("fonts/a.ttf", "font");
    fixture.write("empty.wasm", "\0asm\x01\0\0\0");
    let source = "
        import { readFileSync } from 'node:fs';
        const font: URL = new URL('./fonts/a.ttf', import.meta.url);
        const { instance } = await WebAssembly.instantiateStreaming(fetch(new URL('empty.wasm', import.meta.url)));
        export default async () => Response.json([
          await (await fetch(font)).text(), readFileSync(font, 'utf8'), instance.exports,
        ]);";
    assert_eq!(fixture.deploy(source).await.text("/").await, r#"["font","font",{}]"#);
}

#[tokio::test]
async fn a_script_cannot_fill_the_disk_through_its_engine() {
    let Some(fixture) = fixture() else { return };
    let source = "
        const id = crypto.randomUUID();
        const fill = `const cache = await caches.open('a');
          for (let i = 0; i < 60; i++) await cache.put('http://a.example/' + i, new Response(new Uint8Array(1e6)));`;
        export default (request) => {
          if (request.url.endsWith('/fill')) new Worker(`data:text/javascript,${encodeURI(fill)}`, { type: 'module' });
          return new Response(id);
        };";
    let function = fixture.deploy_artifact(source.as_bytes()).await.unwrap();
    let process = function.text("/fill").await;
    fixture.log.wait_for("made its engine store more than").await;
    assert_ne!(function.text("/").await, process);
}

#[tokio::test]
async fn a_server_of_node_is_a_handler() {
    let Some(fixture) = fixture() else { return };
    let source = "
        import http from 'node:http';
        import { httpServerHandler } from 'cloudflare:node';
        http.createServer((request, response) => {
          request.pipe(response.writeHead(201, { 'set-cookie': [request.url, request.headers.host] }));
        }).listen(8080);
        export default httpServerHandler({ port: 8080 });";
    let function = fixture.deploy_artifact(source.as_bytes()).await.unwrap();
    let text = "a€".repeat(500_000);
    let request = http::Request::post("http://shop.example/a?b").body(Body::whole(text.clone())).unwrap();
    let response = function.call(request).await.unwrap();
    assert_eq!(response.status(), 201);
    assert_eq!(response.headers().get_all("set-cookie").iter().collect::<Vec<_>>(), ["/a?b", "shop.example"]);
    assert!(read_text(response).await == text);
}

#[tokio::test]
async fn a_websocket_reaches_only_the_hosts_of_egress() {
    let Some(_) = onrush_tests::deno::find() else { return };
    let ((listed, mut requests), (other, other_requests)) = (start_server().await, start_server().await);
    let source = format!(
        "const open = async (origin) => {{
           const socket = new WebSocket(`${{origin}}/socket`);
           await new Promise((resolve) => socket.addEventListener('close', resolve));
         }};
         export default () => open('{listed}').then(() => open('{other}')).catch((error) => new Response(error.name));"
    );
    let fixture = fixture_with_egress(&listed).using(ScriptEngine::V8);
    assert_eq!(fixture.deploy_artifact(source.as_bytes()).await.unwrap().text("/").await, "NotCapable");
    assert_eq!(requests.recv().await.unwrap(), "GET /socket HTTP/1.1");
    assert!(other_requests.is_empty());
}

#[tokio::test]
async fn responses_that_are_never_read_do_not_use_up_the_connections() {
    let Some(_) = onrush_tests::deno::find() else { return };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    let source = format!("export default async () => new Response((await fetch('{origin}')).status)");
    let function = fixture_with_egress(&origin).using(ScriptEngine::V8).deploy(&source).await;

    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\na").await.unwrap();
        // Ends when the connection is closed.
        stream.read_to_end(&mut Vec::new()).await.ok();
    };
    let both = tokio::time::timeout(Duration::from_secs(20), async { tokio::join!(function.text("/"), serve) });
    assert_eq!(both.await.unwrap().0, "200");
}

const BAD_INPUT: &str = "
    import { execSync } from 'node:child_process';
    import fs from 'node:fs';
    const id = crypto.randomUUID();
    const kept = [];
    const handlers = {
      '/throw': () => { throw new TypeError('password'); },
      '/recurse': function recurse() { return [recurse()]; },
      '/text': () => 'hello',
      '/read': (file) => fs.readFileSync(file),
      '/write': (file) => fs.writeFileSync(file, 'changed'),
      '/spawn': () => execSync('true'),
      '/wait': () => new Promise(() => {}),
      '/loop': () => { for (;;); },
      '/objects': () => { for (;;) kept.push(new Array(1e5).fill(0.5)); },
      '/bytes': async () => { for (;;) await new Promise((next) => setTimeout(next, 5, kept.push(new Uint8Array(1e7).fill(1)))); },
      '/exit': () => process.exit(3),
      '/reject': () => new Promise((resolve) => {
        Promise.reject(new Error('forgotten'));
        setTimeout(() => { setTimeout(() => resolve(new Response(id))); throw new Error('late'); });
      }),
      '/': () => new Response(id),
    };
    export default (request, env) => handlers[new URL(request.url).pathname](env.FILE);";

#[tokio::test]
async fn a_failure_ends_its_call_and_leaves_the_process() {
    let Some(mut fixture) = fixture() else { return };
    let file = fixture.write("private.txt", "hidden");
    fixture.spec.environment.insert("FILE".to_owned(), file.display().to_string());
    let function = fixture.deploy_artifact(BAD_INPUT.as_bytes()).await.unwrap();
    let process = function.text("/").await;

    for (path, reason) in [
        ("/throw", "uncaught TypeError at index.js:7"),
        ("/recurse", "uncaught RangeError"),
        ("/text", "returned a value of type string; expected a Response"),
        ("/read", "at index.js:10"),
        ("/write", "uncaught NotCapable at index.js:11"),
        ("/spawn", "at index.js:12"),
    ] {
        let error = function.get(path).await.err().unwrap();
        assert!(error.code == Code::FunctionFailed && error.message().contains(reason), "{path}: {error}");
        assert!(!error.message().contains("password"));
    }
    assert_eq!((function.text("/reject").await, std::fs::read_to_string(file).unwrap()), (process, "hidden".into()));
    for line in [
        "TypeError: password",
        "unhandled rejection: Error: forgotten",
        "uncaught exception: Error: late",
        "which scripts do not have",
    ] {
        fixture.log.wait_for(line).await;
    }
}

#[tokio::test]
async fn a_process_that_leaks_or_exits_is_replaced() {
    for (path, reason) in [("/objects", "limit of 32 MiB"), ("/bytes", "limit of 32 MiB"), ("/exit", "exit status: 3")]
    {
        let Some(mut fixture) = fixture() else { return };
        fixture.spec.limits.memory = 32 << 20;
        let function = fixture.deploy_artifact(BAD_INPUT.as_bytes()).await.unwrap();
        let process = function.text("/").await;
        let error = function.get(path).await.err().unwrap();
        assert_eq!(error.code, Code::FunctionFailed, "{path}: {error}");
        fixture.log.wait_for(reason).await;
        assert_ne!(function.text("/").await, process, "{path}");
    }
}

#[tokio::test]
async fn the_call_after_an_endless_loop_gets_another_process() {
    let Some(mut fixture) = fixture() else { return };
    fixture.spec.limits.timeout = Duration::from_secs(3);
    let function = fixture.deploy_artifact(BAD_INPUT.as_bytes()).await.unwrap();
    let process = function.text("/").await;
    assert_eq!(function.get("/loop").await.err().unwrap().code, Code::DeadlineExceeded);
    assert_ne!(function.text("/").await, process);
    fixture.log.wait_for("kept computing").await;
    assert_eq!(function.get("/wait").await.err().unwrap().code, Code::DeadlineExceeded);
}

#[tokio::test]
async fn a_script_that_cannot_start_is_refused_with_its_place() {
    let Some(mut fixture) = fixture() else { return };
    let handler = "export default () => new Response();";
    let refusal = fixture.try_deploy(&format!("type A = 1;\nthrow new RangeError('far');\n{handler}")).await;
    assert!(refusal.as_ref().err().unwrap().contains("RangeError: far\n    at app.ts:2"), "{:?}", refusal.err());

    fixture.spec.process.start_timeout = Some(Duration::from_secs(2));
    for (artifact, reason) in [
        ("\nlet a: number;", "index.js:2"),
        ("import 'bcrypt';", "bcrypt"),
        ("new HTMLRewriter()", "engine = \"snapshot\""),
        ("for (;;);", "its top level did not finish within 2s"),
        (r#"{"onrush-bundle":2}"#, "newer onrush"),
        (r#"{"onrush-bundle":1,"entry":"a"}"#, "has no module a"),
        (r#"{"onrush-bundle":1,"files":{"file/../a":""}}"#, "it has a file"),
    ] {
        let refusal = fixture.deploy_artifact(artifact.as_bytes()).await.err().unwrap();
        assert!(refusal.contains(reason), "{refusal}");
    }
}
