//! Clients of the key-value stores at every node. They write, compare and swap, count, and read with linearizable
//! reads.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use futures::future::join_all;
use onrush_kv::{Change, Condition, Consistency, Entry, Key, KeyValueStore as _, StoreError, Write};
use onrush_kv_raft::{GroupHost, ReplicatedStore, StoreGroup};
use onrush_linearizability::{OperationOutcome, RegisterRequest};
use onrush_types::{Code, StoreName};
use rand::{RngExt as _, rngs::SmallRng};

use crate::{clients::REGISTERS, running_node::RunningNode, simulated_cluster::SimulatedCluster};

/// The keys, as registers of the history. They follow those of the catalog.
pub(crate) const KEYS: Range<usize> = REGISTERS..COUNTER + 1;
/// The last key is a counter.
const COUNTER: usize = REGISTERS + 3;

/// Runs the clients of one node, for as long as the node serves.
pub(crate) async fn run_clients(node: &RunningNode) {
    let clients = 0..node.cluster.settings.kind.clients_per_node();
    join_all(clients.map(|_| async { StoreClient::new(node).use_keys().await })).await;
}

/// Reads every key and writes one. Returns whether all of that succeeded.
pub(crate) async fn probe(node: &RunningNode) -> bool {
    let mut client = StoreClient::new(node);
    let reads = join_all(KEYS.map(|key| client.read(key))).await;
    let key = client.random.random_range(KEYS.start..COUNTER);
    !reads.contains(&None) && client.set(key).await == OperationOutcome::Written
}

pub(crate) fn store_name() -> StoreName {
    StoreName::new("default".parse().expect("a label"), "simulated".parse().expect("a label"))
}

fn key_name(key: usize) -> Key {
    format!("k{key}").parse().expect("a key")
}

/// The number that a client has stored.
fn number(entry: &Entry) -> Option<u64> {
    entry.as_counter().and_then(|number| u64::try_from(number).ok())
}

fn set_to(value: u64) -> Change {
    Change::Set { value: value.to_string().into(), expires_ms: None }
}

struct StoreClient {
    machine: usize,
    cluster: Arc<SimulatedCluster>,
    host: Arc<GroupHost>,
    store: Arc<ReplicatedStore>,
    random: SmallRng,
}

impl StoreClient {
    fn new(node: &RunningNode) -> Self {
        Self {
            machine: node.machine,
            cluster: Arc::clone(&node.cluster),
            host: Arc::clone(&node.stores),
            store: ReplicatedStore::new(Arc::clone(&node.stores), StoreGroup::Keys),
            random: RunningNode::new_random(),
        }
    }

    async fn use_keys(&mut self) {
        loop {
            self.cluster.pace.pause(&mut self.random, 150).await;
            let key = self.random.random_range(KEYS);
            match self.random.random_range(0..4) {
                0 | 1 => drop(self.read(key).await),
                _ if key == COUNTER => self.increment().await,
                2 => drop(self.set(key).await),
                _ => self.swap(key).await,
            }
        }
    }

    /// Unique, as the linearizability checker needs it. A collision is practically impossible.
    fn new_value(&mut self) -> u64 {
        self.random.random::<u64>() >> 1
    }

    /// Returns the entry, or `None` if there is no answer.
    async fn read(&self, key: usize) -> Option<Option<Entry>> {
        let operation = self.cluster.history().begin(self.machine, key, RegisterRequest::Read);
        let found = self.store.get(&store_name(), &[key_name(key)], Consistency::Fresh).await;
        let entry = found.ok().and_then(|entries| entries.into_iter().next());
        let outcome = match &entry {
            Some(entry) => OperationOutcome::Found(entry.as_ref().and_then(number)),
            None => OperationOutcome::Unknown,
        };
        self.end(operation, outcome);
        entry
    }

    async fn set(&mut self, key: usize) -> OperationOutcome {
        let value = self.new_value();
        self.write(key, RegisterRequest::Write(value), Condition::None, set_to(value)).await
    }

    async fn increment(&self) {
        let change = Change::Add { amount: 1, expires_ms: None };
        self.write(COUNTER, RegisterRequest::Increment, Condition::None, change).await;
    }

    /// Reads the key and replaces the value, unless another client has changed it meanwhile.
    async fn swap(&mut self, key: usize) {
        let Some(before) = self.read(key).await else { return };
        let condition = before.as_ref().map_or(Condition::Absent, |entry| Condition::Revision(entry.revision));
        let value = self.new_value();
        let request = RegisterRequest::Swap { expected: before.as_ref().and_then(number), value };
        self.write(key, request, condition, set_to(value)).await;
    }

    async fn write(
        &self,
        key: usize,
        request: RegisterRequest,
        condition: Condition,
        change: Change,
    ) -> OperationOutcome {
        let operation = self.cluster.history().begin(self.machine, key, request);
        let write = Write { key: key_name(key), condition, change };
        let outcome = match self.store.write(&store_name(), vec![write]).await {
            Ok(written) => match written.counters.first().map(|total| u64::try_from(*total)) {
                Some(total) => OperationOutcome::Incremented(total.unwrap_or_default()),
                None => OperationOutcome::Written,
            },
            Err(StoreError::Conflict(_)) => {
                self.cluster.count_event("swaps refused for a conflict");
                OperationOutcome::Refused
            }
            Err(error) if matches!(error.code(), Code::Unavailable | Code::Overloaded) => OperationOutcome::Refused,
            Err(_) => OperationOutcome::Unknown,
        };
        self.end(operation, outcome);
        outcome
    }

    fn end(&self, operation: usize, outcome: OperationOutcome) {
        self.cluster.history().end(operation, outcome);
        if matches!(outcome, OperationOutcome::Refused | OperationOutcome::Unknown) {
            return;
        }
        if self.cluster.has_fault.load(Ordering::Relaxed) {
            self.cluster.count_event("store operations during faults");
        }
        if self.host.replica(StoreGroup::Keys).is_none() {
            self.cluster.count_event("store operations without a replica");
        }
    }
}
