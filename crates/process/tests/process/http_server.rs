//! HTTP servers as functions. Most tests start this test program again as the server.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    os::fd::AsFd as _,
    sync::Arc,
    time::Duration,
};

use axum::{
    Router,
    body::Body as Reply,
    extract::{ConnectInfo, Request},
    routing::{any, get},
};
use bytes::Bytes;
use futures::future::join_all;
use http::StatusCode;
use http_body_util::BodyExt as _;
use onrush_invoke::{Body, BodyError, Reached};
use onrush_process::Config;
use onrush_system::thread_cpu_time;
use onrush_types::{Code, FunctionSpec, Origin};
use rustix::{
    net::{Shutdown, shutdown},
    process::{Signal, getpid, kill_process},
};

use super::bench::{Bench, LONG, is_running, read_body, wait_until};

/// Starts [`program`].
const BOOTSTRAP: &str = "#!/bin/sh\nexec \"$SERVER\" --exact http_server::program --ignored --nocapture";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the server that the other tests start"]
async fn program() {
    #[allow(clippy::disallowed_methods, reason = "how a function gets its port")]
    let variable = |name: &str| std::env::var(name).ok();
    let Some(port) = variable("PORT").and_then(|port| port.parse::<u16>().ok()) else { return };
    let address = variable("ADDRESS").map_or(IpAddr::from(Ipv4Addr::LOCALHOST), |address| address.parse().unwrap());
    let meeting = Arc::new(tokio::sync::Barrier::new(3));
    let listener = tokio::net::TcpListener::bind((address, port)).await.unwrap();
    let socket = Arc::new(listener.as_fd().try_clone_to_owned().unwrap());
    let router = Router::new()
        .route("/", get(async || std::process::id().to_string()))
        .route("/echo", any(async |request: Request| Reply::new(request.into_body())))
        .route("/meet", get(async move || meeting.wait().await.is_leader().to_string()))
        .route(
            "/close",
            get(async move || {
                shutdown(&socket, Shutdown::Read).unwrap();
                ([("connection", "close")], std::process::id().to_string())
            }),
        )
        .route("/sleep", get(async || std::future::pending::<()>().await))
        .route("/refuse", any(async || (StatusCode::UNAUTHORIZED, [("connection", "close")], "who are you?")))
        .route("/peer", any(async |ConnectInfo(peer): ConnectInfo<SocketAddr>| peer.to_string()))
        .route("/compute", get(async || compute(Duration::from_millis(200))))
        .route("/hang", get(hang))
        .route("/exit", get(async || -> String { std::process::exit(3) }));
    axum::serve(listener, router.into_make_service_with_connect_info::<SocketAddr>()).await.unwrap();
}

/// The signal may stop this thread only after it has returned from the system call.
async fn hang() {
    kill_process(getpid(), Signal::STOP).unwrap();
    std::future::pending().await
}

fn compute(time: Duration) {
    let end = thread_cpu_time() + time;
    while thread_cpu_time() < end {}
}

async fn start_server(config: Config, change_spec: impl FnOnce(&mut FunctionSpec)) -> Bench {
    let config = Config { init_timeout: Some(LONG), ..config };
    Bench::start(config, &[("bootstrap", BOOTSTRAP)], |spec| {
        let this = std::env::current_exe().unwrap().display().to_string();
        spec.environment.insert("SERVER".to_owned(), this);
        spec.process.http = true;
        change_spec(spec);
    })
    .await
}

