//! Nodes with a cache on disk, which fail, restart and come back, on paused time.

use std::{collections::BTreeMap, io, path::PathBuf};

use async_trait::async_trait;
use bytes::Bytes;
use onrush_progress::Progress;
use onrush_seams::WallClock;
use tokio::{task::JoinHandle, time::sleep};

use super::{
    journal::{DAY_MS, NAMESPACE_BYTES, NODE_BYTES},
    *,
};

/// Long enough for pulls from random nodes to have reached each of them.
const CATCH_UP: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Network {
    running: Mutex<BTreeMap<u64, Arc<Purges>>>,
    /// Nodes that are considered alive, and exchange no messages.
    cut_off: Mutex<Vec<u64>>,
    /// Nodes that are known to be cut off.
    unreachable: Mutex<Vec<u64>>,
    elapsed_ms: AtomicU64,
}

impl WallClock for Network {
    fn now_ms(&self) -> u64 {
        1_700_000_000_000 + self.elapsed_ms.load(Ordering::Relaxed)
    }
}

struct Link {
    me: u64,
    network: Arc<Network>,
}

#[async_trait]
impl PurgePeers for Link {
    fn list(&self) -> Vec<PurgePeer> {
        let describe = |id| {
            let is_running = self.network.running.lock().contains_key(&id);
            let state = if is_running { PeerState::Alive } else { PeerState::Unreachable };
            let state = if self.network.unreachable.lock().contains(&id) { PeerState::Unreachable } else { state };
            PurgePeer { id: NodeId(id), name: label(&format!("n{id}")), state }
        };
        (0..3).filter(|id| *id != self.me).map(describe).collect()
    }

    async fn send(&self, to: NodeId, message: Bytes) -> Result<Bytes, String> {
        let is_cut_off = self.network.cut_off.lock().iter().any(|id| [self.me, to.0].contains(id));
        if is_cut_off {
            return std::future::pending().await;
        }
        let peer = self.network.running.lock().get(&to.0).cloned();
        peer.ok_or("connection refused")?.answer_peer(&message).await
    }
}

/// Entries of the form `NAMESPACE/PATH`.
#[derive(Default)]
struct Disk {
    entries: Mutex<Vec<&'static str>>,
    is_broken: AtomicBool,
}

#[async_trait]
impl PurgedStore for Disk {
    async fn remove_purged(&self, purged: &PurgedSet) -> io::Result<()> {
        if self.is_broken.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.entries.lock().retain(|entry| {
            let (namespace, subject) = describe(entry);
            !purged.matches(&namespace, &subject)
        });
        Ok(())
    }
}

fn label(text: &str) -> Label {
    text.parse().unwrap()
}

fn describe(entry: &str) -> (Label, CacheSubject) {
    let (namespace, path) = entry.split_at(entry.find('/').unwrap());
    (label(namespace), CacheSubject::new(&label("web")).with_url(path))
}

fn watch(purges: &Purges, entry: &str) -> PurgeWatch {
    let (namespace, subject) = describe(entry);
    purges.mark(&namespace).watch(subject)
}

async fn purge(purges: &Purges, entry: &str) -> PurgeOutcome {
    let (namespace, path) = entry.split_at(entry.find('/').unwrap());
    let selection = PurgeSelection { urls: vec![path.to_owned()], ..PurgeSelection::default() };
    purges.purge(&label(namespace), selection).await.unwrap()
}

const ENTRIES: [&str; 3] = ["shop/a", "shop/b", "blog/a"];

struct TestCluster {
    network: Arc<Network>,
    disks: [Arc<Disk>; 3],
    tasks: BTreeMap<u64, JoinHandle<()>>,
    dir: tempfile::TempDir,
}

