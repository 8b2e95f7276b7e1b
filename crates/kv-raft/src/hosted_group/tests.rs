//! Three hosts of the group of the calls, of which one lags or cannot reach the leader.

use std::collections::BTreeMap;

use async_trait::async_trait;
use onrush_catalog::{Catalog, CatalogStore as _, Command, CurrentCatalog, Proposal, fake::FakeStore};
use onrush_kv::{Accounting, StoreReplica as _};
use onrush_proto::{
    peers::{FindPeer, PeerChannels},
    stores::{StoreOperation, StoreRequest, StoresClient},
};
use onrush_raft::{GroupRegistry, PeerChannel, PeerNetwork, box_channel, storage::memory_disk};
use onrush_seams::{SystemClock, TokioNetwork};
use onrush_types::{ClusterId, ClusterVersionRange, ClusterView, CodedError, ReplicaPosition, RequestId, Roles};
use parking_lot::Mutex;
use tempfile::TempDir;
use tonic::{Status, service::Routes};

use super::*;
use crate::{GroupHost, LocalReplica, StoredGroups, placement::tests::ids};

const CALLS: StoreGroup = StoreGroup::Calls;

/// Longer than any state takes to be detected.
const SETTLING_TIME: Duration = Duration::from_secs(15);

/// What the nodes share, and the test changes.
#[derive(Default)]
struct Conditions {
    services: BTreeMap<NodeId, Routes>,
    /// A sender, and the node that it cannot connect to.
    broken_link: Option<(NodeId, NodeId)>,
    behind_in_catalog: Option<NodeId>,
    /// Where all nodes take requests for stores.
    store_address: Option<String>,
}

/// The rest of one node.
struct TestNode {
    me: NodeId,
    conditions: Arc<Mutex<Conditions>>,
    store: Arc<FakeStore>,
}

impl PeerNetwork for TestNode {
    fn channel(&self, peer: NodeId) -> Result<PeerChannel, Status> {
        let conditions = self.conditions.lock();
        let services = conditions.services.get(&peer).filter(|_| conditions.broken_link != Some((self.me, peer)));
        services.cloned().map(box_channel).ok_or_else(|| Status::unavailable("no link"))
    }
}

impl FindPeer for TestNode {
    fn find(&self, _: NodeId) -> Option<String> {
        self.conditions.lock().store_address.clone()
    }
}

#[async_trait]
impl CurrentCatalog for TestNode {
    fn is_behind(&self) -> bool {
        self.conditions.lock().behind_in_catalog == Some(self.me)
    }

    fn current_nodes(&self) -> BTreeSet<NodeId> {
        ids(&[3])
    }

    async fn read_current(&self) -> Result<Arc<Catalog>, CodedError> {
        self.store.watch().read_current().await
    }
}

/// Node 1 leads.
struct Hosts {
    all: Vec<Arc<GroupHost>>,
    conditions: Arc<Mutex<Conditions>>,
    _dirs: [TempDir; 3],
}

impl Hosts {
    async fn start() -> Self {
        let store = FakeStore::new();
        let join = |name: &str| {
            let name = name.parse().unwrap();
            Command::AllocateNode { name, peer: "127.0.0.1:7071".to_owned(), roles: Roles::default(), token: None }
        };
        for command in [join("n2"), join("n3"), Command::FormGroup { group: CALLS.id().0, founder: NodeId(1) }] {
            let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
            store.commit(proposal, SETTLING_TIME).await.unwrap().accepted().unwrap();
        }

        let conditions = Arc::<Mutex<Conditions>>::default();
        let dirs = [(); 3].map(|()| TempDir::new().unwrap());
        let node = |id| TestNode { me: NodeId(id), conditions: Arc::clone(&conditions), store: Arc::clone(&store) };
        let all = (1..).zip(&dirs).map(|(id, dir)| start_host(Arc::new(node(id)), dir)).collect();
        let hosts = Self { all, conditions, _dirs: dirs };
        hosts.settle().await;
        assert_eq!(**hosts.replica(0).group.voters().borrow(), ids(&[1, 2, 3]));
        hosts
    }

    fn replica(&self, index: usize) -> Arc<HostedGroup> {
        self.all[index].hosted(CALLS.id()).unwrap()
    }

    /// Passes the positions between the hosts for a while.
    async fn settle(&self) {
        for _ in 0..SETTLING_TIME.as_secs() {
            sleep(Duration::from_secs(1)).await;
            for host in &self.all {
                let others = self.all.iter().filter(|other| other.context.me != host.context.me);
                host.observe_peers(&others.map(|other| (other.context.me, other.positions())).collect());
            }
        }
    }