#[tokio::test]
async fn a_server_has_many_calls_and_a_slow_one_does_not_end_the_others() {
    let bench = start_server(Config::default(), |_| ()).await;
    let before = bench.get_root().await.unwrap();
    assert!(
        join_all((0..3).map(|_| bench.get("/meet", LONG))).await.iter().all(Result::is_ok),
        "three at the same time"
    );
    let late = bench.get("/sleep", Duration::from_millis(200)).await.unwrap_err();
    assert_eq!((late.code, late.reached), (Code::DeadlineExceeded, Reached::MaybeRan));
    assert!(bench.log.contains("the call took longer than its timeout"));
    assert_eq!(bench.get_root().await.unwrap(), before, "it is still the same process");
    let error = bench.get("/exit", LONG).await.unwrap_err();
    assert!(error.message().contains("exit status: 3 (port "), "{error}");
    assert_ne!(bench.get_root().await.unwrap(), before, "the next call gets a new process");
    drop(bench);
    wait_until("the process to end with its version", || !is_running(&before)).await;
}

#[tokio::test]
async fn a_server_that_stops_listening_fails_one_call_and_is_replaced() {
    let bench = start_server(Config::default(), |_| ()).await;
    let before = bench.get("/close", LONG).await.unwrap();
    let error = bench.get_root().await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::FunctionFailed, Reached::NotSent));
    assert_ne!(bench.get_root().await.unwrap(), before);
    wait_until("the process to end", || !is_running(&before)).await;
}

#[tokio::test]
async fn a_server_that_answers_nothing_after_a_missed_deadline_is_replaced() {
    let timeout = Duration::from_secs(1);
    let config = Config { stop_grace: Duration::from_millis(50), ..Config::default() };
    let bench = start_server(config, |spec| spec.limits.timeout = timeout).await;
    let before = bench.get_root().await.unwrap();
    assert_eq!(bench.get("/hang", timeout).await.unwrap_err().code, Code::DeadlineExceeded);
    wait_until("the process to end", || !is_running(&before)).await;
    assert!(bench.log.contains("it is replaced"));
    assert_ne!(bench.get_root().await.unwrap(), before);
}

#[tokio::test]
async fn a_server_that_computes_is_measured_and_gets_fewer_calls() {
    let bench = start_server(Config::default(), |spec| spec.limits.timeout = Duration::from_secs(3)).await;
    let before = bench.prepared.capacity();
    for _ in 0..5 {
        bench.get("/compute", LONG).await.unwrap();
    }
    assert!(bench.prepared.capacity() < before / 8, "{}", bench.prepared.capacity());

    let usage = bench.prepared.take_usage();
    assert!(usage.computing >= Duration::from_millis(600) && usage.memory_bytes > 0, "{usage:?}");
}

#[tokio::test]
async fn no_request_follows_one_with_a_body_on_its_connection() {
    let bench = start_server(Config::default(), |_| ()).await;
    let mut used = Vec::new();
    for _ in 0..5 {
        let upload = bench.send(http::Request::post("http://shop.example/peer"), Body::whole("unread"), LONG).await;
        used.push(read_body(upload.unwrap()).await);
        assert!(!used.contains(&Bytes::from(bench.get("/peer", LONG).await.unwrap())));
    }
}

#[tokio::test]
async fn requests_without_a_body_share_a_connection() {
    let bench = start_server(Config::default(), |_| ()).await;
    let mut peers = std::collections::HashSet::new();
    for _ in 0..20 {
        peers.insert(bench.get("/peer", LONG).await.unwrap());
    }
    // On a busy machine, one may have been idle for too long.
    assert!(peers.len() < 5, "{peers:?}");
}

#[tokio::test]
async fn another_server_starts_when_one_has_its_maximum_of_calls() {
    let bench = start_server(Config::default(), |spec| spec.process.calls = Some(1)).await;
    let slow = bench.get("/sleep", Duration::from_secs(10));
    let other = bench.get_root();
    let other = tokio::select! {
        slow = slow => panic!("{slow:?}"),
        other = other => other.unwrap(),
    };
    assert!(is_running(&other));
}

