//! Keeps the idle connections of one version for its next outgoing requests.
//!
//! Versions share no connections, so a request never depends on what another function has sent.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

use super::exchange::HttpConnection;

/// An older connection is not reused, so that a change in DNS takes effect under constant load.
const MAX_AGE: Duration = Duration::from_secs(60);

pub(super) struct ConnectionPool {
    idle_time: Duration,
    /// Shared by all pools of the node: one permit for each idle connection.
    capacity: Arc<Semaphore>,
    state: Mutex<PoolState>,
}

#[derive(Default)]
struct PoolState {
    /// The most recently used connection is at the back.
    idle: VecDeque<IdleConnection>,
    has_expiry_task: bool,
}

struct IdleConnection {
    connection: HttpConnection,
    expires_at: Instant,
    _permit: OwnedSemaphorePermit,
}

impl ConnectionPool {
    pub(super) fn new(idle_time: Duration, capacity: Arc<Semaphore>) -> Arc<Self> {
        Arc::new(Self { idle_time: idle_time.min(MAX_AGE), capacity, state: Mutex::default() })
    }

    /// Takes the most recently used connection to this origin that can send a request now.
    pub(super) fn take(&self, origin: &str) -> Option<HttpConnection> {
        let now = Instant::now();
        let mut state = self.state.lock();
        let position = state.idle.iter().rposition(|idle| {
            idle.expires_at > now && idle.connection.origin == origin && idle.connection.is_ready()
        })?;
        state.idle.remove(position).map(|idle| idle.connection)
    }

    /// Keeps a connection whose response has been read to its end, or closes it if the node has too many.
    pub(super) fn put(self: &Arc<Self>, connection: HttpConnection) {
        let now = Instant::now();
        if self.idle_time.is_zero() || connection.is_closed() || now >= connection.opened_at + MAX_AGE {
            return;
        }
        let Ok(permit) = Arc::clone(&self.capacity).try_acquire_owned() else { return };
        let runtime = connection.runtime.clone();

        let mut state = self.state.lock();
        state.idle.push_back(IdleConnection { connection, expires_at: now + self.idle_time, _permit: permit });
        let has_expiry_task = std::mem::replace(&mut state.has_expiry_task, true);
        drop(state);

        if !has_expiry_task {
            runtime.spawn(expire_connections(Arc::downgrade(self)));
        }
    }

    /// Closes expired connections. Returns when the next one expires.
    fn close_expired(&self) -> Option<Instant> {
        let now = Instant::now();
        let mut state = self.state.lock();
        state.idle.retain(|idle| idle.expires_at > now);
        state.has_expiry_task = !state.idle.is_empty();
        state.idle.front().map(|idle| idle.expires_at)
    }
}

/// Ends when the pool is empty or dropped.
async fn expire_connections(pool: Weak<ConnectionPool>) {
    while let Some(next) = pool.upgrade().and_then(|pool| pool.close_expired()) {
        sleep_until(next).await;
    }
}
