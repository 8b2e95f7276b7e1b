//! `fetch` to a real server, within the function's `egress`.

use onrush_invoke::Body;
use onrush_types::ScriptEngine;
use onrush_wasm::{Config, EgressConfig};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    sync::mpsc,
};

use crate::fixture::{JsFixture, on_both_engines};

on_both_engines! {
    a_request_for_the_functions_own_host_goes_to_its_origin_server,
    with_the_fetch_cache_calls_share_a_response_as_far_as_their_egress_allows,
    the_work_of_wait_until_continues_after_the_response,
    the_work_of_wait_until_continues_after_the_client_has_left,
    a_body_that_is_passed_on_keeps_its_length,
    a_forwarded_request_without_a_body_is_not_chunked,
    a_forwarded_request_does_not_follow_redirects,
    a_host_outside_of_egress_is_denied,
    unusual_codings_and_redirects_give_the_same_results,
}

/// Answers each request with the number of its connection, and reports its first line and a chunked body.
pub(crate) async fn start_server() -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    let (requests, received) = mpsc::channel(64);
    tokio::spawn(async move {
        for number in 1..10 {
            tokio::spawn(serve_connection(listener.accept().await.unwrap().0, number, requests.clone()));
        }
    });
    (origin, received)
}

async fn serve_connection(stream: TcpStream, number: u8, requests: mpsc::Sender<String>) {
    let (reader, mut writer) = stream.into_split();
    let mut lines = BufReader::new(reader).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line.is_empty() {
            let head = "HTTP/1.1 200 OK\r\ncache-control: max-age=3600\r\ncontent-length: 1";
            writer.write_all(format!("{head}\r\n\r\n{number}").as_bytes()).await.unwrap();
        } else if line.ends_with("HTTP/1.1") || line.ends_with("chunked") {
            requests.send(line).await.unwrap_or_default();
        }
    }
}

pub(crate) fn fixture_with_egress(origin: &str) -> JsFixture {
    let egress = EgressConfig { allow_networks: vec!["127.0.0.0/8".parse().unwrap()], ..EgressConfig::default() };
    let mut fixture = JsFixture::with(Config { egress, ..Config::default() }, onrush_js::engine_source());
    fixture.spec.egress = vec![origin.to_owned()];
    fixture
}

#[tokio::test]
async fn calls_share_connections_also_for_requests_of_the_top_level() {
    let (origin, mut requests) = start_server().await;
    let source =
        format!("const text = await (await fetch('{origin}/a')).text(); export default () => new Response(text)");
    let function = fixture_with_egress(&origin).deploy(&source).await;
    assert!(requests.is_empty(), "the deploy sends nothing");

    let mut connections = Vec::new();
    for _ in 0..5 {
        connections.push(function.text("/").await);
        assert_eq!(requests.recv().await.unwrap(), "GET /a HTTP/1.1");
    }
    connections.dedup();
    assert!(connections.len() < 5, "{connections:?}");
}

async fn a_request_for_the_functions_own_host_goes_to_its_origin_server(engine: ScriptEngine) {
    let (origin, mut requests) = start_server().await;
    let source = "export default (request) => fetch(request)";
    let mut fixture = fixture_with_egress(&origin).using(engine);
    fixture.spec.environment.insert("WORKER_ORIGIN".to_owned(), origin.clone());
    assert_eq!(fixture.deploy(source).await.text("//a.example/b?c").await, "1");
    assert_eq!(requests.recv().await.unwrap(), "GET //a.example/b?c HTTP/1.1");

    fixture.spec.environment.insert("WORKER_ORIGIN".to_owned(), format!("{origin}/path"));
    assert!(fixture.try_deploy(source).await.is_err_and(|reason| reason.contains("invalid WORKER_ORIGIN")));
}

async fn with_the_fetch_cache_calls_share_a_response_as_far_as_their_egress_allows(engine: ScriptEngine) {
    let (origin, requests) = start_server().await;
    let source = format!(
        "export default ({{ url }}) =>
           fetch('{origin}/keys', {{ cache: url.split('/').pop() }}).catch((error) => new Response(String(error)))"
    );
    let mut fixture = fixture_with_egress(&origin).using(engine);
    fixture.spec.fetch_cache = true;
    let function = fixture.deploy(&source).await;

    let get = || function.text("/default");
    assert_eq!(<[String; 4]>::from(tokio::join!(get(), get(), get(), get())), ["1"; 4]);
    assert_eq!((get().await.as_str(), requests.len()), ("1", 1));
    function.text("/no-store").await;
    assert_eq!(requests.len(), 2);

    fixture.spec.egress = vec!["https://other.invalid".to_owned()];
    let text = fixture.deploy(&source).await.text("/default").await;
    assert!(text.contains("'egress' does not list"), "{text}");
}

async fn the_work_of_wait_until_continues_after_the_response(engine: ScriptEngine) {
    let (origin, mut requests) = start_server().await;
    let source = format!(
        "export default (request, env, context) => {{
           const first = fetch('{origin}/first');
           context.waitUntil(first);
           first.then(() => context.waitUntil(fetch('{origin}/second')));
           return new Response('accepted');
         }}"
    );
    assert_eq!(fixture_with_egress(&origin).using(engine).deploy(&source).await.text("/").await, "accepted");
    assert_eq!(requests.recv().await.unwrap(), "GET /first HTTP/1.1");
    assert_eq!(requests.recv().await.unwrap(), "GET /second HTTP/1.1");
}

