//! Connects this node's pools for PostgreSQL to the cluster: definitions, secrets, and who holds connections.

mod peers; // requests and reports between nodes

use std::{collections::BTreeSet, sync::Arc};

use onrush_catalog::Catalog;
use onrush_egress::{HostConnector, public_tls};
use onrush_sql::{DatabaseCatalog, Databases, DatabasesDependencies, Members, VoterState};
use onrush_trust::{Vault, open_secret};
use onrush_types::{ClusterView, DatabaseName, DatabaseSpec, NodeId, SecretName, SecretValue};
use tokio::sync::watch;

use self::peers::RemotePools;
pub(crate) use self::peers::{decode_database, encode_database, pools_service};
use crate::{
    context::NodeContext,
    node_base::NodeBase,
    running_node::RunningNode,
    supervisor::{Stage, Supervisor},
};

struct LocalCatalog {
    catalog: watch::Receiver<Arc<Catalog>>,
    vault: Vault,
}

impl DatabaseCatalog for LocalCatalog {
    fn spec(&self, name: &DatabaseName) -> Option<DatabaseSpec> {
        self.catalog.borrow().databases.get(name).map(|spec| DatabaseSpec::clone(spec))
    }

    fn open_secret(&self, name: &SecretName) -> Result<SecretValue, String> {
        let catalog = Arc::clone(&self.catalog.borrow());
        open_secret(&self.vault, &catalog, name)
    }
}

pub(crate) fn build_databases(base: &NodeBase, context: &NodeContext) -> anyhow::Result<Arc<Databases>> {
    let egress = &base.settings.tune.wasm.egress;
    Ok(Databases::new(DatabasesDependencies {
        me: context.me,
        catalog: Arc::new(LocalCatalog { catalog: context.catalog.clone(), vault: base.vault() }),
        peers: Arc::new(RemotePools(context.connect_peers())),
        hosts: HostConnector::new(egress.address_rules()),
        tls: public_tls(egress.authorities.as_deref()).map_err(anyhow::Error::msg)?,
        traces: base.traces.clone().map(|traces| traces as _),
    }))
}

pub(crate) fn start_databases(node: &RunningNode, context: &NodeContext, supervisor: &mut Supervisor) {
    let databases = Arc::clone(&node.data.databases);
    let mut voters = node.consensus.settled_voters();
    let mut view = context.view.clone();
    let mut catalog = context.catalog.clone();
    let follow_cluster = async move {
        loop {
            let voter_ids = Arc::clone(&voters.borrow_and_update());
            let nodes = Arc::clone(&view.borrow_and_update());
            databases.update(list_members(&voter_ids, &nodes));
            tokio::select! {
                Ok(()) = voters.changed() => {}
                Ok(()) = view.changed() => {}
                Ok(()) = catalog.changed() => {}
                else => return,
            }
        }
    };

    let stop = supervisor.stop_of(Stage::Work);
    supervisor.spawn(Stage::Work, "databases", async move {
        tokio::join!(stop.run_until_cancelled(follow_cluster), stop.cancelled());
        Ok(())
    });
}

fn list_members(voters: &BTreeSet<NodeId>, view: &ClusterView) -> Members {
    let state = |id: NodeId| match view.get(id) {
        Some(node) if node.alive && node.draining => VoterState::Stopping,
        Some(node) if node.alive => VoterState::Serving,
        _ => VoterState::Suspected,
    };
    let spares = view.alive().filter(|node| node.roles.control && !voters.contains(&node.id));
    Members {
        voters: voters.iter().map(|id| (*id, state(*id))).collect(),
        spares: spares.map(|node| node.id).collect(),
    }
}
