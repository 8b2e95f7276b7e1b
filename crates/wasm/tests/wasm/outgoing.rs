//! Outgoing requests of guests, to real servers on this machine.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use onrush_invoke::Body;
use onrush_types::Code;
use onrush_wasm::{Config, EgressConfig};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    },
};

use super::fixture::{Guest, WasmFixture, read};

#[path = "outgoing/pooling.rs"]
mod pooling;

/// An HTTP server that records the heads of its requests.
struct RecordingServer {
    port: u16,
    heads: Arc<Mutex<Vec<String>>>,
}

impl RecordingServer {
    async fn start(tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let heads = Arc::<Mutex<Vec<String>>>::default();
        let recorded = heads.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let recorded = recorded.clone();
                let tls = tls.clone();
                tokio::spawn(async move {
                    match tls {
                        None => answer(stream, recorded).await,
                        // A client that does not trust this server closes the connection.
                        Some(tls) => match tls.accept(stream).await {
                            Ok(stream) => answer(stream, recorded).await,
                            Err(_) => recorded.lock().push("not trusted".to_owned()),
                        },
                    }
                });
            }
        });
        Self { port, heads }
    }

    fn heads(&self) -> Vec<String> {
        self.heads.lock().clone()
    }
}

async fn answer(mut stream: impl AsyncRead + AsyncWrite + Unpin, recorded: Arc<Mutex<Vec<String>>>) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let Ok(byte) = stream.read_u8().await else { return };
        head.push(byte);
    }
    let head = String::from_utf8(head).unwrap();
    let path = head.split(' ').nth(1).unwrap().to_owned();
    recorded.lock().push(head);
    let reply = match path.as_str() {
        "/large" => format!("HTTP/1.1 200 OK\r\ncontent-length: 100000\r\n\r\n{}", "l".repeat(100_000)),
        "/long-head" => format!("HTTP/1.1 200 OK\r\nx-long: {}\r\n\r\n", "h".repeat(100_000)),
        "/redirect" => {
            "HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1/secret\r\ncontent-length: 0\r\n\r\n".to_owned()
        }
        "/half" => "HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf".to_owned(),
        "/silent" => std::future::pending().await,
        _ => "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello".to_owned(),
    };
    // Fails if the client has closed the connection before the end.
    drop(stream.write_all(reply.as_bytes()).await);
}

/// Allows functions to reach this machine.
fn allow_localhost(change: impl FnOnce(&mut EgressConfig)) -> Config {
    let mut egress = EgressConfig { allow_networks: vec!["127.0.0.0/8".parse().unwrap()], ..EgressConfig::default() };
    change(&mut egress);
    Config { egress, ..Config::default() }
}

