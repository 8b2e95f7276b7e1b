//! Test helpers for this crate and its dependents.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use onrush_catalog::{Catalog, CatalogStore as _, Command, fake::FakeStore};
use onrush_egress::AddressRules;
use onrush_invoke::Body;
use onrush_kv::{
    Change, Consistency, Entry, Key, KeyPage, KeyRange, KeySpace, KeyValueStore, Proposal, Quota, StoreError,
    StoreUsage, Write, Written,
    fake::{FakeKeyValueStore, proposal},
};
use onrush_seams::WallClock;
use onrush_types::{
    ArtifactRef, ClusterVersion, ClusterVersionRange, ClusterView, Digest, FunctionName, FunctionSpec, Label,
    NodeAddresses, NodeId, NodeInfo, Qualifier, RequestId, Roles, RuntimeKind, StoreName, to_millis,
};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    CallQueue, CallQueueDependencies, CallbackClient, Config, Dispatcher, EndObserver,
    bodies::{BodyName, BodyStore, to_store_error},
    record::{CallPolicy, CallRecord, IMMEDIATELY, LargeBody, Target},
};

/// Large bodies in memory.
#[derive(Default)]
pub struct FakeBodies {
    /// Each with the time at which it expires.
    bodies: Mutex<BTreeMap<BodyName, (Digest, Bytes, u64)>>,
    /// Without one, no body expires.
    clock: Option<FakeClock>,
}

impl FakeBodies {
    /// Includes expired bodies.
    pub fn count(&self) -> usize {
        self.bodies.lock().len()
    }
}

#[async_trait]
impl BodyStore for FakeBodies {
    async fn put(&self, name: &BodyName, body: Body, max_bytes: u64, expires_ms: u64) -> Result<LargeBody, StoreError> {
        let bytes = body.collect(usize::try_from(max_bytes).unwrap_or(usize::MAX)).await.map_err(to_store_error)?;
        let digest = Digest(Sha256::digest(&bytes).into());
        let size = bytes.len() as u64;
        self.bodies.lock().insert(name.clone(), (digest, bytes, expires_ms));
        Ok(LargeBody { digest, size })
    }

    async fn read(&self, body: &LargeBody) -> Result<Body, StoreError> {
        let now_ms = self.clock.as_ref().map_or(0, WallClock::now_ms);
        let bodies = self.bodies.lock();
        let found = bodies.values().find(|(digest, _, expires_ms)| *digest == body.digest && *expires_ms >= now_ms);
        let found = found.map(|(_, bytes, _)| bytes.clone());
        found.map(Body::whole).ok_or_else(|| StoreError::new(onrush_types::Code::NotFound, "no such body"))
    }

    async fn delete(&self, name: &BodyName) -> Result<(), StoreError> {
        self.bodies.lock().remove(name);
        Ok(())
    }
}

/// Enforces a quota as a real store does: refuses writes that need space while the store is full.
struct LimitedStore {
    keys: Arc<FakeKeyValueStore>,
    /// Answers local reads.
    replica: Arc<FakeKeyValueStore>,
    quota: Quota,
}

impl LimitedStore {
    fn source(&self, consistency: Consistency) -> &FakeKeyValueStore {
        if consistency == Consistency::Local { &self.replica } else { &self.keys }
    }
}

#[async_trait]
impl KeyValueStore for LimitedStore {
    async fn get(
        &self,
        store: &StoreName,
        keys: &[Key],
        consistency: Consistency,
    ) -> Result<Vec<Option<Entry>>, StoreError> {
        self.source(consistency).get(store, keys, consistency).await
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, consistency: Consistency) -> Result<KeyPage, StoreError> {
        self.source(consistency).list(store, range, consistency).await
    }

    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError> {
        let mut trial = KeySpace::clone(&self.keys.state());
        // No batch is larger than this.
        if trial.stored_bytes(None) + (2 << 20) > self.quota.total_bytes {
            let proposal = Proposal { store: store.clone(), quota: self.quota, ..proposal(0, writes.clone()) };
            trial.apply(&proposal)?.into_result()?;
        }
        self.keys.write(store, writes).await
    }

    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        self.keys.stores(namespace).await
    }
}

