//! Secrets: functions get those that they name, and no file, log or API reply contains their values.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use onrush_tests::{
    cluster::{Member, TIMEOUT},
    guests,
    private::{all_alive, member, onrush, start},
    process, wait,
};
use onrush_trust::{Token, build_client_network};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::EXE;

/// Unique values, to search for.
const FIRST: &str = "first-value-7f3a9c0e5d";
const SECOND: &str = "second-value-b81e44d2fa";

const PROGRAM: &str = r#"while ask GET next ''; do ask POST "$id/response" "{\"statusCode\":200,\"body\":\"$S3_KEY\"}"; done
"#;

fn admin_token(member: &Member) -> String {
    std::fs::read_to_string(member.dir().join("admin-token")).unwrap().trim().to_owned()
}

/// The node's private keys.
fn read_keys(member: &Member) -> serde_json::Value {
    serde_json::from_slice(&std::fs::read(member.dir().join("trust.json")).unwrap()).unwrap()
}

/// Calls a function until its reply contains this text.
async fn await_reply_with(node: &Member, admin: &str, call: &[&str], text: &str) {
    let contains_text = async || {
        let reply = onrush(node, admin, &[&["invoke"], call].concat()).await;
        if reply.stdout.contains(text) { Ok(()) } else { Err(format!("{reply:?}")) }
    };
    wait::until(text, TIMEOUT, contains_text).await;
}

/// Sends a `GET` to the REST API. Returns the reply with its headers.
async fn get(node: &Member, admin: &str, path: &str) -> String {
    let network = build_client_network(admin.parse::<Token>().unwrap().authority).unwrap();
    let address = node.api().replace("http://", "").parse().unwrap();
    let mut connection = network.connect(address).await.unwrap();
    let head = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\nauthorization: Bearer {admin}\r\n\r\n");
    connection.write_all(head.as_bytes()).await.unwrap();
    connection.flush().await.unwrap();
    let mut reply = Vec::new();
    // The server may close the connection without a TLS `close_notify`.
    let _complete = connection.read_to_end(&mut reply).await.is_ok();
    String::from_utf8_lossy(&reply).into_owned()
}

/// Finds files below a folder that contain any of these values. Skips files named `except`.
fn find_files_with(folder: &Path, values: &[&[u8]], except: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let kind = entry.file_type().unwrap();
        if kind.is_dir() {
            found.extend(find_files_with(&path, values, except));
        } else if kind.is_file() && !path.ends_with(except) {
            // RocksDB may delete files meanwhile.
            let bytes = std::fs::read(&path).unwrap_or_default();
            let contains = |value: &&&[u8]| bytes.windows(value.len()).any(|window| window == **value);
            found.extend(values.iter().find(contains).map(|value| format!("{}: {value:?}", path.display())));
        }
    }
    found
}

/// Starts a private cluster of three nodes that can run programs. Returns the nodes, the seed list and the
/// administrator's token.
async fn start_three_nodes(root: &Path) -> ([Member; 3], Vec<String>, String) {
    std::fs::write(root.join("onrush-node.toml"), "process-isolation = \"none\"\n").unwrap();
    let mut nodes = ["n1", "n2", "n3"].map(|name| member(EXE, name, root));
    let seeds = vec![nodes[0].peer()];
    start(&mut nodes[0], &seeds, None);
    nodes[0].running().ready(TIMEOUT).await;
    let admin = admin_token(&nodes[0]);
    let join = nodes[0].dir().join("join-token");
    for node in &mut nodes[1..] {
        start(node, &seeds, Some(&join));
        node.running().ready(TIMEOUT).await;
    }
    all_alive(&nodes[0], &admin, 3).await;
    (nodes, seeds, admin)
}

