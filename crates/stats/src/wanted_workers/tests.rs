use super::*;
use crate::{CallActivity, FunctionActivity, FunctionUsage, WorkerLoad};

fn name() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "f".parse().unwrap())
}

/// Calls that compute for 10 ms, on this many slots.
fn computing(slots: f64) -> FunctionLoad {
    let cost = Some(CallCost { compute_seconds: 0.01, run_seconds: 0.01 });
    FunctionLoad { computing: slots, running: slots, cost, ..waiting(0.0) }
}

/// This many calls that wait for 2 s.
fn waiting(running: f64) -> FunctionLoad {
    let cost = Some(CallCost { compute_seconds: 0.001, run_seconds: 2.0 });
    let computing = running / 2_000.0;
    FunctionLoad {
        name: name(),
        computing,
        running,
        cost,
        permit_share: 0.75,
        concurrency: None,
        has_refusals: true,
        shed_per_s: 0.0,
        is_stalled: false,
        usage: FunctionUsage::default(),
    }
}

fn backlog(due: u64, running: u64) -> FunctionBacklog {
    FunctionBacklog { name: name(), due, running, max_per_s: None, max_running: None, drain: None }
}

/// Workers have 2 slots and 256 permits.
#[derive(Default)]
struct TestCluster {
    reports: BTreeMap<NodeId, NodeReport>,
    workers: BTreeMap<NodeId, ServingWorker>,
}

impl TestCluster {
    fn with_worker(mut self, is_ephemeral: bool, report: Option<NodeReport>) -> Self {
        let id = NodeId(self.workers.len() as u64 + 1);
        self.workers.insert(id, ServingWorker { slots: 2, is_ephemeral });
        self.reports.extend(report.map(|report| (id, report)));
        self
    }

    fn with_ephemeral(self, count: usize, load: &FunctionLoad) -> Self {
        (0..count).fold(self, |cluster, _| cluster.with_worker(true, Some(report(2, vec![load.clone()]))))
    }

    fn with_refusals(mut self, unserved_per_s: f64) -> Self {
        let activity = CallActivity { unserved_per_s, ..CallActivity::default() };
        self.reports.entry(NodeId(0)).or_default().functions.push(FunctionActivity { name: name(), activity });
        self
    }

    fn with_backlog(mut self, backlog: FunctionBacklog) -> Self {
        self.reports.entry(NodeId(0)).or_default().backlogs.push(backlog);
        self
    }
}

fn report(cores: u32, functions: Vec<FunctionLoad>) -> NodeReport {
    let cores = f64::from(cores);
    let load = functions.iter().map(|function| function.computing).sum::<f64>() / cores;
    NodeReport { worker: Some(WorkerLoad { cores, load, permits: 256, functions }), ..NodeReport::default() }
}

fn no_workers() -> TestCluster {
    TestCluster::default()
}

fn one_lasting(load: FunctionLoad) -> TestCluster {
    no_workers().with_worker(false, Some(report(2, vec![load])))
}

fn check<const N: usize>(cases: [(&str, TestCluster, u32); N]) {
    for (case, cluster, wanted) in cases {
        assert_eq!(wanted_workers(&cluster.reports, &cluster.workers), wanted, "{case}");
    }
}

#[test]
fn workers_are_wanted_for_what_runs_and_what_is_refused() {
    let large = Some(report(16, Vec::new()));
    check([
        ("idle", one_lasting(computing(0.0)), 0),
        ("at the target", one_lasting(computing(1.6)), 0),
        ("full without refusals", one_lasting(computing(2.0)), 1),
        ("ten slots of pictures asked for", one_lasting(FunctionLoad { shed_per_s: 800.0, ..computing(2.0) }), 6),
        ("ten slots asked for", one_lasting(computing(2.0)).with_refusals(800.0), 6),
        (
            "the same when they are served",
            one_lasting(computing(10.0 / 7.0)).with_ephemeral(6, &computing(10.0 / 7.0)),
            6,
        ),
        (
            "in units of the ephemeral workers",
            one_lasting(computing(2.0)).with_refusals(800.0).with_worker(true, large),
            1,
        ),
        ("after the burst", one_lasting(computing(0.1)).with_ephemeral(6, &computing(0.1)), 0),
        ("waiting calls within the permits", one_lasting(waiting(150.0)), 0),
        ("waiting calls, a third refused", one_lasting(waiting(192.0)).with_refusals(48.0), 1),
        ("waiting calls, most refused", one_lasting(waiting(192.0)).with_refusals(404.0), 6),
        ("no call has ended yet", one_lasting(FunctionLoad { cost: None, ..waiting(192.0) }).with_refusals(10.0), 1),
        (
            "a program with 16 processes",
            one_lasting(FunctionLoad { permit_share: 0.0625, ..waiting(16.0) }).with_refusals(24.0),
            4,
        ),
    ]);
}

