//! The key-value stores of a node: the real components, over the simulated network and disk.

use std::{path::PathBuf, sync::Arc, time::Duration};

use onrush_catalog::CatalogStore as _;
use onrush_catalog_raft::{Consensus, memory_disk::WriteDelay};
use onrush_clock::ClusterClock;
use onrush_kv_raft::{Config, GroupHost, HostContext, HostError, StoreGroup, StoredGroups, simulation::SimulatedDisk};
use onrush_proto::{peers::PeerChannels, stores::StoresClient};
use onrush_types::{ClusterVersionRange, ClusterView};
use tokio::sync::watch;

use crate::{machine_disk::MachineDisk, simulated_node::NodeResources};

/// The groups that are simulated.
pub(crate) const STORE_GROUPS: [StoreGroup; 2] = [StoreGroup::Keys, StoreGroup::Calls];

/// Takes a snapshot every few dozen entries, as the catalog does.
fn config() -> Config {
    Config { snapshot_every: 25, timeout: Duration::from_secs(3), ..Config::default() }
}

/// The parts of a machine's disk that hold the groups.
pub(crate) fn simulated_disk(disk: &MachineDisk, write_delay: WriteDelay) -> SimulatedDisk {
    let parts = [(StoreGroup::Keys, disk.keys.clone()), (StoreGroup::Calls, disk.calls.clone())].into();
    SimulatedDisk { parts, write_delay, config: config().storage }
}

/// Opens the groups on the machine's disk.
pub(crate) fn open_groups(resources: &NodeResources<'_>) -> Result<StoredGroups, HostError> {
    StoredGroups::open_simulated(simulated_disk(resources.disk, resources.machine.store_write_latency()))
}

/// What the stores need from the rest of the node.
pub(crate) struct StoresContext {
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    pub(crate) clock: Arc<ClusterClock>,
    pub(crate) versions: ClusterVersionRange,
    pub(crate) stored: StoredGroups,
}

/// Builds the node's part of the stores. Each use of `peers` returns connections of their own.
pub(crate) fn build_group_host(
    consensus: &Arc<Consensus>,
    context: StoresContext,
    peers: &dyn Fn() -> PeerChannels,
) -> Arc<GroupHost> {
    let detectors = Arc::clone(consensus);
    let host_context = HostContext {
        me: consensus.identity().node,
        // Unused, because the groups are on the simulated disk.
        dir: PathBuf::new(),
        versions: context.versions,
        catalog: consensus.watch(),
        current_catalog: consensus.clone(),
        voters: consensus.settled_voters(),
        commits: consensus.clone(),
        view: context.view,
        network: consensus.member_network(peers()),
        registry: Arc::clone(consensus.groups()),
        peers: StoresClient::new(peers()),
        clock: context.clock,
        call_accounting: onrush_workflows::ACCOUNTING,
        add_detector: Arc::new(move |group, detector| detectors.add_rollback_detector(group, detector)),
    };
    GroupHost::new(config(), host_context, context.stored)
}