impl TestCluster {
    /// Each disk has all [`ENTRIES`].
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Self { network: Arc::default(), disks: Default::default(), tasks: BTreeMap::new(), dir };
        for id in 0..3 {
            cluster.launch(id).await;
        }
        sleep(CATCH_UP).await;
        for disk in &cluster.disks {
            disk.entries.lock().extend(ENTRIES);
        }
        cluster
    }

    fn file(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    async fn launch(&mut self, id: u64) {
        let peers = Arc::new(Link { me: id, network: Arc::clone(&self.network) });
        let name = label(&format!("n{id}"));
        let cluster = PurgeCluster { me: NodeId(id), name, peers, clock: self.network.clone(), file: self.file(id) };
        let purges = Purges::open(cluster).await;
        purges.add_store(self.disks[id as usize].clone());
        self.network.running.lock().insert(id, Arc::clone(&purges));
        self.tasks.insert(id, tokio::spawn(async move { purges.run(&Progress::default()).await }));
    }

    fn kill(&mut self, id: u64) {
        self.network.running.lock().remove(&id);
        self.tasks.remove(&id).unwrap().abort();
    }

    fn node(&self, id: u64) -> Arc<Purges> {
        Arc::clone(&self.network.running.lock()[&id])
    }

    fn entries(&self, id: usize) -> Vec<&'static str> {
        self.disks[id].entries.lock().clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_has_reached_all_nodes_when_it_returns() {
    let cluster = TestCluster::start().await;
    let watches = ENTRIES.map(|entry| watch(&cluster.node(2), entry));
    let outcome = purge(&cluster.node(0), "shop/a").await;
    assert_eq!(outcome, PurgeOutcome { confirmed: vec!["n0".into(), "n1".into(), "n2".into()], unconfirmed: vec![] });
    assert_eq!(watches.each_ref().map(PurgeWatch::is_purged), [true, false, false]);
    assert!((0..3).all(|id| cluster.entries(id) == ["shop/b", "blog/a"]));

    let refilled = watch(&cluster.node(2), "shop/a");
    sleep(CATCH_UP).await;
    assert!(!refilled.is_purged());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_cut_off_is_named_and_catches_up_without_the_origin() {
    let mut cluster = TestCluster::start().await;
    cluster.network.cut_off.lock().push(2);
    assert_eq!(purge(&cluster.node(0), "shop/a").await.unconfirmed, ["n2"]);
    cluster.kill(0);
    assert_eq!(cluster.entries(2), ENTRIES);

    let copied_from_late_node = watch(&cluster.node(1), "shop/a");
    cluster.network.cut_off.lock().clear();
    sleep(CATCH_UP).await;
    assert_eq!(cluster.entries(2), ["shop/b", "blog/a"]);
    assert!(copied_from_late_node.is_purged());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_down_drops_what_it_missed_and_keeps_the_rest() {
    let mut cluster = TestCluster::start().await;
    purge(&cluster.node(0), "shop/earlier").await;
    sleep(CATCH_UP).await;
    cluster.kill(2);
    assert_eq!(purge(&cluster.node(0), "shop/a").await.unconfirmed, ["n2"]);

    cluster.network.cut_off.lock().push(2);
    cluster.launch(2).await;
    sleep(CATCH_UP).await;
    assert!(!cluster.node(2).has_caught_up());
    cluster.network.cut_off.lock().clear();
    sleep(CATCH_UP).await;
    assert!(cluster.node(2).has_caught_up());
    assert_eq!(cluster.entries(2), ["shop/b", "blog/a"]);
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_of_all_nodes_a_missed_purge_drops_its_namespace() {
    let mut cluster = TestCluster::start().await;
    cluster.kill(2);
    purge(&cluster.node(0), "shop/a").await;
    for id in 0..2 {
        cluster.kill(id);
    }
    for id in 0..3 {
        cluster.launch(id).await;
    }
    sleep(CATCH_UP).await;
    assert_eq!(cluster.entries(0), ["shop/b", "blog/a"]);
    assert_eq!(cluster.entries(2), ["blog/a"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_know_what_it_missed_drops_everything() {
    for fault in ["none", "missing", "changed", "away", "clock"] {
        let mut cluster = TestCluster::start().await;
        cluster.network.elapsed_ms.store(DAY_MS * u64::from(fault == "clock") * 30, Ordering::Relaxed);
        sleep(CATCH_UP).await;
        *cluster.disks[2].entries.lock() = ENTRIES.into();
        cluster.kill(2);

        let file = cluster.file(2);
        match fault {
            "missing" => std::fs::remove_file(&file).unwrap(),
            "changed" => {
                std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("000,", "001,")).unwrap()
            }
            "away" => cluster.network.elapsed_ms.store(7 * DAY_MS, Ordering::Relaxed),
            _ => cluster.network.elapsed_ms.store(0, Ordering::Relaxed),
        }
        cluster.launch(2).await;
        sleep(CATCH_UP).await;
        assert_eq!(cluster.entries(2).is_empty(), fault != "none", "{fault}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_down_or_whose_disk_fails_does_not_confirm() {
    let mut cluster = TestCluster::start().await;
    cluster.kill(2);
    cluster.disks[1].is_broken.store(true, Ordering::Relaxed);
    for taken_by in 0..2 {
        assert_eq!(purge(&cluster.node(taken_by), "shop/a").await.unconfirmed, ["n1", "n2"]);
    }

    cluster.disks[1].is_broken.store(false, Ordering::Relaxed);
    sleep(CATCH_UP).await;
    assert_eq!(cluster.entries(1), ["shop/b", "blog/a"]);
}

#[tokio::test(start_paused = true)]
async fn a_flood_is_bounded_and_drops_only_entries_of_its_own_namespace() {
    let cluster = TestCluster::start().await;
    let watches = ENTRIES.map(|entry| watch(&cluster.node(2), entry));
    cluster.network.unreachable.lock().push(2);
    cluster.network.cut_off.lock().push(2);
    let node = cluster.node(0);
    purge(&node, "shop/a").await;
    purge(&node, "blog/other").await;
    for number in 0..100 {
        purge(&node, &format!("shop/{number}{}", "x".repeat(64 << 10))).await;
    }
    assert!((0..2).all(|id| cluster.node(id).journal.lock().bytes() <= NAMESPACE_BYTES + 4_096));
    assert_eq!(cluster.entries(1), ["shop/b", "blog/a"]);

    cluster.network.unreachable.lock().clear();
    cluster.network.cut_off.lock().clear();
    sleep(CATCH_UP).await;
    assert_eq!(watches.each_ref().map(PurgeWatch::is_purged), [true, true, false]);
    assert_eq!(cluster.entries(2), ["blog/a"]);
}

#[tokio::test]
async fn floods_in_many_namespaces_leave_a_quiet_one_and_entries_in_use_alone() {
    let purges = Purges::new();
    let [quiet, hot, cold] = ["quiet/a", "flood-0/a", "flood-0/b"].map(|entry| watch(&purges, entry));
    purge(&purges, "quiet/other").await;
    for number in 0..800 {
        purge(&purges, &format!("flood-{}/{}", number % 8, "x".repeat(64 << 10))).await;
        assert!(purges.journal.lock().bytes() <= NODE_BYTES && !hot.is_purged());
    }
    assert!(!quiet.is_purged() && cold.is_purged());
}

#[tokio::test(start_paused = true)]
async fn old_purges_are_forgotten_without_dropping_entries() {
    let cluster = TestCluster::start().await;
    purge(&cluster.node(0), "shop/a").await;
    for _ in 0..9 {
        cluster.network.elapsed_ms.fetch_add(DAY_MS, Ordering::Relaxed);
        sleep(CATCH_UP).await;
    }
    assert!((0..3).all(|id| !cluster.node(id).journal.lock().has_namespace(&label("shop"))));

    assert!(purge(&cluster.node(0), "shop/other").await.unconfirmed.is_empty());
    assert_eq!(cluster.entries(2), ["shop/b", "blog/a"]);
}
