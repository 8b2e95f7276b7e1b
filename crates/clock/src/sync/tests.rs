use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicI64, Ordering::SeqCst},
};

use async_trait::async_trait;
use onrush_catalog::{CatalogStore as _, Command, Proposal, fake::FakeStore};
use onrush_seams::WallClock;
use onrush_types::{RequestId, Roles};
use tokio::{task::JoinHandle, time::Instant};

use super::*;
use crate::{StoredTime, record_rewinds};

const HOUR: i64 = 3_600_000;
const YEAR: i64 = 365 * 24 * HOUR;
const STEPS: [i64; 6] = [3_000, -3_000, HOUR, -HOUR, YEAR, -YEAR];

/// A system clock on paused time.
struct MachineClock {
    started: Instant,
    error_ms: AtomicI64,
}

impl MachineClock {
    fn real_ms(&self) -> i64 {
        50 * YEAR + i64::try_from(self.started.elapsed().as_millis()).unwrap()
    }
}

impl WallClock for MachineClock {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.real_ms() + self.error_ms.load(SeqCst)).unwrap()
    }
}

/// The clocks of the running nodes, by address.
#[derive(Clone, Default)]
struct FakeTimeSource(Arc<Mutex<BTreeMap<String, Arc<ClusterClock>>>>);

#[async_trait]
impl TimeSource for FakeTimeSource {
    fn seeds(&self) -> Vec<String> {
        vec![address(0)]
    }

    async fn ask(&self, peer: &TimePeer) -> Option<ClockReport> {
        let clock = self.0.lock().get(&peer.address).cloned()?;
        Some(clock.answer())
    }

    fn retain(&self, _peers: &[TimePeer]) {}
}

fn address(index: usize) -> String {
    format!("127.0.0.{}:7071", index + 1)
}

fn join(index: usize) -> Command {
    let name = format!("n{index}").parse().unwrap();
    Command::AllocateNode { name, peer: address(index), roles: Roles::default(), token: None }
}

async fn commit(store: &FakeStore, command: Command) {
    let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
    store.commit(proposal, Duration::ZERO).await.unwrap().accepted().unwrap();
}

struct Cluster {
    store: Arc<FakeStore>,
    source: FakeTimeSource,
    machines: Vec<Arc<MachineClock>>,
    tasks: BTreeMap<usize, JoinHandle<Infallible>>,
    marks: BTreeMap<usize, StoredTime>,
}

impl Cluster {
    async fn start(size: usize) -> Self {
        let store = FakeStore::new();
        for command in (1..size).map(join) {
            commit(&store, command).await;
        }

        let started = Instant::now();
        let machines = (0..size).map(|_| Arc::new(MachineClock { started, error_ms: 0.into() })).collect();
        let source = FakeTimeSource::default();
        let mut cluster = Self { store, source, machines, tasks: BTreeMap::new(), marks: BTreeMap::new() };
        for index in 0..size {
            cluster.start_node(index).await;
            // The nodes' rounds are not in step.
            sleep(Duration::from_millis(70)).await;
        }
        settle().await;
        cluster
    }

    async fn start_node(&mut self, index: usize) {
        let clock = ClusterClock::new(self.machines[index].clone(), self.marks.get(&index).copied());
        self.source.0.lock().insert(address(index), Arc::clone(&clock));
        let me = NodeId(index as u64 + 1);
        let sync = ClockSync::new(Config::default(), Arc::clone(&clock), self.store.watch(), me, self.source.clone());
        sync.synchronize().await;
        let rewinds = record_rewinds(clock, self.store.clone());
        self.tasks.insert(index, tokio::spawn(async move { tokio::join!(sync.run(), rewinds).0 }));
    }

    fn stop_node(&mut self, index: usize) {
        self.tasks.remove(&index).unwrap().abort();
        let clock = self.source.0.lock().remove(&address(index)).unwrap();
        self.marks.insert(index, clock.mark());
    }

    fn clock(&self, index: usize) -> Arc<ClusterClock> {
        Arc::clone(&self.source.0.lock()[&address(index)])
    }

    fn set_clocks(&self, nodes: std::ops::Range<usize>, error_ms: i64) {
        self.machines[nodes].iter().for_each(|machine| machine.error_ms.store(error_ms, SeqCst));
    }

