//! Clients that depend on the time: they write keys with a `ttl`, take a lock, and present credentials that expire.

use std::{sync::Arc, time::Duration};

use onrush_kv::{Change, Condition, Consistency, Key, KeyValueStore as _, Write};
use onrush_kv_raft::{ReplicatedStore, StoreGroup};
use onrush_seams::WallClock as _;
use rand::RngExt as _;
use tokio::time::sleep;

use crate::{
    expiry_ledger::ExpiringWrite,
    running_node::RunningNode,
    simulated_cluster::{elapsed, true_time_ms},
    store_clients::store_name,
};

const LOCK_TTL: Duration = Duration::from_millis(2_500);
/// How often a node's clock is read.
const CLOCK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the clients of one node, for as long as the node serves.
pub(crate) async fn run_clients(node: &RunningNode) {
    let store = ReplicatedStore::new(Arc::clone(&node.stores), StoreGroup::Keys);
    let client = TimeClient { node, store };
    tokio::join!(client.use_keys(), client.read_clock());
}

fn key_name(key: u64) -> Key {
    format!("ttl{key}").parse().expect("a key")
}

struct TimeClient<'a> {
    node: &'a RunningNode,
    store: Arc<ReplicatedStore>,
}

impl TimeClient<'_> {
    async fn use_keys(&self) {
        let mut random = RunningNode::new_random();
        let cluster = &self.node.cluster;
        loop {
            cluster.pace.pause(&mut random, 100).await;
            match random.random_range(0..5) {
                0 => {
                    let key = random.random();
                    let ttl = Duration::from_millis(random.random_range(1_500..4_000));
                    if let Some(write) = self.write(key_name(key), Condition::None, ttl).await {
                        cluster.expiry_ledger().record_key(key, write);
                    }
                }
                1 | 2 => {
                    if let Some(write) = self.write("lock".parse().expect("a key"), Condition::Absent, LOCK_TTL).await {
                        cluster.expiry_ledger().record_lock(write);
                    }
                }
                _ => self.read_keys().await,
            }
        }
    }

    /// None unless the write was acknowledged.
    async fn write(&self, key: Key, condition: Condition, ttl: Duration) -> Option<ExpiringWrite> {
        let sent_at = elapsed();
        let expires_ms = self.node.clock.now_ms() + u64::try_from(ttl.as_millis()).ok()?;
        let change = Change::Set { value: "x".into(), expires_ms: Some(expires_ms) };
        self.store.write(&store_name(), vec![Write { key: key.clone(), condition, change }]).await.ok()?;
        self.node.cluster.log(&format!("{key} written for {ttl:?}, until {expires_ms}"));
        Some(ExpiringWrite { sent_at, acknowledged_at: elapsed(), ttl })
    }

    async fn read_keys(&self) {
        let keys = self.node.cluster.expiry_ledger().keys();
        let names: Vec<_> = keys.iter().copied().map(key_name).collect();
        let started_at = elapsed();
        let Ok(entries) = self.store.get(&store_name(), &names, Consistency::Fresh).await else { return };

        let read = started_at..=elapsed();
        let mut ledger = self.node.cluster.expiry_ledger();
        keys.into_iter().zip(entries).for_each(|(key, entry)| ledger.record_read(key, &read, entry.is_some()));
    }

    /// A node reports a time that no majority has confirmed to its operator, and promises nothing about it.
    async fn read_clock(&self) {
        let RunningNode { cluster, clock, .. } = self.node;
        loop {
            if clock.is_confirmed() {
                let observed = cluster.time_ledger().observe(self.node.id(), &**clock, elapsed(), true_time_ms());
                observed.unwrap_or_else(|violation| cluster.report_violation(violation));
            }
            sleep(CLOCK_INTERVAL).await;
        }
    }
}
