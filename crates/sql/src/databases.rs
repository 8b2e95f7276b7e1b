//! All databases, as one node reaches them: through its own pool, or in one hop through that of a voter.

mod body_reader; // bounds the memory of requests that are being received
mod claims; // this node's share, without overlapping that of another node
mod http_api; // requests and responses

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures::future::join_all;
use onrush_egress::HostConnector;
use onrush_invoke::Deadline;
use onrush_types::{Code, DatabaseName, Label, NodeId};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::{
    runtime::Handle,
    sync::Notify,
    time::{Instant, sleep},
};

use crate::{
    Attempt, Caller, Database, DatabaseCatalog, Members, PoolPeers, PoolStatus, RequestSink, SqlError, SqlRequest,
    connection::Connector, metrics::count_error, pool::Pool, server_url::DEFAULT_SCHEMA,
};

/// How long a request looks for a node with a share, while the voters change.
const SEARCH_TIME: Duration = Duration::from_secs(3);
const SEARCH_BACKOFF: Duration = Duration::from_millis(100);

/// What [`Databases`] is built from.
pub struct DatabasesDependencies {
    /// This node.
    pub me: NodeId,
    /// Definitions and secrets.
    pub catalog: Arc<dyn DatabaseCatalog>,
    /// The other nodes.
    pub peers: Arc<dyn PoolPeers>,
    /// Applies the operator's rules for egress.
    pub hosts: HostConnector,
    /// Has the trusted authorities.
    pub tls: ClientConfig,
    /// None without a collector of traces.
    pub traces: Option<Arc<dyn RequestSink>>,
}

/// Runs requests within the cluster's limit of connections.
pub struct Databases {
    me: NodeId,
    catalog: Arc<dyn DatabaseCatalog>,
    peers: Arc<dyn PoolPeers>,
    traces: Option<Arc<dyn RequestSink>>,
    connector: Connector,
    bodies: body_reader::BodyReader,
    runtime: Handle,
    members: Mutex<Arc<Members>>,
    /// By name and secret: the migrations of a release that changes the secret go to the new server.
    entries: Mutex<Entries>,
    /// The definitions of the releases that this node is preparing.
    uncommitted: Mutex<Vec<Weak<Database>>>,
}

type Entries = BTreeMap<(DatabaseName, Label), Arc<DatabaseEntry>>;

/// A database that this node has had a request for.
struct DatabaseEntry {
    pool: Arc<Pool>,
    state: Mutex<EntryState>,
    /// This node's requests, by the node that has them.
    in_flight: Mutex<BTreeMap<NodeId, u32>>,
    changed: Notify,
}

struct EntryState {
    database: Database,
    /// Voters that refused the last connection.
    exited: BTreeSet<NodeId>,
    /// When the catalog last defined it, or it was last used.
    needed_at: Instant,
}

impl Databases {
    /// Connections run on the current runtime. Nothing is served before [`Self::update`].
    pub fn new(deps: DatabasesDependencies) -> Arc<Self> {
        let DatabasesDependencies { me, catalog, peers, hosts, tls, traces } = deps;
        Arc::new(Self {
            me,
            catalog,
            peers,
            traces,
            connector: Connector::new(hosts, tls),
            bodies: body_reader::BodyReader::new(),
            runtime: Handle::current(),
            members: Mutex::default(),
            entries: Mutex::default(),
            uncommitted: Mutex::default(),
        })
    }

    /// Lets a program use a database in its trial start, before the catalog has it. Applies until the `Arc` is dropped.
    pub fn define_uncommitted(&self, database: &Arc<Database>) {
        let mut uncommitted = self.uncommitted.lock();
        uncommitted.retain(|earlier| earlier.strong_count() > 0);
        uncommitted.push(Arc::downgrade(database));
    }

    /// A database of this node's catalog, or else an uncommitted one.
    ///
    /// # Errors
    /// `not_found`.
    pub fn find(&self, name: &DatabaseName) -> Result<Database, SqlError> {
        if let Some(spec) = self.catalog.spec(name) {
            return Ok(Database { name: name.clone(), spec });
        }
        let uncommitted = self.uncommitted.lock().iter().filter_map(Weak::upgrade).find(|known| known.name == *name);
        uncommitted.map(Arc::unwrap_or_clone).ok_or_else(|| {
            let message = format!("there is no database {name}: define it as [database.{}] in a manifest", name.name);
            SqlError::new(Code::NotFound, message)
        })
    }

    /// Runs a request at most once, and returns its results as JSON. Dropping the future cancels it.
    ///
    /// # Errors
    /// See [`SqlError`].
    pub async fn execute(
        self: &Arc<Self>,
        database: &Database,
        caller: Caller,
        request: SqlRequest,
        deadline: Deadline,
    ) -> Result<Bytes, SqlError> {
        self.execute_shared(database, &caller, &Arc::new(request), deadline).await
    }