#[test]
fn a_backlog_wants_the_workers_that_end_it_within_a_minute() {
    let slow = FunctionLoad { cost: Some(CallCost { compute_seconds: 0.0, run_seconds: 300.0 }), ..waiting(192.0) };
    let after_scaling = one_lasting(computing(2.0)).with_ephemeral(6, &computing(2.0));
    check([
        ("ten seconds of work", one_lasting(computing(2.0)).with_backlog(backlog(2_000, 4)), 0),
        ("ten slots for a minute", one_lasting(computing(2.0)).with_backlog(backlog(60_000, 4)), 6),
        ("the same while it keeps them all busy", after_scaling.with_backlog(backlog(30_000, 28)), 6),
        ("calls that wait", one_lasting(waiting(192.0)).with_backlog(backlog(30_000, 192)), 6),
        ("a long call needs one permit", one_lasting(slow).with_backlog(backlog(100, 192)), 1),
    ]);
}

#[test]
fn what_more_machines_cannot_change_wants_none() {
    let by_rate = FunctionBacklog { max_per_s: Some(5.0), ..backlog(1_000_000, 10) };
    let by_concurrency = FunctionBacklog { max_running: Some(10), ..backlog(1_000_000, 10) };
    let high_rate = FunctionBacklog { max_per_s: Some(200.0), ..backlog(1_000_000, 192) };
    check([
        ("a filter", one_lasting(FunctionLoad { has_refusals: false, ..waiting(10.0) }).with_refusals(900.0), 0),
        ("a rate", one_lasting(waiting(10.0)).with_backlog(by_rate), 0),
        ("a rate that needs more than there is", one_lasting(waiting(192.0)).with_backlog(high_rate), 2),
        ("the queue's concurrency", one_lasting(waiting(10.0)).with_backlog(by_concurrency), 0),
        (
            "the function's concurrency",
            one_lasting(FunctionLoad { concurrency: Some(10), ..waiting(10.0) }).with_refusals(900.0),
            0,
        ),
        ("a server that hangs", one_lasting(FunctionLoad { is_stalled: true, ..waiting(8.0) }).with_refusals(900.0), 0),
        (
            "a function that runs nowhere",
            no_workers().with_worker(false, Some(report(2, Vec::new()))).with_refusals(900.0),
            0,
        ),
    ]);
}

#[test]
fn without_lasting_workers_any_work_wants_the_first_one() {
    check([
        ("nothing", no_workers(), 0),
        ("a refused call", no_workers().with_refusals(0.1), 1),
        ("a queued call", no_workers().with_backlog(backlog(1, 0)), 1),
        ("few calls", no_workers().with_ephemeral(3, &computing(0.001)), 1),
        ("idle again", no_workers().with_worker(true, Some(report(2, Vec::new()))), 0),
    ]);
}

#[test]
fn silent_workers_are_kept() {
    check([
        ("a silent lasting worker", no_workers().with_worker(false, None), 0),
        ("a silent ephemeral worker", one_lasting(computing(1.6)).with_worker(true, None), 1),
    ]);
}

#[test]
fn full_cores_want_a_worker_whatever_fills_them() {
    let without_calls = |cores, load| {
        let worker = Some(WorkerLoad { cores, load, permits: 256, functions: Vec::new() });
        no_workers().with_worker(false, Some(NodeReport { worker, ..NodeReport::default() }))
    };
    check([
        ("two full cores", without_calls(2.0, 1.0), 1),
        ("a full tenth of a core", without_calls(0.1, 1.0), 1),
        ("time to spare", without_calls(1.0, 0.7), 0),
    ]);
}