/// Checks that data directories, logs, API replies, metrics and a backup contain neither secret values nor keys.
async fn check_for_leaks(root: &Path, node: &Member, admin: &str, keys: [&serde_json::Value; 2]) {
    let backup = root.join("backup.onrush").display().to_string();
    onrush(node, admin, &["backup", &backup]).await.success();
    let [old, new] = keys.map(|key| key.as_str().unwrap());
    let decoded = [old, new].map(|key| URL_SAFE_NO_PAD.decode(key).unwrap());
    let values = [FIRST.as_bytes(), SECOND.as_bytes(), &decoded[0], &decoded[1], old.as_bytes(), new.as_bytes()];
    assert_eq!(find_files_with(root, &values, "trust.json"), Vec::<String>::new());
    assert_eq!(
        find_files_with(root, &values[5..], "nothing").len(),
        3,
        "the search must find the key where it belongs: in one file per node"
    );
    for command in [
        &["secret", "list", "-o", "json"][..],
        &["describe", "component", "-o", "json"],
        &["describe", "program"],
        &["list", "-o", "json"],
        &["logs", "program"],
        &["logs", "component"],
    ] {
        let output = onrush(node, admin, command).await.success();
        assert!(!output.contains(FIRST) && !output.contains(SECOND), "{output}");
    }
    for (path, expected) in [("/metrics", "onrush_"), ("/v1/secrets", "S3_KEY"), ("/v1/functions", "s3-key")] {
        let output = get(node, admin, path).await;
        assert!(output.contains(expected) && !output.contains(FIRST) && !output.contains(SECOND), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_reach_only_the_functions_that_name_them() {
    let root = tempfile::tempdir().unwrap();
    let (mut nodes, seeds, admin) = start_three_nodes(root.path()).await;
    let outside = tempfile::tempdir().unwrap();
    let file = |content: &str| {
        let file = outside.path().join("value");
        std::fs::write(&file, format!("{content}\n")).unwrap();
        format!("@{}", file.display())
    };
    let package = outside.path().join("package");
    std::fs::create_dir(&package).unwrap();
    std::fs::write(package.join("bootstrap"), format!("{}{PROGRAM}", guests::BASH)).unwrap();
    let component = guests::component("hostile").display().to_string();
    let package = package.display().to_string();
    let wasm = ["deploy", "component", "--wasm", &component, "--secret", "s3-key"];
    let refused = onrush(&nodes[1], &admin, &wasm).await;
    assert!(refused.code == 1 && refused.stderr.contains("onrush secret set s3-key"), "{refused:?}");
    onrush(&nodes[1], &admin, &["secret", "set", "s3-key", &file(FIRST)]).await.success();
    onrush(&nodes[1], &admin, &wasm).await.success();
    onrush(&nodes[0], &admin, &["deploy", "program", "--process", &package, "--secret", "s3-key"]).await.success();
    onrush(&nodes[0], &admin, &["deploy", "plain", "--wasm", &component]).await.success();
    for node in &nodes {
        await_reply_with(node, &admin, &["component", "-p", "/env"], &format!("(\"S3_KEY\", \"{FIRST}\")")).await;
        await_reply_with(node, &admin, &["program"], FIRST).await;
    }
    let plain = onrush(&nodes[2], &admin, &["invoke", "plain", "-p", "/env"]).await.success();
    assert_eq!(plain.trim(), r#"[("ONRUSH_STATE_URL", "http://state.onrush.internal/v1")]"#);
    let refused = onrush(&nodes[2], &admin, &["secret", "remove", "s3-key"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("component, program"), "{refused:?}");

    // A new value takes effect without a deploy.
    onrush(&nodes[2], &admin, &["secret", "set", "s3-key", &file(SECOND)]).await.success();
    await_reply_with(&nodes[0], &admin, &["component", "-p", "/env"], SECOND).await;
    await_reply_with(&nodes[0], &admin, &["program"], SECOND).await;

    // Keys are rotated while a node is down; it gets the new key when it returns.
    let old = read_keys(&nodes[0])["gossip"].clone();
    nodes[2].kill().await;
    let rotated = onrush(&nodes[1], &admin, &["cluster", "rotate-keys", "-o", "json"]).await.json();
    assert_eq!(rotated["secrets"], 1, "{rotated}");
    let new = read_keys(&nodes[0]);
    assert!(new["gossip"] != old && new["gossip_too"].is_null(), "the old key must be deleted");
    assert_eq!((&read_keys(&nodes[1])["gossip"], &read_keys(&nodes[2])["gossip"]), (&new["gossip"], &old));
    start(&mut nodes[2], &seeds, None);
    nodes[2].running().ready(TIMEOUT).await;
    all_alive(&nodes[0], &admin, 3).await;
    all_alive(&nodes[2], &admin, 3).await;
    assert_eq!(read_keys(&nodes[2])["gossip"], new["gossip"]);
    await_reply_with(&nodes[2], &admin, &["component", "-p", "/env"], SECOND).await;
    check_for_leaks(root.path(), &nodes[0], &admin, [&old, &new["gossip"]]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_backup_has_secret_values_only_with_the_old_keys() {
    let root = tempfile::tempdir().unwrap();
    let mut node = member(EXE, "n1", root.path());
    let seeds = [node.peer()];
    start(&mut node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    let admin = admin_token(&node);
    let component = guests::component("hostile").display().to_string();
    onrush(&node, &admin, &["secret", "set", "s3-key", "--value", FIRST]).await.success();
    onrush(&node, &admin, &["deploy", "f", "--wasm", &component, "--secret", "s3-key"]).await.success();
    let backup = root.path().join("backup.onrush").display().to_string();
    onrush(&node, &admin, &["backup", &backup]).await.success();
    let keys = root.path().join("old-trust.json").display().to_string();
    std::fs::copy(node.dir().join("trust.json"), &keys).unwrap();
    node.kill().await;
    node.wipe().await;

    let without = root.path().join("without").display().to_string();
    let restore = |dir, more: &[&str]| {
        let arguments = [&["restore", &backup, "--data-dir", dir, "--name", "n1"], more].concat();
        let arguments: Vec<_> = arguments.into_iter().map(str::to_owned).collect();
        async move { process::run(EXE.as_ref(), &arguments.iter().map(String::as_str).collect::<Vec<_>>()).await }
    };
    let lost = restore(&without, &[]).await;
    assert!(lost.code == 0 && lost.stderr.contains("s3-key.default"), "{lost:?}");
    let foreign = format!("{without}/trust.json");
    let dir = node.dir().display().to_string();
    let refused = restore(&dir, &["--keys", &foreign]).await;
    assert!(refused.code == 1 && refused.stderr.contains("s3-key.default"), "{refused:?}");

    let kept = restore(&dir, &["--keys", &keys, "-o", "json"]).await.json();
    assert_eq!(kept["lost_secrets"], serde_json::json!([]));
    start(&mut node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    let admin = admin_token(&node);
    await_reply_with(&node, &admin, &["f", "-p", "/env"], FIRST).await;
    assert_ne!(
        read_keys(&node)["gossip"],
        serde_json::from_slice::<serde_json::Value>(&std::fs::read(&keys).unwrap()).unwrap()["gossip"]
    );
}