#[tokio::test]
async fn both_bodies_are_streamed() {
    let bench = start_server(Config::default(), |_| ()).await;
    let (send, received) = tokio::sync::mpsc::channel::<Result<Bytes, BodyError>>(1);
    let frames = futures::stream::unfold(received, |mut received| async move {
        Some((received.recv().await?.map(http_body::Frame::data), received))
    });
    let body = Body::stream(http_body_util::StreamBody::new(frames));
    let reply = bench.send(http::Request::post("http://shop.example/echo"), body, LONG).await.unwrap();
    let mut reply = reply.into_body();
    for chunk in ["one", "two"] {
        send.send(Ok(chunk.into())).await.unwrap();
        assert_eq!(reply.frame().await.unwrap().unwrap().into_data().unwrap(), chunk, "before the next is sent");
    }
    drop(send);
    assert!(reply.frame().await.is_none());
}

#[tokio::test]
async fn a_server_may_refuse_an_upload_without_reading_it() {
    let bench = start_server(Config::default(), |_| ()).await;
    for _ in 0..20 {
        let upload = Body::whole(vec![0; 5 << 20]);
        let reply = bench.send(http::Request::post("http://shop.example/refuse"), upload, LONG).await.unwrap();
        assert_eq!(reply.status(), StatusCode::UNAUTHORIZED);
        assert_eq!(read_body(reply).await, "who are you?");
    }
}

#[tokio::test]
async fn a_server_may_listen_on_the_ipv6_loopback_only() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        onrush_tests::skip::unsupported("this host has no IPv6");
        return;
    }
    let ipv6 = |spec: &mut FunctionSpec| drop(spec.environment.insert("ADDRESS".to_owned(), "::1".to_owned()));
    let bench = start_server(Config::default(), ipv6).await;
    assert!(is_running(&bench.get_root().await.unwrap()));
}

#[tokio::test]
async fn a_chunked_reply_is_complete_whatever_its_content_length_says() {
    let script = r#"#!/usr/bin/perl
use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => $ENV{PORT}, Listen => 9) or die;
$/ = "\r\n\r\n";
while (1) {
  my $client = $server->accept or next;
  <$client> or next;
  print $client "HTTP/1.1 200 OK\r\nContent-Length: 10\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n",
    "1e\r\n", "0123456789" x 3, "\r\n0\r\n\r\n";
}"#;
    let config = Config { init_timeout: Some(LONG), ..Config::default() };
    let bench = Bench::start(config, &[("bootstrap", script)], |spec| spec.process.http = true).await;
    let reply = bench.send(http::Request::get("http://shop.example/"), Body::empty(), LONG).await.unwrap();
    assert!(!reply.headers().contains_key("content-length"));
    assert_eq!(read_body(reply).await, "0123456789".repeat(3));
}

#[tokio::test]
async fn the_error_of_a_server_that_does_not_listen_names_the_port() {
    let config = Config { init_timeout: Some(Duration::from_millis(300)), ..Config::default() };
    let files = [("bootstrap", "#!/bin/sh\nexec sleep 1000")];
    let bench = Bench::start(config, &files, |spec| spec.process.http = true).await;
    let error = bench.get_root().await.unwrap_err();
    assert!(error.message().contains("did not listen on $PORT"), "{error}");
    assert_eq!((error.origin, error.reached), (Origin::Function, Reached::NotSent));
}

