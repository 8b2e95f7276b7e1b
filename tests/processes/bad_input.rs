//! Invalid input, from mistakes or attacks: the error says what is wrong, nothing changes, and the node keeps working.

use std::{path::Path, time::Duration};

use onrush_tests::{Cluster, Member, NodeProcess, cluster::TIMEOUT, guests, process, wait};
use onrush_types::Digest;
use sha2::{Digest as _, Sha256};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::EXE;

fn write(dir: &Path, name: &str, bytes: &[u8]) -> String {
    let path = dir.join(name);
    std::fs::write(&path, bytes).expect("a writable directory");
    path.display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_are_not_http_components_are_refused() {
    let cluster = Cluster::start(EXE, 1).await;
    let hello = std::fs::read(guests::component("hello")).unwrap();
    let dir = cluster.root();
    let cases = [
        ("text", write(dir, "text.wasm", b"hello, I am not wasm"), "wasm component"),
        ("empty", write(dir, "empty.wasm", b""), "empty"),
        ("module", write(dir, "module.wasm", b"\0asm\x01\0\0\0"), "core module"),
        ("component", write(dir, "component.wasm", b"\0asm\x0d\0\x01\0"), "wasi:http"),
        ("cut", write(dir, "cut.wasm", &hello[..hello.len() / 2]), "wasm"),
    ];
    for (name, file, expected) in cases {
        let output = cluster.onrush(0, &["deploy", name, "--wasm", &file]).await;
        assert_eq!(output.code, 1, "{name}: {output:?}");
        assert!(output.stderr.contains(expected), "{name}: {}", output.stderr);
    }
    let list = cluster.onrush(0, &["list", "-o", "json"]).await.json();
    assert_eq!(list, serde_json::json!([]));
    let named = cluster.onrush(0, &["deploy", "No_Label", "--wasm", "x.wasm"]).await;
    assert_ne!(named.code, 0);
    assert!(named.stderr.contains("No_Label"), "{}", named.stderr);
    let missing = cluster.onrush(0, &["deploy", "hello", "--wasm", "there-is-none.wasm"]).await;
    assert!(missing.code != 0 && missing.stderr.contains("there-is-none.wasm"), "{missing:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incomplete_or_corrupted_upload_leaves_no_files() {
    let cluster = Cluster::start(EXE, 1).await;
    let hello = std::fs::read(guests::component("hello")).unwrap();
    let url = format!("{}/v1/artifacts/{}", cluster.members[0].api(), "0".repeat(64));
    let lied = cluster.http.put(&url).body(hello.clone()).send().await.unwrap();
    assert_eq!(lied.status(), 400, "{}", lied.text().await.unwrap());
    let chunks = [Ok(hello[..100].to_vec()), Err(std::io::Error::other("cut off"))];
    let body = reqwest::Body::wrap_stream(tokio_stream::iter(chunks));
    assert!(cluster.http.put(&url).body(body).send().await.is_err());
    let left = async || {
        let files = files_under(&cluster.members[0].dir().join("artifacts"));
        if files.is_empty() { Ok(()) } else { Err(format!("{files:?}")) }
    };
    wait::until("the store to be empty", TIMEOUT, left).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    assert_eq!(cluster.call(0, "/function/hello").await.unwrap().0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_sends_a_known_artifact_before_it_reads_gets_an_answer() {
    let cluster = Cluster::start(EXE, 1).await;
    // More than the buffers of a connection hold.
    let bytes = vec![7_u8; 24 << 20];
    let digest = Digest(Sha256::digest(&bytes).into());
    let head =
        format!("PUT /v1/artifacts/{digest} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n", bytes.len());
    let mut connection = TcpStream::connect(cluster.members[0].api().trim_start_matches("http://")).await.unwrap();
    for _ in 0..2 {
        connection.write_all(head.as_bytes()).await.unwrap();
        connection.write_all(&bytes).await.unwrap();
        let mut reply = Vec::new();
        while !reply.ends_with(b"}") {
            assert_ne!(connection.read_buf(&mut reply).await.unwrap(), 0, "the connection was closed");
        }
        assert!(reply.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&reply));
    }
}

fn files_under(dir: &Path) -> Vec<std::path::PathBuf> {
    let Ok(entries) = std::fs::read_dir(dir) else { return Vec::new() };
    let paths = entries.flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_under(&path) } else { vec![path] }).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn platform_errors_have_a_code_and_an_origin() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    for (path, expected) in [
        ("/function/nobody", 404),
        ("/function/hello.elsewhere", 404),
        ("/function/hello@9", 404),
        ("/function/Not_A_Label", 400),
        ("/nowhere", 404),
    ] {
        let reply = cluster.http.get(format!("{}{path}", cluster.members[0].gateway())).send().await.unwrap();
        assert_eq!(reply.status(), expected, "{path}");
        assert_eq!(reply.headers()["x-onrush-error-origin"], "platform", "{path}");
        let error: serde_json::Value = reply.json().await.unwrap();
        for key in ["code", "message", "invocation", "origin"] {
            assert!(error.get(key).is_some(), "{path}: {key} is missing in {error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_misbehaving_function_does_not_affect_others() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    cluster.deploy(0, "hostile", "hostile", &["--memory", "16MiB"]).await;
    cluster.deploy(0, "hurried", "hostile", &["--timeout", "500ms"]).await;
    for (path, expected) in [
        ("/function/hostile/trap", 502),
        ("/function/hurried/spin", 504),
        ("/function/hostile/allocate", 502),
        ("/function/hostile/silent", 502),
        ("/function/hostile/headers?10000000", 502),
    ] {
        let reply = cluster.http.get(format!("{}{path}", cluster.members[0].gateway())).send().await.unwrap();
        assert_eq!(reply.status(), expected, "{path}: {}", reply.text().await.unwrap());
        assert_eq!(cluster.call(0, "/function/hello").await.unwrap().0, 200, "after {path}");
    }
    let health = cluster.http.get(format!("{}/healthz", cluster.members[0].gateway())).send().await.unwrap();
    assert_eq!(health.status(), 200);
}

/// Starts a node that has to exit with an error. Returns its log.
async fn start_refused(member: &Member, arguments: Vec<String>) -> String {
    let mut process = NodeProcess::start(EXE.as_ref(), &arguments, &member.log_path());
    assert_eq!(process.ended(TIMEOUT).await, 1, "{}", process.log());
    process.log()
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_errors_name_the_port_or_the_directory() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new("a", root.path());
    let taken = std::net::TcpListener::bind(member.peer()).unwrap();
    let log = start_refused(&member, member.arguments(&[])).await;
    assert!(log.contains("in use") && log.contains(&member.peer()), "{log}");
    drop(taken);
    let foreign = Member::new("b", root.path());
    std::fs::create_dir_all(foreign.dir()).unwrap();
    std::fs::write(foreign.dir().join("holiday.txt"), "not a node's data").unwrap();
    let log = start_refused(&foreign, foreign.arguments(&[])).await;
    assert!(log.contains(&foreign.dir().display().to_string()) && log.contains("holiday.txt"), "{log}");
    let file = Member::new("c", root.path());
    std::fs::write(file.dir(), "a file").unwrap();
    let mut process = NodeProcess::start(EXE.as_ref(), &file.arguments(&[]), &file.log_path());
    assert_eq!(process.ended(TIMEOUT).await, 2, "a wrong setting: {}", process.log());
    let log = process.log();
    assert!(log.contains(&file.dir().display().to_string()), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresolvable_seed_is_reported_while_the_node_waits() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new("a", root.path());
    let seeds = [member.peer(), "no-such-host.invalid:7071".to_owned()];
    let mut process = NodeProcess::start(EXE.as_ref(), &member.arguments(&seeds), &member.log_path());
    let named = async || {
        let log = process.log();
        if log.contains("no-such-host.invalid") { Ok(()) } else { Err(log) }
    };
    wait::until("the log to name the seed", TIMEOUT, named).await;
    let readiness = reqwest::get(format!("{}/readyz", member.gateway())).await.unwrap();
    assert_eq!(readiness.status(), 503);
    assert!(readiness.text().await.unwrap().contains("no-such-host.invalid"));
    process.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_belongs_to_one_process() {
    let cluster = Cluster::start(EXE, 1).await;
    std::fs::create_dir_all(cluster.root().join("thief")).unwrap();
    let mut thief = Member::new("n1", &cluster.root().join("thief"));
    // The directory itself, while its node runs.
    let arguments: Vec<_> = thief
        .arguments(cluster.seeds())
        .into_iter()
        .map(|argument| {
            let own = thief.dir().display().to_string();
            let theirs = cluster.members[0].dir().display().to_string();
            if argument == own { theirs } else { argument }
        })
        .collect();
    let log = start_refused(&thief, arguments).await;
    assert!(log.contains("another process"), "{log}");
    // A copy of it, while the original node runs.
    copy(cluster.members[0].dir(), thief.dir());
    thief.process = Some(NodeProcess::start(EXE.as_ref(), &thief.arguments(cluster.seeds()), &thief.log_path()));
    assert_eq!(thief.running().ended(TIMEOUT).await, 1, "{}", thief.running().log());
    assert!(thief.running().log().contains("another"), "{}", thief.running().log());
    assert!(cluster.call(0, "/healthz").await.is_ok());
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a writable directory");
    for entry in std::fs::read_dir(from).expect("a readable directory").flatten() {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).expect("a readable file");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_errors_say_what_to_do() {
    let unreachable = process::run(EXE.as_ref(), &["--api", "http://127.0.0.1:1", "list"]).await;
    assert_eq!(unreachable.code, 1);
    assert!(unreachable.stderr.contains("onrush dev"), "{}", unreachable.stderr);
    let usage = process::run(EXE.as_ref(), &["deploi"]).await;
    assert_eq!(usage.code, 2);
    let incomplete = process::run(EXE.as_ref(), &["start", "--join-token", "x", "--insecure"]).await;
    assert_eq!(incomplete.code, 2);
    assert!(
        ["--data-dir", "--join-token"].iter().all(|flag| incomplete.stderr.contains(flag)),
        "{}",
        incomplete.stderr
    );
    let help = process::run(EXE.as_ref(), &["deploy", "--help"]).await.success();
    assert!(help.contains("onrush deploy"), "{help}");
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_runs_one_component_until_sigint_and_keeps_its_code() {
    let cache = tempfile::tempdir().unwrap();
    let file = guests::component("hello").display().to_string();
    let mut child = tokio::process::Command::new(EXE)
        .args(["serve", &file, "--addr", "127.0.0.1:0"])
        .env("XDG_CACHE_HOME", cache.path())
        .stderr(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let stderr = tokio::io::BufReader::new(child.stderr.take().unwrap());
    let mut lines = tokio::io::AsyncBufReadExt::lines(stderr);
    let first = tokio::time::timeout(TIMEOUT, lines.next_line()).await.unwrap().unwrap().unwrap();
    let url = first.strip_prefix("Serving HTTP on ").unwrap_or_else(|| panic!("the first line is {first:?}"));
    assert_eq!(reqwest::get(url).await.unwrap().status(), 200);
    let mut kept = std::fs::read_dir(cache.path().join("onrush/compiled")).unwrap().flatten();
    assert!(kept.any(|file| file.metadata().is_ok_and(|metadata| metadata.len() > 0)));
    let pid = rustix::process::Pid::from_raw(child.id().unwrap().cast_signed()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    let status = tokio::time::timeout(Duration::from_secs(10), child.wait()).await.unwrap().unwrap();
    assert_eq!(status.code(), Some(0));
}
