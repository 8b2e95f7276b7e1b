//! The gateway with the operator's own certificate, as curl sees it.

use std::{fs, path::Path};

use onrush_tests::{
    cluster::{Cluster, Member, TIMEOUT},
    private, process, wait,
};

use crate::EXE;

/// A certificate for `localhost`, its key and its authority.
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/wasm/tests/wasm/tls");

fn tls_settings(chain: &str) -> String {
    format!("tls-cert = '{chain}'\ntls-key = '{FIXTURES}/server.key'\n")
}

/// Sends a request to the node's gateway, whatever the URL's host is. Returns the body and then the HTTP version.
async fn curl(node: &Member, authority: &str, request: &[&str]) -> String {
    curl_at(&node.gateway(), authority, request).await
}

async fn curl_at(listener: &str, authority: &str, request: &[&str]) -> String {
    let target = format!("::{}", listener.rsplit('/').next().unwrap());
    let options = ["-fsS", "--noproxy", "*", "--connect-to", &target, "--cacert", authority, "-w", "%{http_version}"];
    process::run(Path::new("curl"), &[options.as_slice(), request].concat()).await.success()
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_see_the_scheme_of_the_client_and_a_broken_renewal_is_logged() {
    let dir = tempfile::tempdir().unwrap();
    let chain = dir.path().join("fullchain.pem").display().to_string();
    fs::copy(format!("{FIXTURES}/server.pem"), &chain).unwrap();
    let mut cluster = Cluster::start_with(EXE, 1, &tls_settings(&chain)).await;
    cluster.deploy(0, "links", "links", &["--store", "links"]).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    assert!(cluster.onrush(0, &["invoke", "hello"]).await.success().contains("Hello"));

    fs::write(&chain, "not a certificate").unwrap();
    let node = cluster.members[0].running();
    wait::until("the reason in the log", TIMEOUT, async || {
        let log = node.log();
        if log.contains("fullchain.pem: contains no certificate") { Ok(()) } else { Err(log) }
    })
    .await;

    let authority = format!("{FIXTURES}/ca.pem");
    for (url, version) in [("https://localhost/function/links", "\n2"), ("http://localhost/function/links", "\n1.1")] {
        let link = curl(&cluster.members[0], &authority, &["-d", "https://example.com", url]).await;
        assert!(link.starts_with(url) && link.ends_with(version), "{link}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_node_serves_clients_of_both_authorities() {
    let root = tempfile::tempdir().unwrap();
    let settings = tls_settings(&format!("{FIXTURES}/server.pem")) + "tls-api = true\n";
    fs::write(root.path().join("onrush-node.toml"), settings).unwrap();
    let mut node = private::member(EXE, "n1", root.path());
    let seeds = [node.peer()];
    private::start(&mut node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    curl(&node, &format!("{FIXTURES}/ca.pem"), &["https://localhost/healthz"]).await;
    curl(&node, &node.dir().join("ca.pem").display().to_string(), &["https://127.0.0.1/healthz"]).await;
    curl_at(&node.api(), &format!("{FIXTURES}/ca.pem"), &["https://localhost/ui/"]).await;
    curl_at(&node.api(), &node.dir().join("ca.pem").display().to_string(), &["https://127.0.0.1/ui/"]).await;
    let admin = fs::read_to_string(node.dir().join("admin-token")).unwrap();
    private::all_alive(&node, admin.trim(), 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_insecure_node_prints_https_only_for_its_gateway() {
    let mut cluster = Cluster::new(EXE, 1, &tls_settings(&format!("{FIXTURES}/server.pem")));
    cluster.launch(0);
    let addresses = cluster.members[0].running().ready(TIMEOUT).await;
    assert!(addresses[0].starts_with("gateway https://") && addresses[1].starts_with("api http://"), "{addresses:?}");
}
