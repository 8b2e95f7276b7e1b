//! For tests: nodes that reach each other in memory.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Weak},
};

use async_trait::async_trait;
use onrush_egress::{AddressRules, HostConnector, public_tls};
use onrush_invoke::Deadline;
use onrush_types::{DatabaseName, DatabaseSpec, NodeId, SecretName, SecretValue};
use parking_lot::Mutex;

use crate::{
    Attempt, Caller, Database, DatabaseCatalog, Databases, DatabasesDependencies, Members, NoReport, PoolPeers,
    PoolStatus, SqlRequest, VoterState,
};

/// One node's catalog.
#[derive(Default)]
pub struct FakeCatalog {
    /// The value of every secret.
    pub url: Mutex<String>,
    /// The definition of every database.
    pub spec: Mutex<Option<DatabaseSpec>>,
}

impl DatabaseCatalog for FakeCatalog {
    fn spec(&self, _: &DatabaseName) -> Option<DatabaseSpec> {
        self.spec.lock().clone()
    }

    fn open_secret(&self, _: &SecretName) -> Result<SecretValue, String> {
        SecretValue::new(&self.url.lock())
    }
}

/// The network between nodes.
#[derive(Default)]
pub struct FakePeers {
    /// A node that is missing or dropped has exited; `None` is one that cannot be reached.
    pub nodes: Mutex<BTreeMap<NodeId, Option<Weak<Databases>>>>,
}

impl FakePeers {
    /// The parts of a node that may connect to this machine, and trusts the authorities in the file.
    pub fn parts(
        self: &Arc<Self>,
        me: NodeId,
        catalog: Arc<FakeCatalog>,
        authorities: Option<&Path>,
    ) -> DatabasesDependencies {
        let loopback = "127.0.0.0/8".parse().expect("it is a network");
        let hosts = HostConnector::new(AddressRules { allow_networks: vec![loopback], deny_networks: Vec::new() });
        let tls = public_tls(authorities).expect("the test has written the file");
        DatabasesDependencies { me, catalog, peers: self.clone(), hosts, tls, traces: None }
    }

    fn reach(&self, node: NodeId) -> Result<Arc<Databases>, NoReport> {
        let link = self.nodes.lock().get(&node).cloned().ok_or(NoReport::Exited)?;
        link.ok_or(NoReport::Unreachable)?.upgrade().ok_or(NoReport::Exited)
    }
}

#[async_trait]
impl PoolPeers for FakePeers {
    async fn execute(
        &self,
        node: NodeId,
        database: &Database,
        caller: &Caller,
        request: &SqlRequest,
        deadline: Deadline,
    ) -> Attempt {
        let Ok(node) = self.reach(node) else { return Attempt::Declined };
        node.execute_here(database, caller, request.clone(), deadline).await
    }

    async fn report(&self, node: NodeId, database: &Database) -> Result<PoolStatus, NoReport> {
        Ok(self.reach(node)?.report(database))
    }
}

/// Voters that are all alive.
pub fn serving_voters(ids: impl IntoIterator<Item = u64>) -> Members {
    Members { voters: ids.into_iter().map(|id| (NodeId(id), VoterState::Serving)).collect(), spares: Vec::new() }
}

/// The only node of a cluster. Every secret has this URL, and its catalog defines no database.
pub fn single_node(url: impl Into<String>) -> Arc<Databases> {
    let catalog = Arc::new(FakeCatalog { url: Mutex::new(url.into()), spec: Mutex::default() });
    let databases = Databases::new(Arc::new(FakePeers::default()).parts(NodeId(1), catalog, None));
    databases.update(serving_voters([1]));
    databases
}
