//! Commands whose output is closed, or whose output file exists already, and the commands of the tutorial.

mod tutorial;

use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _, process::Stdio};

use onrush_tests::{Cluster, Member, cluster::TIMEOUT, guests, process, wait};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    process::Command,
    time::timeout,
};

use crate::EXE;

/// A pipe whose reading end is closed.
fn closed_pipe() -> std::io::PipeWriter {
    let (_reader, writer) = std::io::pipe().expect("a pipe");
    writer
}

#[tokio::test(flavor = "multi_thread")]
async fn up_deploys_every_function_although_its_output_is_closed() {
    let cluster = Cluster::start(EXE, 1).await;
    let hello = guests::component("hello").display().to_string();
    let functions = ["a", "b", "c"].map(|name| format!("[function.{name}]\nsource = {hello:?}\n"));
    let manifest = cluster.root().join("onrush.toml");
    std::fs::write(&manifest, functions.concat()).unwrap();
    let mut up = Command::new(EXE);
    up.args(["up", "--api", &cluster.members[0].api(), "-f"]).arg(&manifest);
    up.stdout(closed_pipe()).stderr(closed_pipe()).kill_on_drop(true);
    let status = timeout(TIMEOUT, up.status()).await.unwrap().unwrap();
    assert!(status.success(), "{status}");
    let list = cluster.onrush(0, &["list", "-o", "json"]).await.json();
    assert_eq!(list.as_array().unwrap().len(), 3, "{list}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_although_its_log_is_closed() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new("a", root.path());
    let mut node = Command::new(EXE);
    node.arg("start").args(member.arguments(&[])).stdout(closed_pipe()).stderr(closed_pipe()).kill_on_drop(true);
    let mut node = node.spawn().unwrap();
    let ready = async || match reqwest::get(format!("{}/readyz", member.gateway())).await {
        Ok(reply) if reply.status() == 200 => Ok(()),
        other => Err(format!("{other:?}")),
    };
    wait::until("the node to serve", TIMEOUT, ready).await;
    kill_process(Pid::from_raw(node.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
    let status = timeout(TIMEOUT, node.wait()).await.unwrap().unwrap();
    assert!(status.success(), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_settings_are_all_reported_before_anything_is_written() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("onrush-node.toml");
    std::fs::write(&file, "[tune.stores]\ntimeout = '20s'\n[tune.workflows]\nmax-time = '48h'\nrun = 1\n").unwrap();
    let member = Member::new("a", root.path());
    let mut node = Command::new(EXE);
    node.arg("start").args(member.arguments(&[])).kill_on_drop(true);
    let ended = timeout(TIMEOUT, node.output()).await.unwrap().unwrap();
    let log = String::from_utf8_lossy(&ended.stderr);
    let keys = ["2: [tune.stores] timeout", "4: [tune.workflows] max-time", "5: [tune.workflows] run"];
    assert!(ended.status.code() == Some(2) && keys.iter().all(|key| log.contains(key)), "{ended:?}");
    assert!(!member.dir().try_exists().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_variables_of_the_client_count_as_not_set() {
    let variables = ["ONRUSH_API", "ONRUSH_TOKEN", "ONRUSH_CA", "ONRUSH_NAMESPACE", "ONRUSH_GATEWAY"];
    let mut invoke = Command::new(EXE);
    invoke.args(["invoke", "hello", "--api", "127.0.0.1:1"]).envs(variables.map(|variable| (variable, "")));
    let ended = timeout(TIMEOUT, invoke.output()).await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&ended.stderr).contains("no node answers at"), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_minds_its_own_variables_only_and_names_those_that_are_wrong() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new("a", root.path());
    let start = |variable: &str, value: &[u8]| {
        let mut node = Command::new(EXE);
        node.arg("start").args(member.arguments(&[])).env(variable, OsStr::from_bytes(value));
        node.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap()
    };
    for (variable, value, said) in [
        ("ONRUSH_LOG", &b"verbose"[..], "expected off, error, warn, info, debug or trace"),
        ("ONRUSH_ZONE", b"caf\xe9", "ONRUSH_ZONE: is not text"),
    ] {
        let ended = timeout(TIMEOUT, start(variable, value).wait_with_output()).await.unwrap().unwrap();
        let log = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.code() == Some(2) && log.contains(said), "{ended:?}");
    }
    // The bytes are no text, and the name is nearly that of a setting.
    let mut node = start("ONRUSH_SEED", b"caf\xe9");
    let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
    while timeout(TIMEOUT, lines.next_line()).await.unwrap().unwrap().expect("it serves") != "ready" {}
    kill_process(Pid::from_raw(node.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
    let ended = timeout(TIMEOUT, node.wait_with_output()).await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&ended.stderr).contains("is ONRUSH_SEEDS meant?"), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_json_log_has_only_json_lines_also_for_the_warning_of_insecure() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new("a", root.path());
    let mut node = Command::new(EXE);
    node.arg("start").args(member.arguments(&[])).env("ONRUSH_LOG_FORMAT", "json").env("ONRUSH_LOG", "info");
    let mut node = node.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
    while timeout(TIMEOUT, lines.next_line()).await.unwrap().unwrap().expect("it serves") != "ready" {}
    kill_process(Pid::from_raw(node.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
    let ended = timeout(TIMEOUT, node.wait_with_output()).await.unwrap().unwrap();
    let log = String::from_utf8_lossy(&ended.stderr);
    assert!(log.contains("--insecure disables encryption"), "{log}");
    for line in log.lines() {
        assert!(serde_json::from_str::<serde_json::Value>(line).is_ok(), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_misspelt_function_causes_a_warning_where_it_is_no_error() {
    let cluster = Cluster::start(EXE, 1).await;
    let hello = guests::component("hello").display().to_string();
    let manifest = format!(
        "[function.job]\nsource = {hello:?}\non-success = 'notify'\non-failure = 'notfy'\n\
         [function.notify]\nsource = {hello:?}\n"
    );
    std::fs::write(cluster.root().join("onrush.toml"), manifest).unwrap();
    let warning = "there is no function notfy.default. Did you mean notify?";

    let up = cluster.onrush(0, &["up", "-f", cluster.root().to_str().unwrap()]).await;
    assert!(up.code == 0 && up.stderr.contains(&format!("on-failure: {warning}")), "{up:?}");
    assert!(!up.stderr.contains("on-success"), "{up:?}");

    for (function, is_missing) in [("notfy", true), ("notify", false)] {
        let redrive = cluster.onrush(0, &["dlq", "redrive", function]).await;
        assert_eq!((redrive.code, redrive.stderr.contains("no function")), (0, is_missing), "{redrive:?}");
    }
}

/// Answers each request as a proxy without a node behind it does: HTTP/2 (RFC 9113) with a page.
async fn answer_502(mut connection: TcpStream) -> std::io::Result<()> {
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    let frame = |kind: u8, flags: u8, stream: u32, body: &[u8]| {
        let length = u32::try_from(body.len()).expect("a short frame").to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), body].concat()
    };
    connection.read_exact(&mut [0; 24]).await?;
    connection.write_all(&frame(SETTINGS, 0, 0, b"")).await?;
    loop {
        let mut head = [0; 9];
        connection.read_exact(&mut head).await?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        connection.read_exact(&mut vec![0; usize::try_from(length).expect("a short frame")]).await?;
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        match (head[3], head[4]) {
            (SETTINGS, 0) => connection.write_all(&frame(SETTINGS, 1, 0, b"")).await?,
            (HEADERS, _) => {
                // `:status: 502`, as HPACK (RFC 7541) writes it.
                let reply =
                    [frame(HEADERS, 4, stream, b"\x48\x03502"), frame(0, 1, stream, b"<html>Bad Gateway</html>")];
                connection.write_all(&reply.concat()).await?;
            }
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_without_a_node_behind_it_is_not_taken_for_a_private_cluster() {
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let api = proxy.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((connection, _)) = proxy.accept().await {
            tokio::spawn(answer_502(connection));
        }
    });
    let refused = process::run(EXE.as_ref(), &["list", "-o", "json", "--api", &api]).await;
    let error: serde_json::Value = serde_json::from_str(&refused.stderr).unwrap();
    assert_eq!((refused.code, &error["code"]), (1, &"unavailable".into()), "{error}");
    assert!(error["message"].as_str().unwrap().contains("a proxy answered with HTTP status 502"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn shells_complete_every_verb_that_people_use() {
    for shell in ["bash", "zsh", "fish"] {
        let script = process::run(EXE.as_ref(), &["completion", shell]).await.success();
        assert!(["rotate-keys", "data-dir", "reset"].iter().all(|word| script.contains(word)), "{shell}");
        assert!(!script.contains("compile-component"), "{shell}: that one is for nodes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_call_does_not_overwrite_its_output_file() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    cluster.deploy(0, "hostile", "hostile", &[]).await;
    let file = cluster.root().join("reply");
    let name = file.display().to_string();
    std::fs::write(&file, "an earlier reply").unwrap();
    for path in ["/trap", "/half-then-trap"] {
        let failed = cluster.onrush(0, &["invoke", "hostile", "-p", path, "-o", &name]).await;
        assert!(failed.code == 1 && failed.stdout.is_empty() && !failed.stderr.is_empty(), "{failed:?}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "an earlier reply", "{path}");
    }
    cluster.onrush(0, &["invoke", "hello", "-o", &name]).await.success();
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "Hello from Onrush!\n");
    let left = std::fs::read_dir(cluster.root()).unwrap().flatten().map(|entry| entry.path());
    let left: Vec<_> = left.filter(|path| path.extension().is_some_and(|kind| kind == "part")).collect();
    assert!(left.is_empty(), "{left:?}");
}