    /// Runs the request of another node on this node's pool.
    pub async fn execute_here(
        self: &Arc<Self>,
        database: &Database,
        caller: &Caller,
        request: SqlRequest,
        deadline: Deadline,
    ) -> Attempt {
        self.entry(database).pool.execute(caller, Arc::new(request), deadline).await
    }

    /// Whether the URLs of two databases lead to the same tables.
    pub fn has_same_tables(&self, first: &Database, second: &Database) -> bool {
        let (Ok(first), Ok(second)) = (self.read_url(first), self.read_url(second)) else { return false };
        let schema = |schema: Option<String>| schema.filter(|schema| schema != DEFAULT_SCHEMA);
        let has_common_host = first
            .hosts
            .iter()
            .any(|host| second.hosts.iter().any(|other| (&host.name, host.port) == (&other.name, other.port)));
        has_common_host
            && (first.database, first.options, schema(first.schema))
                == (second.database, second.options, schema(second.schema))
    }

    /// This node's pool.
    pub fn report(&self, database: &Database) -> PoolStatus {
        self.find_entry(&self.entries.lock(), database).map(|entry| entry.pool.status()).unwrap_or_default()
    }

    /// The connections for which a drain of this node waits.
    pub fn count_unfinished(&self) -> usize {
        self.entries.lock().values().map(|entry| entry.pool.count_unfinished() as usize).sum()
    }

    /// The pool of each voter; `None` if it does not answer.
    pub async fn status(&self, database: &Database) -> Vec<(NodeId, Option<PoolStatus>)> {
        let members = self.members();
        let reports = members.voters.keys().map(|node| async move {
            let status = if *node == self.me { Ok(self.report(database)) } else { self.ask(*node, database).await };
            (*node, status.ok())
        });
        join_all(reports).await
    }

    fn members(&self) -> Arc<Members> {
        Arc::clone(&self.members.lock())
    }

    async fn execute_shared(
        self: &Arc<Self>,
        database: &Database,
        caller: &Caller,
        request: &Arc<SqlRequest>,
        deadline: Deadline,
    ) -> Result<Bytes, SqlError> {
        let outcome = self.route(database, caller, request, deadline).await;
        outcome.inspect_err(|error| count_error(&database.name, error.code))
    }

    async fn route(
        self: &Arc<Self>,
        database: &Database,
        caller: &Caller,
        request: &Arc<SqlRequest>,
        deadline: Deadline,
    ) -> Result<Bytes, SqlError> {
        let entry = self.entry(database);
        request.check()?;
        let search_end = deadline.shrink(SEARCH_TIME);
        loop {
            let candidates = match entry.pool.has_capacity(caller) {
                true => vec![self.me],
                false => self.rank_voters(&entry, database),
            };
            for node in candidates {
                let _counted = InFlight::new(&entry, node);
                let attempt = match node == self.me {
                    true => entry.pool.execute(caller, Arc::clone(request), deadline).await,
                    false => self.peers.execute(node, database, caller, request, deadline).await,
                };
                if let Attempt::Finished(outcome) = attempt {
                    return outcome;
                }
            }

            if search_end.remaining() <= SEARCH_BACKOFF {
                let name = &database.name.name;
                let message = format!("no voter with connections to the database {name} is reachable");
                return Err(SqlError::unavailable(message));
            }
            sleep(SEARCH_BACKOFF).await;
        }
    }

    /// Least outstanding requests first, weighted by share. Voters without one follow: they may have taken it over.
    fn rank_voters(&self, entry: &DatabaseEntry, database: &Database) -> Vec<NodeId> {
        let members = self.members();
        let shares = members.regular_shares(&database.name, database.spec.connections);
        let in_flight = entry.in_flight.lock();
        let mut voters: Vec<_> = members.voters.keys().copied().collect();
        voters.sort_by_key(|node| {
            let requests = u64::from(in_flight.get(node).copied().unwrap_or_default());
            let load = shares.get(node).map_or(u64::MAX, |share| (requests << 16) / u64::from(*share));
            (members.voters[node], load, *node != self.me)
        });
        voters
    }
}

fn entry_key(database: &Database) -> (DatabaseName, Label) {
    (database.name.clone(), database.spec.secret.clone())
}

/// Counts a request until it is dropped.
struct InFlight<'a> {
    entry: &'a DatabaseEntry,
    node: NodeId,
}

impl<'a> InFlight<'a> {
    fn new(entry: &'a DatabaseEntry, node: NodeId) -> Self {
        *entry.in_flight.lock().entry(node).or_default() += 1;
        Self { entry, node }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.entry.in_flight.lock().entry(self.node).and_modify(|count| *count -= 1);
    }
}
