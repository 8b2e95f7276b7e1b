//! Key-value stores: every node has all keys, and neither concurrent changes nor the death of a node lose any.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    stores::{KeyClient, KeyReply, wait_for_voters},
    wait,
};
use reqwest::Method;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::EXE;

/// Concurrent writers of the same two keys.
const WRITERS: usize = 8;

/// What one writer did.
#[derive(Debug, Default)]
struct Changes {
    /// The words that it has appended to the key `words`.
    words: Vec<String>,
    /// How often it has added 1 to the key `count`.
    counted: usize,
    /// How often it does not know whether it did.
    unknown: usize,
}

/// Changes both keys until `stop` is cancelled.
async fn write(mut client: KeyClient, writer: usize, done: Arc<AtomicUsize>, stop: CancellationToken) -> Changes {
    let mut changes = Changes::default();
    while !stop.is_cancelled() {
        let word = format!("{writer}-{}", changes.words.len());
        client.append("words", &word).await;
        changes.words.push(word);
        match client.send(Method::POST, "count?add=1", None, "").await {
            Some(KeyReply { status: 200, .. }) => changes.counted += 1,
            // Proves that nothing was written.
            Some(KeyReply { status: 503, .. }) => {}
            _ => changes.unknown += 1,
        }
        done.fetch_add(1, Ordering::SeqCst);
    }
    changes
}

/// Reads a key through one node.
async fn read(cluster: &Cluster, node: usize, key: &str) -> String {
    let url = format!("{}/v1/keys/shop/{key}", cluster.members[node].api());
    let reply = cluster.http.get(url).send().await.unwrap();
    assert_eq!(reply.status(), 200, "{key} through node {node}");
    reply.text().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_changes_survive_the_death_of_each_node() {
    let mut cluster = Cluster::start(EXE, 3).await;
    for writer in 0..3 {
        let key = format!("from/{writer}");
        let written = KeyClient::new(&cluster, "shop", writer).send(Method::PUT, &key, None, &key).await.unwrap();
        assert_eq!(written.status, 204, "{written:?}");
        for reader in 0..3 {
            assert_eq!(read(&cluster, reader, &key).await, key);
        }
    }
    wait_for_voters(&cluster, "keys").await;

    let done = Arc::<AtomicUsize>::default();
    let stop = CancellationToken::new();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(write(KeyClient::new(&cluster, "shop", writer), writer, Arc::clone(&done), stop.clone()));
    }
    // One of them leads the Raft group of the stores.
    for node in 0..3 {
        cluster.members[node].kill().await;
        let enough = done.load(Ordering::SeqCst) + 2 * WRITERS;
        let has_progress = async || {
            let done = done.load(Ordering::SeqCst);
            if done >= enough { Ok(()) } else { Err(format!("{done} of {enough}")) }
        };
        wait::until("changes after the kill", TIMEOUT, has_progress).await;
        cluster.restart(node).await;
    }
    stop.cancel();
    let changes = writers.join_all().await;

    let expected: BTreeSet<_> = changes.iter().flat_map(|changes| changes.words.iter().map(String::as_str)).collect();
    let counted: usize = changes.iter().map(|changes| changes.counted).sum();
    let unknown: usize = changes.iter().map(|changes| changes.unknown).sum();
    println!("{} words; {counted} increments, {unknown} with an unknown outcome", expected.len());
    for node in 0..3 {
        let text = read(&cluster, node, "words").await;
        let words: BTreeSet<_> = text.split(' ').collect();
        assert_eq!(text.split(' ').count(), words.len(), "a word was appended twice: {text}");
        assert!(words == expected, "lost: {:?}", expected.difference(&words).collect::<Vec<_>>());
        let count: usize = read(&cluster, node, "count").await.parse().unwrap();
        assert!((counted..=counted + unknown).contains(&count), "{count} instead of {counted} to {unknown} more");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_accepts_deletes_and_wrong_requests_say_why() {
    let cluster = Cluster::start_with(EXE, 1, "[tune.stores]\nnamespace-bytes = \"64KiB\"\n").await;
    let mut client = KeyClient::new(&cluster, "shop", 0);
    let large = "x".repeat(60 << 10);
    assert_eq!(client.send(Method::PUT, "large", None, &large).await.unwrap().status, 204);
    let full = client.send(Method::PUT, "more", None, &large).await.unwrap();
    assert!(full.status == 413 && full.body.contains("Delete keys, or let them expire"), "{full:?}");
    assert_eq!(client.send(Method::GET, "large", None, "").await.unwrap().body, large);
    assert_eq!(client.send(Method::DELETE, "large", None, "").await.unwrap().status, 204);
    assert_eq!(client.send(Method::PUT, "more", None, &large).await.unwrap().status, 204);

    for (method, path, condition, status, reason) in [
        (Method::PUT, &*"k".repeat(1_025), None, 400, "1 to 1024 bytes"),
        (Method::PUT, "a?ttl=soon", None, 400, "invalid ttl"),
        (Method::PUT, "a", Some(("if-match", "\"99\"")), 412, "does not exist"),
        (Method::POST, "more?add=1", None, 400, "not a counter"),
        (Method::GET, "missing", None, 404, "no key"),
    ] {
        let reply = client.send(method, path, condition, "").await.unwrap();
        assert!(reply.status == status && reply.body.contains(reason), "expected {status}, {reason}: {reply:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_sets_gets_lists_and_deletes_keys() {
    let cluster = Cluster::start(EXE, 1).await;
    let kv = async |arguments: &[&str]| cluster.onrush(0, &[&["kv"], arguments].concat()).await;
    kv(&["set", "user/1", "Ada"]).await.success();
    kv(&["set", "user/2", "Bob", "--ttl", "1h"]).await.success();
    kv(&["set", "greeting", "hello", "--store", "shop"]).await.success();
    assert_eq!(kv(&["get", "user/1"]).await.success(), "Ada");
    assert_eq!(kv(&["list", "user/"]).await.success(), "user/1\nuser/2\n");
    let listed = kv(&["list", "-o", "json"]).await.json();
    assert!(listed[0]["expires_ms"].is_null() && listed[1]["expires_ms"].is_u64(), "{listed}");

    let revision = listed[0]["revision"].to_string();
    kv(&["set", "user/1", "Eve", "--if-revision", &revision]).await.success();
    for condition in [&["--if-revision", &*revision][..], &["--if-absent"]] {
        let refused = kv(&[&["set", "user/1", "Mallory"], condition].concat()).await;
        assert!(refused.code == 1 && refused.stderr.contains("Nothing was written"), "{refused:?}");
    }
    assert_eq!(kv(&["get", "user/1"]).await.success(), "Eve");

    let stores = kv(&["stores", "-o", "json"]).await.json();
    assert_eq!((&stores[0]["name"], &stores[0]["keys"]), (&"default".into(), &2.into()), "{stores}");
    kv(&["delete", "user/1"]).await.success();
    let missing = kv(&["get", "user/1"]).await;
    assert!(missing.code == 1 && missing.stdout.is_empty(), "{missing:?}");
}