    /// How far a node's time of the cluster is from the real time.
    fn error_ms(&self, index: usize) -> i64 {
        to_signed(self.clock(index).now_ms()) - self.machines[index].real_ms()
    }

    #[track_caller]
    fn assert_all_at(&self, expected_ms: i64) {
        let errors: Vec<_> = self.tasks.keys().map(|index| self.error_ms(*index)).collect();
        assert!(errors.iter().all(|error_ms| error_ms.abs_diff(expected_ms) <= 2), "{errors:?}, not {expected_ms}");
    }

    fn era(&self) -> u64 {
        self.store.watch().borrow().eras.current
    }
}

async fn settle() {
    sleep(Duration::from_secs(4)).await;
}

#[tokio::test(start_paused = true)]
async fn a_minority_of_wrong_clocks_never_shows_in_the_time_of_any_node() {
    for size in 2..=12 {
        let cluster = Cluster::start(size).await;
        for step in STEPS {
            // Exactly half of an even number cannot move the time either.
            cluster.set_clocks(0..size / 2, step);
            for _ in 0..30 {
                cluster.assert_all_at(0);
                sleep(Duration::from_millis(100)).await;
            }
            assert!(cluster.clock(0).deviation_ms().abs_diff(step) <= 2);
            assert_eq!(cluster.clock(size - 1).deviation_ms(), 0);
        }
        assert_eq!(cluster.era(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_checks_the_time_of_its_seed_as_soon_as_it_knows_the_members() {
    let mut cluster = Cluster::start(3).await;
    cluster.machines.push(Arc::clone(&cluster.machines[0]));
    cluster.set_clocks(0..3, HOUR);
    settle().await;
    cluster.start_node(3).await;
    cluster.set_clocks(0..3, 0);
    sleep(MIN_INTERVAL).await;
    assert!(cluster.error_ms(3).abs_diff(HOUR) <= 2);

    commit(&cluster.store, join(3)).await;
    sleep(MIN_INTERVAL * 2).await;
    assert_eq!(cluster.error_ms(3), 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_with_a_wrong_clock_has_the_right_time_after_its_first_round() {
    for size in [2, 3, 12] {
        let mut cluster = Cluster::start(size).await;
        for step in STEPS {
            cluster.stop_node(0);
            cluster.set_clocks(0..1, step);
            cluster.start_node(0).await;
            cluster.assert_all_at(0);
            assert!(cluster.clock(0).is_confirmed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_catalog_lacks_it_takes_the_confirmed_time_of_a_seed() {
    let cluster = Cluster::start(3).await;
    cluster.set_clocks(0..1, YEAR);
    let clock = ClusterClock::new(cluster.machines[0].clone(), None);
    let only_the_founder = FakeStore::new().watch();
    ClockSync::new(Config::default(), clock.clone(), only_the_founder, NodeId(4), cluster.source.clone())
        .synchronize()
        .await;
    assert!(clock.is_confirmed() && clock.deviation_ms().abs_diff(YEAR) <= 2);
}

#[tokio::test(start_paused = true)]
async fn the_first_node_of_a_restarted_cluster_is_confirmed_when_the_second_one_starts() {
    let mut cluster = Cluster::start(3).await;
    (0..3).for_each(|index| cluster.stop_node(index));
    cluster.start_node(0).await;
    sleep(Duration::from_millis(3_300)).await;
    assert!(!cluster.clock(0).is_confirmed());
    cluster.start_node(1).await;
    sleep(MIN_INTERVAL).await;
    assert!(cluster.clock(0).is_confirmed() && cluster.clock(1).is_confirmed());
}

#[tokio::test(start_paused = true)]
async fn the_time_follows_a_majority_and_comes_back_with_one_new_era() {
    for size in 1..=12 {
        let cluster = Cluster::start(size).await;
        for (step, era) in STEPS.into_iter().zip(1..) {
            cluster.set_clocks(0..size / 2 + 1, step);
            settle().await;
            cluster.assert_all_at(step);
            cluster.set_clocks(0..size, 0);
            settle().await;
            cluster.assert_all_at(0);
            assert_eq!(cluster.era(), era, "{size} nodes, {step} ms");
            assert!((0..size).all(|index| cluster.clock(index).latest_ms() == cluster.clock(index).now_ms()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_latest_time_of_an_era_never_goes_back_even_without_a_quorum() {
    for size in [1, 3] {
        let cluster = Cluster::start(size).await;
        let before_ms = cluster.clock(0).now_ms();
        cluster.store.set_down(true);
        cluster.set_clocks(0..size, -HOUR);
        settle().await;
        assert!(cluster.clock(0).latest_ms() + 1_000 >= before_ms);

        cluster.store.set_down(false);
        settle().await;
        let clock = cluster.clock(0);
        assert!(clock.latest_ms_since(0) + 1_000 >= before_ms);
        assert_eq!((clock.era(), clock.latest_ms()), (1, clock.now_ms()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_back_during_a_restart_of_all_nodes_ends_the_era() {
    for size in [1, 2, 5] {
        let mut cluster = Cluster::start(size).await;
        let before_ms = cluster.clock(0).now_ms();
        (0..size).for_each(|index| cluster.stop_node(index));
        cluster.set_clocks(0..size, -YEAR);
        for index in 0..size {
            cluster.start_node(index).await;
            assert_eq!(cluster.clock(index).latest_ms_since(0), before_ms);
        }
        settle().await;
        assert_eq!((cluster.era(), cluster.clock(0).latest_ms_since(0)), (1, before_ms));
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_join_and_outvote_wrong_clocks_learn_the_time_that_those_had_reached() {
    for size in [1, 3] {
        let mut cluster = Cluster::start(size).await;
        cluster.set_clocks(0..size, YEAR);
        settle().await;
        let reached_ms = cluster.clock(0).now_ms();

        let joining = size..3 * size + 1;
        for index in joining.clone() {
            commit(&cluster.store, join(index)).await;
            cluster.machines.push(Arc::new(MachineClock { started: cluster.machines[0].started, error_ms: 0.into() }));
        }
        cluster.set_clocks(0..size, 0);
        for index in joining.clone() {
            cluster.start_node(index).await;
        }
        settle().await;

        cluster.assert_all_at(0);
        assert_eq!(cluster.era(), 1);
        assert!((0..joining.end).all(|index| cluster.clock(index).latest_ms_since(0) + 2_000 >= reached_ms));
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_node_stops_following_its_own_clock_as_soon_as_another_joins() {
    let cluster = Cluster::start(1).await;
    commit(&cluster.store, join(1)).await;
    sleep(Duration::from_millis(1)).await;
    cluster.set_clocks(0..1, HOUR);
    cluster.assert_all_at(0);
}

#[tokio::test(start_paused = true)]
async fn a_step_of_most_clocks_is_agreed_in_the_round_that_follows_it() {
    let cluster = Cluster::start(3).await;
    cluster.set_clocks(0..2, YEAR);
    while (0..3).all(|index| cluster.error_ms(index) < HOUR) {
        sleep(Duration::from_millis(10)).await;
    }
    let first = (0..3).find(|index| cluster.error_ms(*index) >= HOUR).unwrap();
    let report = cluster.clock(first).report();
    assert!(report.agreed.latest_ms + 100 >= report.cluster_ms, "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn the_time_that_a_majority_has_seen_outlasts_a_restart_of_the_last_node_that_knows_it() {
    let mut cluster = Cluster::start(1).await;
    cluster.set_clocks(0..1, YEAR);
    settle().await;
    let reached_ms = cluster.clock(0).now_ms();
    commit(&cluster.store, join(1)).await;
    cluster.stop_node(0);

    cluster.set_clocks(0..1, 0);
    cluster.machines.push(Arc::clone(&cluster.machines[0]));
    cluster.start_node(1).await;
    cluster.start_node(0).await;
    settle().await;
    assert!((0..2).all(|index| cluster.clock(index).latest_ms_since(0) + 2_000 >= reached_ms));
}

#[tokio::test(start_paused = true)]
async fn a_future_time_that_only_one_node_remembers_ends_no_era() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop_node(0);
    cluster.marks.get_mut(&0).unwrap().seen.latest_ms += YEAR.unsigned_abs();
    cluster.start_node(0).await;
    settle().await;
    assert_eq!((cluster.era(), cluster.clock(0).latest_ms()), (0, cluster.clock(0).now_ms()));
}