#[tokio::test]
async fn a_trial_start_needs_a_response_and_asks_for_a_page_only_if_options_gets_none() {
    let script = r#"#!/usr/bin/perl
use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => $ENV{PORT}, Listen => 9) or die;
$/ = "\r\n\r\n";
while (my $client = $server->accept) {
  my ($request) = <$client> =~ /^(.*) HTTP/ or next;
  print STDERR "$request\n";
  print $client "$ENV{RESPONSE}$/" if $request =~ /$ENV{ANSWERS}/;
}"#;
    for (answers, response, requests) in [
        (".", "HTTP/1.0 501 Not Implemented", Some(&["OPTIONS *"][..])),
        ("GET", "HTTP/1.1 204 No Content", Some(&["OPTIONS *", "GET /"])),
        (".", "SSH-2.0-test", None),
    ] {
        let bench = Bench::start(Config::default(), &[("bootstrap", script)], |spec| {
            spec.process.http = true;
            spec.process.start_timeout = Some(if requests.is_some() { LONG } else { Duration::from_secs(1) });
            spec.environment.insert("ANSWERS".to_owned(), answers.to_owned());
            spec.environment.insert("RESPONSE".to_owned(), response.to_owned());
        })
        .await;
        let started = bench.prepared.start_one().await;
        let Some(requests) = requests else {
            let why = started.unwrap_err().to_string();
            assert!(why.contains("did not answer HTTP") && why.contains("within 1s"), "{why}");
            continue;
        };
        started.unwrap();
        wait_until("the requests in the log", || bench.log.lines() == requests).await;
    }
}

#[tokio::test]
async fn a_server_that_crashes_on_options_is_started_again_and_asked_for_a_page() {
    let script = r#"#!/usr/bin/perl
use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => $ENV{PORT}, Listen => 9) or die;
$/ = "\r\n\r\n";
while (my $client = $server->accept) {
  my ($request) = <$client> =~ /^(.*) HTTP/ or next;
  die "crashed on $request\n" if $request =~ /$ENV{FATAL}/;
  print $client "HTTP/1.1 204 No Content$/";
}"#;
    for (fatal, crashes) in [("OPTIONS", &["OPTIONS *"][..]), (".", &["OPTIONS *", "GET /"])] {
        let bench = Bench::start(Config::default(), &[("bootstrap", script)], |spec| {
            spec.process.http = true;
            spec.process.start_timeout = Some(LONG);
            spec.environment.insert("FATAL".to_owned(), fatal.to_owned());
        })
        .await;

        let started = bench.prepared.start_one().await;

        assert_eq!(started.is_ok(), crashes.len() == 1, "{started:?}");
        let lines = bench.log.lines();
        let logged: Vec<_> = lines.iter().filter_map(|line| line.strip_prefix("crashed on ")).collect();
        assert_eq!(logged, crashes);
    }
}

#[tokio::test]
async fn nginx_runs_as_a_function() {
    let Some(nginx) =
        ["/usr/sbin/nginx", "/usr/bin/nginx"].into_iter().find(|path| std::path::Path::new(path).is_file())
    else {
        onrush_tests::skip::missing_tool("nginx is not installed");
        return;
    };
    let script = r#"#!/bin/sh
home=$PWD/home-$$; mkdir -p "$home"
cat > "$home/nginx.conf" <<CONFIG
daemon off; user root; pid $home/pid; error_log stderr; worker_processes 1;
events { worker_connections 256; }
http {
  access_log off; client_body_temp_path $home/a; proxy_temp_path $home/b; fastcgi_temp_path $home/c; uwsgi_temp_path $home/d; scgi_temp_path $home/e;
  server { listen 127.0.0.1:$PORT; root $PWD/public; }
}
CONFIG
exec "$NGINX" -p "$home" -e stderr -c "$home/nginx.conf""#;
    let files = [("bootstrap", script), ("public/index.html", "<h1>hello</h1>"), ("public/a.txt", "0123456789")];
    let config = Config { init_timeout: Some(LONG), ..Config::default() };
    let bench = Bench::start(config, &files, |spec| {
        spec.environment.insert("NGINX".to_owned(), nginx.to_owned());
        spec.process.http = true;
    })
    .await;
    assert_eq!(bench.get_root().await.unwrap(), "<h1>hello</h1>");
    let range = http::Request::get("http://shop.example/a.txt").header("range", "bytes=2-4");
    let reply = bench.send(range, Body::empty(), LONG).await.unwrap();
    assert_eq!(reply.status(), 206);
    assert_eq!(reply.headers()["content-range"], "bytes 2-4/10");
    assert_eq!(read_body(reply).await, "234");
}
