//! A private cluster, which is the default: connections are encrypted, and nodes and clients need credentials.

use std::process::Stdio;

use onrush_tests::{
    cluster::{Member, TIMEOUT},
    guests,
    private::{all_alive, member, onrush, start},
    process::{self, NodeProcess, Output},
    wait,
};
use onrush_trust::{Token, build_client_network};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    net::TcpListener,
    process::{Child, ChildStdout, Command},
    time::timeout,
};

use crate::EXE;

/// Calls a function over TLS and returns the status. `cluster_token` identifies the cluster's certificate authority.
async fn call(node: &Member, cluster_token: &str, token: Option<&str>) -> u16 {
    let network = build_client_network(cluster_token.parse::<Token>().unwrap().authority).unwrap();
    let address = node.gateway().replace("http://", "").parse().unwrap();
    let mut connection = network.connect(address).await.unwrap();
    let token = token.map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
    let request = format!("GET /function/hello HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{token}\r\n");
    connection.write_all(request.as_bytes()).await.unwrap();
    connection.flush().await.unwrap();
    let mut reply = Vec::new();
    // The server may close the connection without a TLS `close_notify`.
    let _complete = connection.read_to_end(&mut reply).await.is_ok();
    String::from_utf8_lossy(&reply).split(' ').nth(1).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_need_a_join_token_and_clients_an_access_token() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2", "n3", "n4"].map(|name| member(EXE, name, root.path()));
    let seeds = [nodes[0].peer()];
    start(&mut nodes[0], &seeds, None);
    let addresses = nodes[0].running().ready(TIMEOUT).await;
    assert!(addresses.iter().any(|line| line.starts_with("api https://")), "{addresses:?}");
    let files = ["admin-token", "join-token"].map(|name| nodes[0].dir().join(name));
    let admin = std::fs::read_to_string(&files[0]).unwrap().trim().to_owned();

    start(&mut nodes[3], &seeds, None);
    assert_ne!(nodes[3].running().ended(TIMEOUT).await, 0);
    let log = nodes[3].running().log();
    assert!(log.contains("--join-token"), "{log}");
    for node in &mut nodes[1..3] {
        start(node, &seeds, Some(&files[1]));
        node.running().ready(TIMEOUT).await;
    }
    all_alive(&nodes[1], &admin, 3).await;

    let hello = guests::component("hello").display().to_string();
    onrush(&nodes[1], &admin, &["deploy", "hello", "--wasm", &hello]).await.success();
    assert!(onrush(&nodes[2], &admin, &["invoke", "hello"]).await.success().contains("Hello"));
    let create = ["token", "create", "site", "--allow", "default:invoke"];
    let site = onrush(&nodes[2], &admin, &create).await.success();
    let other = onrush(&nodes[0], &admin, &["token", "create", "other", "--allow", "shop:invoke"]).await.success();
    let site = site.trim();
    let other = other.trim();
    for node in &nodes[..3] {
        // Tokens take a moment to reach the other nodes.
        wait::until("the new tokens", TIMEOUT, async || match call(node, &admin, Some(site)).await {
            200 => Ok(()),
            other => Err(other.to_string()),
        })
        .await;
        assert_eq!(call(node, &admin, None).await, 401);
    }
    assert_eq!(call(&nodes[0], &admin, Some(other)).await, 403);
    let refused = onrush(&nodes[0], site, &["deploy", "hello", "--wasm", &hello]).await;
    assert!(refused.code == 1 && refused.stderr.contains("allows deploy in no namespace"), "{refused:?}");
    let plain = process::run(EXE.as_ref(), &["list", "--api", &nodes[0].api()]).await;
    assert!(plain.code == 1 && plain.stderr.contains("--token"), "{plain:?}");

    // A member restarts without a token. A revoked token is refused.
    nodes[1].kill().await;
    start(&mut nodes[1], &seeds, None);
    nodes[1].running().ready(TIMEOUT).await;
    all_alive(&nodes[0], &admin, 3).await;
    onrush(&nodes[0], &admin, &["token", "revoke", "site"]).await.success();
    assert_eq!(call(&nodes[0], &admin, Some(site)).await, 401);

    nodes[2].kill().await;
    let mut insecure = nodes[2].private(&seeds, None);
    insecure.push("--insecure".to_owned());
    let mut mixed = NodeProcess::start(EXE.as_ref(), &insecure, &nodes[2].log_path());
    assert_ne!(mixed.ended(TIMEOUT).await, 0);
    assert!(mixed.log().contains("belongs to a private cluster"), "{}", mixed.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_the_control_role_renew_certificates_through_others() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2"].map(|name| member(EXE, name, root.path()));
    let seeds = [nodes[0].peer()];
    start(&mut nodes[0], &seeds, None);
    nodes[0].running().ready(TIMEOUT).await;
    let admin = std::fs::read_to_string(nodes[0].dir().join("admin-token")).unwrap().trim().to_owned();
    let mut arguments = nodes[1].private(&seeds, Some(&nodes[0].dir().join("join-token")));
    arguments.extend(["--roles", "gateway,worker"].map(str::to_owned));
    nodes[1].process = Some(NodeProcess::start(EXE.as_ref(), &arguments, &nodes[1].log_path()));
    nodes[1].running().ready(TIMEOUT).await;
    let keys = || serde_json::from_slice::<Value>(&std::fs::read(nodes[1].dir().join("trust.json")).unwrap()).unwrap();
    // The certificate from joining has an unknown age, so the node renews it at once.
    wait::until("a renewed certificate", TIMEOUT, async || match &keys()["signed"] {
        Value::Null => Err(std::fs::read_to_string(nodes[1].log_path()).unwrap()),
        _ => Ok(()),
    })
    .await;
    assert!(keys()["authority_key"].is_null());
    all_alive(&nodes[0], &admin, 2).await;
    onrush(&nodes[1], &admin, &["list"]).await.success();
    // Without the authority's key it could not admit nodes to a cluster of its own.
    nodes[1].kill().await;
    let dir = nodes[1].dir().display().to_string();
    let refused = process::run(EXE.as_ref(), &["recover", "--data-dir", &dir, "--yes"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("role control"), "{refused:?}");
}

/// Starts the first node, which forms a cluster. Returns the seed list and the administrator's token.
async fn form_cluster(nodes: &mut [Member]) -> ([String; 1], String) {
    let seeds = [nodes[0].peer()];
    start(&mut nodes[0], &seeds, None);
    nodes[0].running().ready(TIMEOUT).await;
    let admin = std::fs::read_to_string(nodes[0].dir().join("admin-token")).unwrap().trim().to_owned();
    (seeds, admin)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_removed_while_down_exits_and_can_rejoin_as_a_new_one() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2"].map(|name| member(EXE, name, root.path()));
    let (seeds, admin) = form_cluster(&mut nodes).await;
    let token = nodes[0].dir().join("join-token");
    start(&mut nodes[1], &seeds, Some(&token));
    nodes[1].running().ready(TIMEOUT).await;
    all_alive(&nodes[0], &admin, 2).await;
    // Both of two voters are needed for a majority, so the node has to lose its vote before it stops.
    onrush(&nodes[0], &admin, &["cluster", "set", "voters=1"]).await.success();
    onrush(&nodes[0], &admin, &["node", "cordon", "n2"]).await.success();
    let has_one_voter = async || {
        let status = onrush(&nodes[0], &admin, &["cluster", "status", "-o", "json"]).await.json();
        let voters = status["nodes"].as_array().unwrap().iter().filter(|node| node["voter"] == true);
        if voters.map(|node| &node["name"]).eq(["n1"]) { Ok(()) } else { Err(status.to_string()) }
    };
    wait::until("a single voter", TIMEOUT, has_one_voter).await;
    nodes[1].kill().await;
    onrush(&nodes[0], &admin, &["node", "remove", "n2"]).await.success();
    start(&mut nodes[1], &seeds, None);
    assert_ne!(nodes[1].running().ended(TIMEOUT).await, 0);
    let log = nodes[1].running().log();
    assert!(log.contains("was removed from the cluster"), "{log}");
    nodes[1].wipe().await;
    // A token in the data directory is found without an option.
    std::fs::create_dir_all(nodes[1].dir()).unwrap();
    std::fs::copy(&token, nodes[1].dir().join("join-token")).unwrap();
    start(&mut nodes[1], &seeds, None);
    nodes[1].running().ready(TIMEOUT).await;
    all_alive(&nodes[0], &admin, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_cluster_of_two_survives_the_removal_of_its_leader() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2"].map(|name| member(EXE, name, root.path()));
    let (seeds, admin) = form_cluster(&mut nodes).await;
    let token = nodes[0].dir().join("join-token");
    start(&mut nodes[1], &seeds, Some(&token));
    nodes[1].running().ready(TIMEOUT).await;
    all_alive(&nodes[1], &admin, 2).await;
    onrush(&nodes[1], &admin, &["node", "remove", "n1"]).await.success();
    assert_ne!(nodes[0].running().ended(TIMEOUT).await, 0);
    let hello = guests::component("hello").display().to_string();
    onrush(&nodes[1], &admin, &["deploy", "hello", "--wasm", &hello]).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_private_cluster_admits_new_nodes() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2"].map(|name| member(EXE, name, root.path()));
    let (seeds, admin) = form_cluster(&mut nodes).await;
    nodes[0].kill().await;
    let dir = nodes[0].dir().display().to_string();
    process::run(EXE.as_ref(), &["recover", "--data-dir", &dir, "--yes"]).await.success();
    start(&mut nodes[0], &seeds, None);
    nodes[0].running().ready(TIMEOUT).await;
    let token = nodes[0].dir().join("join-token");
    start(&mut nodes[1], &seeds, Some(&token));
    nodes[1].running().ready(TIMEOUT).await;
    // It signs its next certificate itself, with the authority of the old cluster, and uses it from the next start on.
    let is_renewed = async || {
        let keys: Value = serde_json::from_slice(&std::fs::read(nodes[1].dir().join("trust.json")).unwrap()).unwrap();
        if keys["signed"].is_null() { Err("it still has the first one".to_owned()) } else { Ok(()) }
    };
    wait::until("a renewed certificate", TIMEOUT, is_renewed).await;
    nodes[1].kill().await;
    start(&mut nodes[1], &seeds, None);
    nodes[1].running().ready(TIMEOUT).await;
    let hello = guests::component("hello").display().to_string();
    onrush(&nodes[1], &admin, &["deploy", "hello", "--wasm", &hello]).await.success();
}

/// Starts an identity provider. Returns its URL, and a function that signs tokens.
async fn start_identity_provider() -> (String, impl Fn(&Value) -> String) {
    // A key for tests only.
    let key = include_bytes!("../../crates/filters/src/filter/auth/keys/ec.pem");
    let key = jsonwebtoken::EncodingKey::from_ec_pem(key).unwrap();
    let keys = json!({ "keys": [onrush_jwt::testing::public_jwk(&key).unwrap()] });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let discovery = json!({ "issuer": url, "jwks_uri": format!("{url}/keys") });
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            let mut request = vec![0; 4_096];
            let length = connection.read(&mut request).await.unwrap();
            let text = if request[..length].starts_with(b"GET /keys ") { &keys } else { &discovery }.to_string();
            let reply = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{text}", text.len());
            connection.write_all(reply.as_bytes()).await.unwrap();
        }
    });
    let header = jsonwebtoken::Header::new(jsonwebtoken::Algorithm::ES256);
    (url, move |claims: &Value| onrush_jwt::testing::sign(&header, claims, &key).unwrap())
}

