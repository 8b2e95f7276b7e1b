//! A node whose peer port cannot be reached misses changes, while it gossips and reaches all other nodes.

use std::fs;

use onrush_tests::{Cluster, cluster::TIMEOUT, guests, stores::wait_for_voters, wait};
use reqwest::Method;
use serde_json::Value;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_util::task::AbortOnDropHandle;

use crate::EXE;

/// The lagging node announces this address, and listens on 127.0.0.1.
const RELAY_HOST: &str = "127.0.0.3";

/// The index of the lagging node.
const LAGGING: usize = 2;

/// Passes connections to the lagging node's peer port, until it is dropped.
async fn relay(cluster: &Cluster) -> AbortOnDropHandle<()> {
    let peer = cluster.members[LAGGING].peer();
    let listener = TcpListener::bind(peer.replace("127.0.0.1", RELAY_HOST)).await.unwrap();
    AbortOnDropHandle::new(tokio::spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut client, _)) = listener.accept().await {
            let Ok(mut node) = TcpStream::connect(&peer).await else { continue };
            for stream in [&client, &node] {
                stream.set_nodelay(true).unwrap();
            }
            connections.spawn(async move { copy_bidirectional(&mut client, &mut node).await });
        }
    }))
}

async fn send(cluster: &Cluster, method: Method, url: &str) -> (u16, String) {
    let body = if method == Method::PUT { "value" } else { "" };
    let reply = cluster.http.request(method, url).body(body).send().await.unwrap();
    (reply.status().as_u16(), reply.text().await.unwrap())
}

async fn wait_for_status(cluster: &Cluster, method: Method, url: &str, expected: u16) -> String {
    let has_status = async || match send(cluster, method.clone(), url).await {
        (status, body) if status == expected => Ok(body),
        other => Err(format!("{other:?}")),
    };
    wait::until(&format!("{expected} from {url}"), TIMEOUT, has_status).await.0
}

async fn deploy(cluster: &Cluster, more: &str) {
    let file = cluster.root().join("onrush.toml");
    fs::write(&file, format!("[function.echo]\nsource = {:?}\n{more}", guests::component("echo"))).unwrap();
    cluster.onrush(0, &["up", "-f", file.to_str().unwrap()]).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_is_behind_says_so_and_answers_from_current_nodes() {
    let mut cluster = Cluster::start(EXE, 2).await;
    cluster.launch_new("n3", &["--roles", "gateway,control", "--advertise", RELAY_HOST]);
    let link = relay(&cluster).await;
    cluster.members[LAGGING].running().ready(TIMEOUT).await;
    let current = cluster.members[0].api();
    let api = cluster.members[LAGGING].api();
    let gateway = cluster.members[LAGGING].gateway();

    deploy(&cluster, "").await;
    let object = format!("{current}/v1/objects/photos/private");
    wait_for_status(&cluster, Method::PUT, &object, 204).await;
    wait_for_voters(&cluster, "objects").await;
    let signed: Value =
        serde_json::from_str(&send(&cluster, Method::POST, &format!("{object}?sign=GET")).await.1).unwrap();
    let download = format!("{gateway}{}", signed["url"].as_str().unwrap());
    wait_for_status(&cluster, Method::GET, &download, 200).await;

    drop(link);
    assert_eq!(send(&cluster, Method::DELETE, &object).await.0, 204);
    let trigger = "[[trigger]]\nname = 't'\nfunction = 'echo'\nobjects = { store = 'photos' }\n";
    deploy(&cluster, &format!("{trigger}[workflow.w]\nsteps = ['echo']\n")).await;
    // These form the groups of the calls and the keys, of which the lagging node knows nothing.
    cluster.onrush(0, &["workflow", "start", "w"]).await.success();
    wait_for_status(&cluster, Method::PUT, &format!("{current}/v1/keys/s/k"), 204).await;

    let why = wait_for_status(&cluster, Method::GET, &format!("{gateway}/readyz"), 503).await;
    assert!(why.contains("behind"), "{why}");
    assert_eq!(send(&cluster, Method::GET, &format!("{gateway}/healthz")).await.0, 200);
    assert_eq!(cluster.call(LAGGING, "/function/echo").await.unwrap().0, 200);
    wait_for_status(&cluster, Method::GET, &download, 404).await;
    assert_eq!(send(&cluster, Method::GET, &format!("{api}/v1/keys/s/k")).await, (200, "value".to_owned()));

    cluster.onrush(LAGGING, &["workflow", "start", "w"]).await.success();
    assert_eq!(send(&cluster, Method::PUT, &format!("{api}/v1/objects/photos/new")).await.0, 204);
    let metrics = send(&cluster, Method::GET, &format!("{api}/metrics")).await.1;
    let is_event = |line: &str| line.starts_with("onrush_calls_trigger_events_total") && line.contains("\"accepted\"");
    assert!(metrics.lines().any(|line| is_event(line) && line.ends_with(" 1")), "the upload caused no event");

    for node in [0, LAGGING] {
        let names_node = |status: &Value| status["warnings"].to_string().contains("n3 is behind in catalog");
        cluster.status_until(node, "a warning", TIMEOUT, names_node).await;
    }
    let _link = relay(&cluster).await;
    wait_for_status(&cluster, Method::GET, &format!("{gateway}/readyz"), 200).await;
}
