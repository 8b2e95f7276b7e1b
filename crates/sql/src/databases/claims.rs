//! Keeps each pool at its share. Nodes learn of a change at different times, so a node first claims its share, then
//! reads the claims of the others, and uses only what they leave. Of two nodes that grow concurrently, at least one
//! sees the other's claim. Nothing is exchanged while the shares stay the same.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::join_all;
use onrush_types::{NodeId, SecretName};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{DatabaseEntry, Databases, Entries, EntryState, entry_key};
use crate::{Database, Members, NoReport, PoolStatus, SqlError, pool::Pool, server_url::ServerUrl};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often idle connections are checked, and how often a node asks while it waits for its share.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
const CLAIM_INTERVAL: Duration = Duration::from_millis(100);

/// How long the unused pool of a database is kept while the catalog does not define it.
const UNDEFINED_LIFETIME: Duration = Duration::from_secs(5);

impl Databases {
    /// Applies a change of the members or of the catalog.
    pub fn update(&self, members: Members) {
        *self.members.lock() = Arc::new(members);
        let entries: Vec<_> = self.entries.lock().values().cloned().collect();
        for entry in entries {
            self.configure(&entry);
            entry.changed.notify_one();
        }
    }

    pub(super) fn entry(self: &Arc<Self>, database: &Database) -> Arc<DatabaseEntry> {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get(&entry_key(database)) {
            return Arc::clone(entry);
        }
        if let Some(entry) = self.find_entry(&entries, database) {
            // Once a release has named the new secret, the pool follows that one.
            if self.catalog.spec(&database.name).is_some_and(|spec| spec.secret == database.spec.secret) {
                let former = std::mem::replace(&mut entry.state.lock().database, database.clone());
                entries.remove(&entry_key(&former));
                entries.insert(entry_key(database), Arc::clone(&entry));
                self.configure(&entry);
            }
            return entry;
        }

        let state = EntryState { database: database.clone(), exited: BTreeSet::new(), needed_at: Instant::now() };
        let entry = Arc::new(DatabaseEntry {
            pool: Pool::new(database.name.clone(), self.connector.clone(), self.runtime.clone()),
            state: Mutex::new(state),
            in_flight: Mutex::default(),
            changed: Notify::new(),
        });
        self.configure(&entry);
        self.runtime.spawn(maintain(Arc::downgrade(self), Arc::clone(&entry)));
        entries.insert(entry_key(database), Arc::clone(&entry));
        entry
    }

    /// Secrets with the same URL share a pool, so that a change of the secret's name keeps the limit.
    pub(super) fn find_entry(&self, entries: &Entries, database: &Database) -> Option<Arc<DatabaseEntry>> {
        let has_same_url = |entry: &&Arc<DatabaseEntry>| {
            let other = entry.state.lock().database.clone();
            other.name == database.name && self.read_url(&other).is_ok_and(|url| self.read_url(database) == Ok(url))
        };
        entries.get(&entry_key(database)).or_else(|| entries.values().find(has_same_url)).cloned()
    }

    pub(super) async fn ask(&self, node: NodeId, database: &Database) -> Result<PoolStatus, NoReport> {
        timeout(REPORT_TIMEOUT, self.peers.report(node, database)).await.unwrap_or(Err(NoReport::Unreachable))
    }

    /// Gives the pool its current share and URL.
    fn configure(&self, entry: &DatabaseEntry) {
        let mut state = entry.state.lock();
        let defined = self.catalog.spec(&state.database.name);
        if let Some(spec) = defined.filter(|spec| spec.secret == state.database.spec.secret) {
            state.database.spec = spec;
            state.needed_at = Instant::now();
        }
        let Database { name, spec } = &state.database;
        let members = self.members();
        match members.usable_share(self.me, &members.shares(name, spec.connections, &state.exited)) {
            Some(share) => entry.pool.configure(share, self.read_url(&state.database)),
            None => entry.pool.configure(0, Err(SqlError::unavailable("this node has no share"))),
        }
    }

    pub(super) fn read_url(&self, Database { name, spec }: &Database) -> Result<ServerUrl, SqlError> {
        let secret = SecretName::new(name.namespace.clone(), spec.secret.clone());
        let url = self.catalog.open_secret(&secret).map_err(SqlError::unavailable)?;
        let invalid = |why| SqlError::unavailable(format!("the secret {} is not a database's URL: {why}", spec.secret));
        ServerUrl::parse(url.expose()).map_err(invalid)
    }

    /// Reads the other nodes' claims, if this voter waits for its share or may have to take one over.
    async fn exchange_claims(&self, entry: &DatabaseEntry) {
        let pending = entry.pool.pending_share();
        let members = self.members();
        let database = entry.state.lock().database.clone();
        let Database { name, spec } = &database;
        let lacks_holder = !members.has_serving_holder(&members.regular_shares(name, spec.connections));
        if pending.is_none() && !(lacks_holder && members.voters.contains_key(&self.me)) {
            entry.state.lock().exited.clear();
            return;
        }

        let others: Vec<_> = members.voters.keys().chain(&members.spares).filter(|node| **node != self.me).collect();
        let reports = join_all(others.iter().map(|node| self.ask(**node, &database))).await;
        let reports = || others.iter().map(|node| **node).zip(&reports);
        let exited = reports().filter(|(_, report)| **report == Err(NoReport::Exited)).map(|(node, _)| node).collect();

        let shares = members.shares(name, spec.connections, &exited);
        let claims = reports().map(|(node, report)| match report {
            Ok(status) => status.claim,
            Err(NoReport::Exited) => 0,
            Err(NoReport::Unreachable) => shares.get(&node).copied().unwrap_or_default(),
        });
        let unclaimed = claims.fold(spec.connections, u32::saturating_sub);
        entry.state.lock().exited = exited;
        self.configure(entry);
        if let Some(share) = pending {
            entry.pool.grant(share, unclaimed);
        }
    }

    /// Returns whether the entry was removed. Its idle connections are closed.
    fn remove_if_unneeded(&self, entry: &Arc<DatabaseEntry>) -> bool {
        let mut entries = self.entries.lock();
        let mut state = entry.state.lock();
        // Requests hold further references, beside those of the table and of the maintenance.
        if Arc::strong_count(entry) > 2 {
            state.needed_at = Instant::now();
        }
        if state.needed_at.elapsed() < UNDEFINED_LIFETIME {
            return false;
        }
        entries.remove(&entry_key(&state.database));
        entry.pool.configure(0, Err(SqlError::unavailable("the database was removed")));
        true
    }
}

async fn maintain(databases: Weak<Databases>, entry: Arc<DatabaseEntry>) {
    while let Some(databases) = databases.upgrade() {
        databases.configure(&entry);
        if databases.remove_if_unneeded(&entry) {
            return;
        }
        databases.exchange_claims(&entry).await;
        drop(databases);

        let interval = if entry.pool.pending_share().is_some() { CLAIM_INTERVAL } else { MAINTENANCE_INTERVAL };
        timeout(interval, entry.changed.notified()).await.ok();
    }
}