/// Follows the audit log.
fn follow_audit_log(node: &Member, token: &str) -> (Child, Lines<BufReader<ChildStdout>>) {
    let mut follower = Command::new(EXE);
    follower.args(["audit", "--follow", "-o", "json", "--api", &node.api(), "--token", token]);
    let mut follower = follower.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    (follower, lines)
}

/// Waits for the next line that contains this text.
async fn next_line_with(lines: &mut Lines<BufReader<ChildStdout>>, text: &str) -> String {
    loop {
        let line = timeout(TIMEOUT, lines.next_line()).await.expect(text);
        let line = line.unwrap().expect("the log is followed until the command is ended");
        if line.contains(text) {
            return line;
        }
    }
}

/// Settings that accept tokens of this identity provider.
fn oidc_settings(issuer: &str) -> String {
    format!(
        "[access.oidc]\nissuer = {issuer:?}\naudience = \"onrush\"\nname = \"email\"\n\
         [[access.oidc.rules]]\nclaim = \"groups\"\nvalue = \"shop\"\nallow = [\"default:deploy+invoke\", \"*:read\"]\n\
         [[access.oidc.rules]]\nclaim = \"groups\"\nvalue = \"root\"\nallow = [\"*:admin\"]\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn oidc_users_have_access_by_group_and_changes_are_audited() {
    let root = tempfile::tempdir().unwrap();
    let (issuer, sign) = start_identity_provider().await;
    std::fs::write(root.path().join("onrush-node.toml"), oidc_settings(&issuer)).unwrap();
    let mut nodes = ["n1", "n2"].map(|name| member(EXE, name, root.path()));
    let (seeds, admin) = form_cluster(&mut nodes).await;
    let admin = admin.as_str();
    let join_token = nodes[0].dir().join("join-token");
    start(&mut nodes[1], &seeds, Some(&join_token));
    nodes[1].running().ready(TIMEOUT).await;
    // The audit log merges the lines of all nodes that this one sees.
    all_alive(&nodes[0], admin, 2).await;

    let expires = jsonwebtoken::get_current_timestamp() + 600;
    let ann = sign(
        &json!({ "iss": issuer, "aud": "onrush", "exp": expires, "email": "ann@example.com", "groups": ["shop"] }),
    );
    let bob = sign(&json!({ "iss": issuer, "aud": "elsewhere", "exp": expires, "groups": ["shop"] }));
    let ca = nodes[0].dir().join("ca.pem").display().to_string();
    let by =
        async |token: &str, arguments: &[&str]| onrush(&nodes[0], token, &[arguments, &["--ca", &ca]].concat()).await;
    wait::until("the provider's keys", TIMEOUT, async || match by(&ann, &["list"]).await {
        Output { code: 0, .. } => Ok(()),
        other => Err(other.stderr),
    })
    .await;
    let hello = guests::component("hello").display().to_string();
    by(&ann, &["deploy", "hello", "--wasm", &hello]).await.success();
    assert_eq!(call(&nodes[0], admin, Some(&ann)).await, 200);
    assert!(by(&ann, &["token", "list"]).await.stderr.contains("does not allow *:admin"));
    assert!(by(&bob, &["remove", "hello"]).await.stderr.contains("another audience"));
    assert_eq!(call(&nodes[0], admin, Some(&bob)).await, 401);
    let without_ca = onrush(&nodes[0], &ann, &["list"]).await;
    assert!(without_ca.code == 2 && without_ca.stderr.contains("--ca"), "{without_ca:?}");

    let (_follower, mut followed) = follow_audit_log(&nodes[0], admin);
    next_line_with(&mut followed, "deploy").await;
    let create = ["token", "create", "site", "--allow", "default:invoke", "--rate", "1/h"];
    let site = onrush(&nodes[1], admin, &create).await.success();
    let line = next_line_with(&mut followed, "token create").await;
    assert!(line.contains("\"n2\"") && line.contains("site"), "a change on another node: {line}");
    assert_eq!(call(&nodes[1], admin, Some(site.trim())).await, 200);
    assert_eq!(call(&nodes[1], admin, Some(site.trim())).await, 429);

    let log = onrush(&nodes[0], admin, &["audit", "-o", "json"]).await.success();
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let seen = lines.map(|line| ["node", "who", "change", "on", "outcome"].map(|name| line[name].clone()));
    let seen: Vec<_> = seen.map(|line| json!(line)).collect();
    for expected in [
        json!(["n1", "oidc:ann@example.com", "deploy", "default/hello", "done"]),
        json!(["n1", null, null, null, "unauthenticated"]),
        json!(["n2", "token:admin", "token create", "site", "done"]),
    ] {
        assert_eq!(seen.iter().filter(|line| **line == expected).count(), 1, "{expected}: {log}");
    }
    assert!(!log.contains(site.trim().split('.').nth(2).unwrap()));

    let eve = sign(
        &json!({ "iss": issuer, "aud": "onrush", "exp": expires, "email": "eve@example.com", "groups": ["root"] }),
    );
    check_revoking_the_last_admin_token(&nodes[0], admin, &eve, &ca).await;
}

/// The last administrator token can be revoked only by an administrator who does not need it.
async fn check_revoking_the_last_admin_token(node: &Member, admin: &str, oidc_token: &str, ca: &str) {
    let refused = onrush(node, admin, &["token", "revoke", "admin"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("the only token"), "{refused:?}");
    onrush(node, oidc_token, &["token", "revoke", "admin", "--ca", ca]).await.success();
    onrush(node, oidc_token, &["token", "list", "--ca", ca]).await.success();
}
