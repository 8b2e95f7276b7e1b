//! The budget of held connections. One namespace or client may use all of it. Once it is full, a new connection
//! displaces one of the largest namespace, or else of its namespace's largest client (max-min fairness).

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::{IpAddr, Ipv6Addr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use onrush_types::{Code, CodedError, FunctionName, Label};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::sleep};

use crate::metrics::ChannelMetrics;

/// A drain closes 2,000 connections per second, and more if it would otherwise take longer than 10 s.
const DRAIN_STEP: Duration = Duration::from_millis(50);
const MIN_CLOSED_PER_STEP: usize = 100;
const MAX_DRAIN_STEPS: usize = 200;

pub(crate) struct HeldBudget {
    limit: usize,
    state: Mutex<BudgetState>,
    metrics: Arc<ChannelMetrics>,
}

#[derive(Default)]
struct BudgetState {
    namespaces: HashMap<Label, NamespaceConnections>,
    by_function: HashMap<FunctionName, u64>,
    total: usize,
    next_number: u64,
    is_stopping: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ConnectionKey {
    client: IpAddr,
    number: u64,
}

struct HeldConnection {
    function: FunctionName,
    /// Dropping it closes the connection.
    _open: oneshot::Sender<()>,
}

#[derive(Default)]
struct NamespaceConnections {
    connections: BTreeMap<ConnectionKey, HeldConnection>,
    by_client: HashMap<IpAddr, usize>,
    clients_by_count: BTreeSet<(usize, IpAddr)>,
}

/// Counts a connection until it is dropped, or until the budget revokes it.
pub(crate) struct HeldPermit {
    budget: Arc<HeldBudget>,
    namespace: Label,
    key: ConnectionKey,
    revoked: oneshot::Receiver<()>,
}

impl HeldBudget {
    pub(crate) fn new(limit: usize, metrics: Arc<ChannelMetrics>) -> Arc<Self> {
        Arc::new(Self { limit, state: Mutex::default(), metrics })
    }

    pub(crate) fn acquire(self: &Arc<Self>, function: &FunctionName, client: IpAddr) -> Result<HeldPermit, CodedError> {
        let client = client_network(client);
        let mut state = self.state.lock();
        if state.is_stopping {
            let why = "this node is stopping and holds no new subscribers; use another node".to_owned();
            return Err(CodedError { code: Code::Unavailable, why });
        }
        if state.total >= self.limit {
            let (namespace, key) = state.choose_displaced(&function.namespace, client).ok_or_else(|| self.refuse())?;
            state.remove(&namespace, key);
            self.metrics.closed_displaced.increment(1);
        }

        let (open, revoked) = oneshot::channel();
        let key = state.insert(client, HeldConnection { function: function.clone(), _open: open });
        self.metrics.held.set(state.total as f64);
        Ok(HeldPermit { budget: Arc::clone(self), namespace: function.namespace.clone(), key, revoked })
    }

    fn refuse(&self) -> CodedError {
        self.metrics.refused.increment(1);
        let why = format!(
            "this gateway holds its maximum of {} subscribers (`max-held-connections`, or the limit of open files); \
             retry later",
            self.limit
        );
        CodedError { code: Code::Overloaded, why }
    }

    /// Returns whether the connection was still counted.
    fn release(&self, namespace: &Label, key: ConnectionKey) -> bool {
        let mut state = self.state.lock();
        let was_held = state.remove(namespace, key).is_some();
        self.metrics.held.set(state.total as f64);
        was_held
    }

    pub(crate) fn by_function(&self) -> Vec<(FunctionName, u64)> {
        self.state.lock().by_function.iter().map(|(function, count)| (function.clone(), *count)).collect()
    }

    pub(crate) fn refuse_all(&self) {
        self.state.lock().is_stopping = true;
    }

    pub(crate) async fn close_gradually(&self) {
        let mut held = Vec::new();
        for (namespace, connections) in &self.state.lock().namespaces {
            held.extend(connections.connections.keys().map(|key| (namespace.clone(), *key)));
        }
        let per_step = held.len().div_ceil(MAX_DRAIN_STEPS).max(MIN_CLOSED_PER_STEP);
        for step in held.chunks(per_step) {
            let closed = step.iter().filter(|(namespace, key)| self.release(namespace, *key)).count();
            self.metrics.closed_draining.increment(closed as u64);
            sleep(DRAIN_STEP).await;
        }
    }
}

/// An IPv6 client usually has a whole /64.
fn client_network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

impl BudgetState {
    fn insert(&mut self, client: IpAddr, connection: HeldConnection) -> ConnectionKey {
        self.next_number += 1;
        self.total += 1;
        *self.by_function.entry(connection.function.clone()).or_default() += 1;
        let key = ConnectionKey { client, number: self.next_number };
        let namespace = self.namespaces.entry(connection.function.namespace.clone()).or_default();
        namespace.set_count(client, namespace.count_of(client) + 1);
        namespace.connections.insert(key, connection);
        key
    }

    fn remove(&mut self, name: &Label, key: ConnectionKey) -> Option<HeldConnection> {
        let namespace = self.namespaces.get_mut(name)?;
        let connection = namespace.connections.remove(&key)?;
        namespace.set_count(key.client, namespace.count_of(key.client) - 1);
        if namespace.connections.is_empty() {
            self.namespaces.remove(name);
        }
        self.total -= 1;
        let count = self.by_function.get_mut(&connection.function)?;
        *count -= 1;
        if *count == 0 {
            self.by_function.remove(&connection.function);
        }
        Some(connection)
    }

    /// A connection is displaced only if its holder is left with at least as many, so that two never take turns.
    fn choose_displaced(&self, name: &Label, client: IpAddr) -> Option<(Label, ConnectionKey)> {
        let own = self.namespaces.get(name);
        let (largest_name, largest) = self.namespaces.iter().max_by_key(|(_, other)| other.connections.len())?;
        if largest.connections.len() > own.map_or(0, |own| own.connections.len()) + 1 {
            return Some((largest_name.clone(), largest.newest_of_largest_client()?));
        }
        let own = own?;
        let key = own.newest_of_largest_client()?;
        (own.count_of(key.client) > own.count_of(client) + 1).then(|| (name.clone(), key))
    }
}

impl NamespaceConnections {
    fn count_of(&self, client: IpAddr) -> usize {
        self.by_client.get(&client).copied().unwrap_or(0)
    }

    fn set_count(&mut self, client: IpAddr, count: usize) {
        if let Some(previous) = self.by_client.remove(&client) {
            self.clients_by_count.remove(&(previous, client));
        }
        if count > 0 {
            self.by_client.insert(client, count);
            self.clients_by_count.insert((count, client));
        }
    }

    fn newest_of_largest_client(&self) -> Option<ConnectionKey> {
        let (_, client) = *self.clients_by_count.last()?;
        self.connections.range(..=ConnectionKey { client, number: u64::MAX }).next_back().map(|(key, _)| *key)
    }
}

impl HeldPermit {
    /// Ready when the connection must close. Must not be polled after that.
    pub(crate) fn poll_revoked(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.revoked).poll(cx).map(drop)
    }
}

impl Drop for HeldPermit {
    fn drop(&mut self) {
        self.revoked.close();
        self.budget.release(&self.namespace, self.key);
    }
}