/// A catalog with these functions, such as `mail.shop`, at the newest cluster version.
pub async fn catalog_with(functions: &[&str]) -> Arc<FakeStore> {
    let catalog = FakeStore::new();
    commit(&catalog, Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
    for function in functions {
        deploy(&catalog, function).await;
    }
    catalog
}

/// Adds a function, such as `mail.shop`.
pub async fn deploy(catalog: &FakeStore, function: &str) {
    let (name, namespace) = function.split_once('.').unwrap();
    let name = FunctionName::new(namespace.parse().unwrap(), name.parse().unwrap());
    let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 });
    commit(catalog, Command::PutFunction { name, spec, expected: None }).await;
}

/// Commits a command, and panics if the catalog refuses it.
pub async fn commit(catalog: &FakeStore, command: Command) {
    let proposal = onrush_catalog::Proposal { request: RequestId::new(), at_ms: 0, command };
    catalog.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
}

/// A wall clock that follows tokio's clock, so tests can pause it. It starts one second after the Unix epoch. Clones
/// share their offset.
#[derive(Clone)]
pub struct FakeClock {
    started: Instant,
    ahead: Arc<Mutex<Duration>>,
}

impl FakeClock {
    /// A clock that starts with this offset.
    pub fn ahead_by(ahead: Duration) -> Self {
        Self { started: Instant::now(), ahead: Arc::new(Mutex::new(ahead)) }
    }

    /// Steps the clock to this offset.
    pub fn set_ahead(&self, ahead: Duration) {
        *self.ahead.lock() = ahead;
    }
}

impl Default for FakeClock {
    fn default() -> Self {
        Self::ahead_by(Duration::ZERO)
    }
}

impl WallClock for FakeClock {
    fn now_ms(&self) -> u64 {
        1_000 + to_millis(self.started.elapsed() + *self.ahead.lock())
    }
}

/// Runs a dispatcher until the test ends. A crate that spawned it itself would compile all of it again.
pub fn spawn_dispatcher(dispatcher: Dispatcher) {
    tokio::spawn(dispatcher.run(CancellationToken::new()));
}

/// A queue over these stores, whose callbacks may go to loopback addresses.
pub fn queue(config: Config, keys: &Arc<FakeKeyValueStore>, catalog: watch::Receiver<Arc<Catalog>>) -> Arc<CallQueue> {
    observed_queue(config, keys, catalog, Vec::new(), FakeClock::default())
}

/// Like [`queue`], on a node with this clock.
pub fn queue_with_clock(
    config: Config,
    keys: &Arc<FakeKeyValueStore>,
    catalog: watch::Receiver<Arc<Catalog>>,
    clock: FakeClock,
) -> Arc<CallQueue> {
    observed_queue(config, keys, catalog, Vec::new(), clock)
}

/// Like [`queue_with_clock`], with observers for the ends of calls.
pub fn observed_queue(
    config: Config,
    keys: &Arc<FakeKeyValueStore>,
    catalog: watch::Receiver<Arc<Catalog>>,
    end_observers: Vec<Arc<dyn EndObserver>>,
    clock: FakeClock,
) -> Arc<CallQueue> {
    build_queue(config, keys, keys, catalog, end_observers, clock)
}

/// Like [`queue`], on a node whose replica has received no write.
pub fn lagging_queue(
    config: Config,
    keys: &Arc<FakeKeyValueStore>,
    catalog: watch::Receiver<Arc<Catalog>>,
) -> Arc<CallQueue> {
    build_queue(config, keys, &Arc::default(), catalog, Vec::new(), FakeClock::default())
}