    /// Which hosts fire schedules and dispatch calls.
    fn doing_leaders_work(&self) -> Vec<bool> {
        self.all.iter().map(|host| LocalReplica::new(Arc::clone(host), CALLS).leading_state().is_some()).collect()
    }

    /// Whether a host's own replica takes its fresh and its local requests.
    fn serves(&self, index: usize) -> [bool; 2] {
        [Consistency::Fresh, Consistency::Local].map(|consistency| self.replica(index).can_serve(consistency))
    }
}

fn start_host(node: Arc<TestNode>, dir: &TempDir) -> Arc<GroupHost> {
    let me = node.me;
    let registry = Arc::new(GroupRegistry::default());
    let (raft, catalog) = registry.services(4 << 20);
    node.conditions.lock().services.insert(me, Routes::new(raft).add_service(catalog));

    let view = ClusterView { me, nodes: (1..=3).map(|id| disk_size::tests::node(id, 0, false)).collect() };
    let context = HostContext {
        me,
        dir: dir.path().to_owned(),
        versions: ClusterVersionRange::SUPPORTED,
        catalog: node.store.watch(),
        current_catalog: node.clone(),
        voters: watch::channel(Arc::new(ids(&[1, 2, 3]))).1,
        commits: node.store.clone(),
        view: watch::channel(Arc::new(view)).1,
        network: node.clone(),
        registry,
        peers: StoresClient::new(PeerChannels::new(ClusterId::new(), Arc::new(TokioNetwork), node)),
        clock: Arc::new(SystemClock),
        call_accounting: Accounting { direct: |_, _| None, dependent: |_, _| None },
        add_detector: Arc::new(|_, _| {}),
    };
    let config = Config::default();
    let storage = memory_disk::open(&memory_disk::MemoryDisk::new(), &config.storage).unwrap();
    let stored = StoredGroups { open: [(CALLS.id(), storage)].into(), ..StoredGroups::default() };
    let host = GroupHost::new(config, context, stored);
    tokio::spawn(Arc::clone(&host).run(CancellationToken::new()));
    host
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_behind_in_the_catalog_stops_its_work_and_hands_over_to_a_current_voter() {
    let hosts = Hosts::start().await;
    assert_eq!(hosts.doing_leaders_work(), [true, false, false]);

    hosts.conditions.lock().behind_in_catalog = Some(NodeId(1));
    assert_eq!(hosts.doing_leaders_work(), [false; 3], "the leader works from an old catalog");
    hosts.settle().await;
    assert_eq!(hosts.doing_leaders_work(), [false, false, true], "the current voter has not taken over");
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_cannot_reach_its_leader_leaves_all_but_local_reads_to_the_other_follower() {
    let hosts = Hosts::start().await;
    assert_eq!(hosts.serves(2), [true, true]);

    hosts.conditions.lock().broken_link = Some((NodeId(3), NodeId(1)));
    hosts.settle().await;
    assert_eq!(hosts.serves(2), [false, true]);
    assert_eq!(hosts.all[2].order_replicas(CALLS.id()), [NodeId(2)]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_behind_serves_not_even_local_reads() {
    let hosts = Hosts::start().await;
    let ahead = ReplicaPosition { applied_index: 1_000, ..hosts.replica(0).group.position() };
    for _ in 0..SETTLING_TIME.as_secs() {
        hosts.all[2].observe_peers(&[(NodeId(1), [(CALLS.id().0, ahead)].into())].into());
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(hosts.serves(2), [false, false], "a replica serves old data");
}

#[tokio::test(start_paused = true)]
async fn no_further_replica_is_asked_after_the_deadline() {
    let hosts = Hosts::start().await;
    tokio::time::resume();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    hosts.conditions.lock().store_address = Some(silent.local_addr().unwrap().to_string());

    let timeout = Duration::from_millis(100);
    let operation = StoreOperation::Stores { namespace: None };
    let mut request = StoreRequest { group: CALLS.id().0, timeout, consistency: Consistency::Fresh, operation };
    hosts.all[2].execute_remotely(CALLS.id(), &mut request, Instant::now() + timeout).await.unwrap_err();
    silent.set_nonblocking(true).unwrap();
    assert_eq!(silent.incoming().map_while(Result::ok).count(), 1);
}
