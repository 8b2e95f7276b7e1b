//! Published versions, aliases and rollbacks, set on one node and observed through another's gateway.

use std::collections::BTreeSet;

use bytes::Bytes;
use onrush_tests::{Cluster, cluster::TIMEOUT, wait};

use crate::EXE;

/// The different replies to 40 calls through one node.
async fn distinct_replies(cluster: &Cluster, node: usize, path: &str) -> BTreeSet<(u16, Bytes)> {
    let mut replies = BTreeSet::new();
    for _ in 0..40 {
        let (status, _, body) = cluster.call(node, path).await.expect("the gateway answers");
        replies.insert((status, body));
    }
    replies
}

async fn await_replies(cluster: &Cluster, path: &str, expected: &BTreeSet<(u16, Bytes)>) {
    wait::until("the other node's gateway to apply the change", TIMEOUT, async || {
        let replies = distinct_replies(cluster, 1, path).await;
        if replies == *expected { Ok(()) } else { Err(format!("{path}: {replies:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alias_splits_traffic_and_can_be_rolled_back() {
    let cluster = Cluster::start(EXE, 2).await;
    cluster.deploy(0, "shop", "hello", &[]).await;
    cluster.deploy(0, "shop", "echo", &[]).await;
    let old = distinct_replies(&cluster, 0, "/function/shop@1").await;
    let new = distinct_replies(&cluster, 0, "/function/shop@2").await;
    assert!(old.len() == 1 && new.len() == 1 && old != new, "{old:?} {new:?}");

    let published = cluster.onrush(0, &["publish", "shop", "-o", "json"]).await.json();
    assert_eq!((&published["release"], &published["version"]), (&1.into(), &2.into()), "{published}");
    cluster.onrush(0, &["alias", "set", "shop", "live", "1"]).await.success();
    cluster.onrush(0, &["route", "set", "front", "--path", "/front", "--function", "shop@live"]).await.success();
    for path in ["/function/shop@live", "/front"] {
        await_replies(&cluster, path, &old).await;
    }
    // Forty calls miss one of the versions with a probability of 2^-39, and then the condition is polled again.
    cluster.onrush(0, &["alias", "set", "shop", "live", "1=50,2=50"]).await.success();
    await_replies(&cluster, "/front", &old.union(&new).cloned().collect()).await;
    cluster.onrush(1, &["rollback", "shop", "live"]).await.success();
    await_replies(&cluster, "/front", &old).await;

    let listed = cluster.onrush(1, &["alias", "list", "shop"]).await.success();
    assert!(listed.contains("live"), "{listed}");
    let named = cluster.onrush(0, &["alias", "remove", "shop", "live"]).await;
    assert!(named.code == 1 && named.stderr.contains("front"), "{}", named.stderr);
    cluster.onrush(0, &["route", "remove", "front"]).await.success();
    cluster.onrush(0, &["alias", "remove", "shop", "live"]).await.success();
}