fn build_queue(
    config: Config,
    keys: &Arc<FakeKeyValueStore>,
    replica: &Arc<FakeKeyValueStore>,
    catalog: watch::Receiver<Arc<Catalog>>,
    end_observers: Vec<Arc<dyn EndObserver>>,
    clock: FakeClock,
) -> Arc<CallQueue> {
    keys.set_accounting(crate::CALL_ACCOUNTING);
    let with_quota = |quota| Arc::new(LimitedStore { keys: Arc::clone(keys), replica: Arc::clone(replica), quota });
    let rules = AddressRules { allow_networks: vec!["127.0.0.1".parse().unwrap()], ..AddressRules::default() };
    let callbacks = CallbackClient::new(rules, None, Arc::new(|_: &Label| vec![[7; 32]])).unwrap();
    let parts = CallQueueDependencies {
        keys: with_quota(config.quota()),
        accepts: with_quota(config.accept_quota()),
        bodies: Some(Arc::new(FakeBodies { clock: Some(clock.clone()), ..FakeBodies::default() })),
        current_catalog: Arc::new(catalog.clone()),
        catalog,
        callbacks,
        clock: Arc::new(clock),
        end_observers,
    };
    CallQueue::new(config, parts)
}

/// A call of `NAME.default` with two retries.
pub fn call_record(name: &str) -> CallRecord {
    CallRecord {
        function: FunctionName::new("default".parse().unwrap(), name.parse().unwrap()),
        target: Target::Function(Qualifier::Latest),
        policy: CallPolicy { retries: 2, max_age_ms: 3_600_000, ..CallPolicy::default() },
        accepted_ms: 0,
        due_ms: IMMEDIATELY,
        lease: None,
        attempts: 0,
        refusals: 0,
        order: None,
        depth: 0,
        bytes: 10,
        history: Vec::new(),
    }
}

/// A cluster view from `(id, generation, is_alive)` triples, as seen by node 1.
pub fn view_of_nodes(nodes: &[(u64, u64, bool)]) -> ClusterView {
    let address = ([127, 0, 0, 1], 1).into();
    let info = |(id, generation, alive): &(u64, u64, bool)| NodeInfo {
        id: NodeId(*id),
        name: "n".parse().unwrap(),
        addresses: NodeAddresses { gateway: address, api: address, peer: address },
        roles: Roles::default(),
        slots: 1,
        speed: 100,
        zone: None,
        generation: *generation,
        draining: false,
        ready: true,
        alive: *alive,
        disk_full: false,
        disk_low: false,
        disk_bytes: 0,
        behind_at: None,
        version: String::new(),
        levels: ClusterVersionRange::SUPPORTED,
        lacks: Vec::new(),
    };
    ClusterView { me: NodeId(1), nodes: nodes.iter().map(info).map(|node| (node.id, Arc::new(node))).collect() }
}

/// The rows that these writes set, as the lines of a golden file: key, expiry, and the value in hexadecimal.
pub fn format_rows(writes: &[Write]) -> String {
    let line = |write: &Write| match &write.change {
        Change::Set { value, expires_ms } => {
            let expiry = expires_ms.map_or_else(|| "never".to_owned(), |ms| ms.to_string());
            let value: String = value.iter().map(|byte| format!("{byte:02x}")).collect();
            Some(format!("{} {expiry} ={value}\n", write.key))
        }
        Change::Add { amount, .. } => Some(format!("{} never {amount:+}\n", write.key)),
        Change::SetReference { .. } | Change::Delete | Change::Check { .. } => None,
    };
    writes.iter().filter_map(line).collect()
}

/// The writes that set the rows of a golden file.
pub fn parse_rows(lines: &str) -> Vec<Write> {
    let write = |line: &str| {
        let [key, expiry, value] = line.split(' ').collect::<Vec<_>>().try_into().unwrap();
        let expires_ms = expiry.parse().ok();
        let change = match value.strip_prefix('=') {
            Some(hex) => {
                let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
                Change::Set { value: bytes.collect(), expires_ms }
            }
            None => Change::Add { amount: value.parse().unwrap(), expires_ms },
        };
        Write::new(key.parse().unwrap(), change)
    };
    lines.lines().map(write).collect()
}