async fn prepare_guest(fixture: &WasmFixture, egress: &[&str]) -> Guest {
    let egress = egress.iter().map(ToString::to_string).collect();
    fixture.prepare_with("hostile", |spec| spec.egress = egress).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listed_host_gets_the_request() {
    let server = RecordingServer::start(None).await;
    let fixture = WasmFixture::with(allow_localhost(|_| {}));
    let guest = prepare_guest(&fixture, &["http://localhost:*"]).await;
    let port = server.port;
    assert_eq!(guest.text(&format!("/fetch?http://localhost:{port}/a/b?c=d")).await, "200 5");
    assert_eq!(
        guest.text(&format!("/fetch?http://localhost:{port}/redirect")).await,
        "302 0",
        "the guest gets the redirect"
    );
    let heads = server.heads();
    assert!(heads[0].starts_with("GET /a/b?c=d HTTP/1.1\r\n"), "{heads:?}");
    assert!(heads[0].contains(&format!("host: localhost:{port}\r\n")), "{heads:?}");
    assert_eq!(heads.len(), 2, "the redirect was not followed");
    fixture.wait_until_idle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_is_not_listed_gets_no_request() {
    let server = RecordingServer::start(None).await;
    let fixture = WasmFixture::with(allow_localhost(|_| {}));
    let guest = prepare_guest(&fixture, &["http://localhost:1", "https://127.0.0.1:*"]).await;
    for host in ["localhost", "127.0.0.1"] {
        let answer = guest.text(&format!("/fetch?http://{host}:{}/", server.port)).await;
        assert!(answer.contains("HttpRequestDenied"), "{answer}");
        assert!(fixture.log.contains(&format!("'egress' does not list http://{host}:{}", server.port)));
    }
    assert_eq!(server.heads(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_spelling_of_this_machine_gets_past_the_check() {
    let server = RecordingServer::start(None).await;
    let fixture = WasmFixture::new();
    let guest = prepare_guest(&fixture, &["http://*:*"]).await;
    for host in [
        "127.0.0.1",
        "127.1",
        "2130706433",
        "0x7f000001",
        "0177.0.0.1",
        "0.0.0.0",
        "0",
        "localhost",
        "LOCALHOST.",
        "[::1]",
        "[::]",
        "[::ffff:127.0.0.1]",
        "[::ffff:7f00:1]",
        "[64:ff9b::127.0.0.1]",
    ] {
        let answer = guest.text(&format!("/fetch?http://{host}:{}/", server.port)).await;
        // The resolver does not accept all of these notations.
        let is_refused = answer.contains("DestinationIpProhibited") || answer.contains("DnsError");
        assert!(is_refused, "{host}: {answer}");
    }
    assert_eq!(server.heads(), [""; 0], "no request arrived");
    assert!(fixture.log.contains("is denied: 127.0.0.1 is this machine itself"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn count_size_and_time_of_requests_are_limited() {
    let server = RecordingServer::start(None).await;
    let fixture = WasmFixture::with(allow_localhost(|egress| {
        egress.requests = 3;
        egress.body_bytes = 50_000;
        egress.read_timeout = Duration::from_millis(200);
    }));
    let guest = prepare_guest(&fixture, &["http://localhost:*"]).await;
    for (path, expected) in [
        ("/large", "HttpResponseBodySize"),
        ("/long-head", "HttpResponseHeaderSectionSize"),
        ("/silent", "HttpResponseTimeout"),
        ("/half", "ConnectionTerminated"),
    ] {
        let answer = guest.text(&format!("/fetch?http://localhost:{}{path}", server.port)).await;
        assert!(answer.contains(expected), "{path}: {answer}");
    }
    let requests_before = server.heads().len();
    let fetch_repeatedly = |times: &str| {
        let url = format!("http://a.example/fetch?http://localhost:{}/", server.port);
        let request = http::Request::builder().uri(url).header("x-times", times).body(Body::empty()).unwrap();
        let guest = guest.clone();
        async move { read(guest.call(request, Duration::from_secs(30)).await.unwrap()).await }
    };
    assert_eq!(fetch_repeatedly("3").await, "200 5");
    let denied = fetch_repeatedly("5").await;
    assert!(String::from_utf8_lossy(&denied).contains("HttpRequestDenied"), "{denied:?}");
    assert_eq!(server.heads().len() - requests_before, 6, "three per call");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_deadline_of_a_call_applies_to_its_requests() {
    let server = RecordingServer::start(None).await;
    let fixture = WasmFixture::with(allow_localhost(|_| {}));
    let guest = prepare_guest(&fixture, &["http://localhost:*"]).await;
    let path = format!("/fetch?http://localhost:{}/silent", server.port);
    let error = guest.send(&path, Body::empty(), Duration::from_millis(300)).await.unwrap_err();
    assert_eq!(error.code, Code::DeadlineExceeded);
    fixture.wait_until_idle().await;
}

fn pem_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/wasm/tls").join(name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_trusted_server_gets_an_encrypted_request() {
    let certificates = CertificateDer::pem_file_iter(pem_file("server.pem")).unwrap().map(Result::unwrap).collect();
    let key = PrivateKeyDer::from_pem_file(pem_file("server.key")).unwrap();
    let config = ServerConfig::builder_with_provider(onrush_egress::crypto_provider());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(certificates, key).unwrap();
    let server = RecordingServer::start(Some(TlsAcceptor::from(Arc::new(config)))).await;
    let url = format!("/fetch?https://localhost:{}/x", server.port);

    let with_authority = WasmFixture::with(allow_localhost(|egress| egress.authorities = Some(pem_file("ca.pem"))));
    assert_eq!(prepare_guest(&with_authority, &["https://localhost:*"]).await.text(&url).await, "200 5");
    // The certificate is valid for the name, not for the address.
    let other = prepare_guest(&with_authority, &["https://127.0.0.1:*"])
        .await
        .text(&url.replace("localhost", "127.0.0.1"))
        .await;
    assert!(other.contains("TlsCertificateError"), "{other}");

    let without_authority = WasmFixture::with(allow_localhost(|_| {}));
    let answer = prepare_guest(&without_authority, &["https://localhost:*"]).await.text(&url).await;
    assert!(answer.contains("TlsCertificateError"), "{answer}");
    let heads = server.heads();
    assert_eq!(heads.iter().filter(|head| head.starts_with("GET /x ")).count(), 1, "{heads:?}");
}