async fn the_work_of_wait_until_continues_after_the_client_has_left(engine: ScriptEngine) {
    let (origin, mut requests) = start_server().await;
    // The work goes on only after the test has dropped the call.
    let gate = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gate_origin = format!("http://{}", gate.local_addr().unwrap());
    let source = format!(
        "export default (request, env, context) => {{
           const work = fetch('{gate_origin}').catch(() => fetch('{origin}/done'));
           context.waitUntil(work);
           return request.url.endsWith('/stream') ? new Response(new ReadableStream()) : work;
         }}"
    );
    let mut fixture = fixture_with_egress(&origin).using(engine);
    fixture.spec.egress.push(gate_origin);
    let function = fixture.deploy(&source).await;

    let connection = tokio::select! {
        _ = function.get("/early") => panic!("the call waits for the gate"),
        accepted = gate.accept() => accepted.unwrap(),
    };
    drop(connection);
    assert_eq!(requests.recv().await.unwrap(), "GET /done HTTP/1.1");

    drop(function.get("/stream").await.unwrap());
    drop(gate.accept().await.unwrap());
    assert_eq!(requests.recv().await.unwrap(), "GET /done HTTP/1.1");
}

async fn a_body_that_is_passed_on_keeps_its_length(engine: ScriptEngine) {
    let (origin, mut requests) = start_server().await;
    let source = format!(
        "export default async ({{ body }}) => new Response((await fetch('{origin}', {{ method: 'PUT', body }})).body)"
    );
    let request = http::Request::post("http://shop.example/").header("content-length", "1").body(Body::whole("\n"));
    let response =
        fixture_with_egress(&origin).using(engine).deploy(&source).await.call(request.unwrap()).await.unwrap();
    assert_eq!(response.headers()["content-length"], "1");
    assert_eq!(requests.recv().await.unwrap(), "PUT / HTTP/1.1");
    assert_eq!(requests.try_recv().ok(), None, "not chunked");
}

async fn a_forwarded_request_without_a_body_is_not_chunked(engine: ScriptEngine) {
    let (origin, mut requests) = start_server().await;
    let source = format!("export default (request) => fetch('{origin}/a', request)");
    let request = http::Request::delete("http://shop.example/").body(Body::empty()).unwrap();
    fixture_with_egress(&origin).using(engine).deploy(&source).await.call(request).await.unwrap();
    assert_eq!(requests.recv().await.unwrap(), "DELETE /a HTTP/1.1");
    assert_eq!(requests.try_recv().ok(), None);
}

async fn a_forwarded_request_does_not_follow_redirects(engine: ScriptEngine) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    let source = format!("export default (request) => fetch(new Request('{origin}/login', request))");
    let function = fixture_with_egress(&origin).using(engine).deploy(&source).await;
    tokio::spawn(async move {
        let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
        let mut lines = BufReader::new(reader).lines();
        while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
        let head = "HTTP/1.1 302 Found\r\nlocation: /\r\nset-cookie: a=1\r\ncontent-length: 0\r\n\r\n";
        writer.write_all(head.as_bytes()).await.unwrap();
    });
    let response = function.get("/").await.unwrap();
    assert_eq!(response.status(), 302);
    assert_eq!(response.headers()["set-cookie"], "a=1");
}

async fn unusual_codings_and_redirects_give_the_same_results(engine: ScriptEngine) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    let source = format!(
        "export default async ({{ url }}) =>
           new Response(await (await fetch('{origin}' + new URL(url).pathname)).text().catch((error) => error.name))"
    );
    let function = fixture_with_egress(&origin).using(engine).deploy(&source).await;
    tokio::spawn(async move {
        // The time in its header looks like the start of another member.
        let member = b"\x1f\x8b\x08\x00\x1f\x8b\x00\x00\x02\x03\xcb\xcf\x06\x00\x47\xdd\xdc\x79\x02\x00\x00\x00";
        let members = member.repeat(2);
        loop {
            let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
            let mut lines = BufReader::new(reader).lines();
            let line = lines.next_line().await.unwrap().unwrap();
            while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
            let (head, body): (&str, &[u8]) = match line.split(' ').nth(1).unwrap() {
                "/empty" => ("200 OK\r\ncontent-encoding: gzip", b""),
                "/members" => ("200 OK\r\ncontent-encoding: gzip", &members),
                "/cut" => ("200 OK\r\ncontent-encoding: gzip", &members[..members.len() - 3]),
                "/raw" => ("200 OK\r\ncontent-encoding: deflate", b"\xcb\xcf\x06\x00"),
                "/zlib" => ("200 OK\r\ncontent-encoding: deflate", b"\x78\x9c\xcb\xcf\x06\x00\x01\x4b\x00\xdb"),
                "/moved" => ("302 Found\r\nlocation: /grün", b""),
                path => ("200 OK", path.as_bytes()),
            };
            let head = format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
            writer.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
        }
    });
    for (path, text) in [
        ("/empty", ""),
        ("/members", "okok"),
        ("/cut", "TypeError"),
        ("/raw", "ok"),
        ("/zlib", "ok"),
        ("/moved", "/gr%C3%BCn"),
    ] {
        assert_eq!(function.text(path).await, text, "{path}");
    }
}

async fn a_host_outside_of_egress_is_denied(engine: ScriptEngine) {
    let (listed, _) = start_server().await;
    let (other, requests) = start_server().await;
    let source = format!("export default () => fetch('{other}').catch((error) => new Response(String(error)))");
    let text = fixture_with_egress(&listed).using(engine).deploy(&source).await.text("/").await;
    assert!(text.starts_with("TypeError") && text.contains("'egress' does not list"), "{text}");
    assert!(requests.is_empty());
}
