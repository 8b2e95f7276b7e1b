//! `slow-node`: one of three workers becomes three times slower under load. How fast does the gateway reduce its
//! share?

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::Context as _;
use bytes::Bytes;
use http::Uri;
use onrush_tests::logged_process::send_signal;
use rustix::process::Signal;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::{
        open_loop::{self, RequestSample, RequestStream},
        wrk::{self, WrkTarget},
    },
    number_format::format_number,
    results::{ResultTable, RowResult},
    statistics::median,
};

/// How long the function computes.
const WORK_MICROS: u64 = 2_000;
/// The load, as a fraction of the peak rate of all three workers.
const LOAD: f64 = 0.5;
/// The slowed node runs for `RUN_TIME` of each `SLOWDOWN_PERIOD`. With a third of the period, it would not be three
/// times slower: a fair scheduler gives the time that a stopped process has missed back to it later, at the cost of
/// the others on its core. With these values it is, as the table shows.
const SLOWDOWN_PERIOD: Duration = Duration::from_micros(6_000);
const RUN_TIME: Duration = Duration::from_micros(1_000);
/// The number in the name of the slowed node.
const SLOWED_NODE: u8 = 2;
/// The share of each node if all are equally fast.
const EQUAL_SHARE: f64 = 1.0 / 3.0;
/// The time over which a share is counted. Single windows are noisy, so the average of three in a row counts.
const WINDOW: Duration = Duration::from_millis(100);
const AVERAGED_WINDOWS: u32 = 3;

const TABLE_HEAD: [&str; 8] = [
    "round",
    "times slower",
    "share before %",
    "share after %",
    "fallen by 80 % after ms",
    "p99 before ms",
    "p99 after ms",
    "failed",
];

/// The times of a round, from its start.
#[derive(Debug, Clone, Copy)]
struct RoundPhases {
    slowdown: Duration,
    end: Duration,
}

/// Calls three workers through a separate gateway, so that none of them is local to it.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let worker = "worker,control";
    // The gateway has the core of the load generator. On the workers' core, it would slow them down.
    let cores = vec![context.cores.server, context.cores.server, context.cores.server, context.cores.load];
    let roles = vec![worker, worker, worker, "gateway"];
    let cluster = OnrushCluster::start(context, &ClusterSpec { roles, cores, ..ClusterSpec::new(context, 4) }).await?;
    let guest = context.guest("work")?.display().to_string();
    cluster.run(&["deploy", "work", "--wasm", &guest, "--idempotent"]).await?;
    let url = format!("{}/function/work?us={WORK_MICROS}", cluster.nodes[3].gateway());
    let target = WrkTarget { url: &url, connections: 24, script: None };
    let peak = wrk::measure_round(context, &target, &cluster.servers()).await?.rate;
    let slowed_pid = cluster.nodes[1].process()?.pid();
    let slowdown = Duration::from_secs(3);
    let phases = RoundPhases { slowdown, end: slowdown + context.pick(Duration::from_secs(4), Duration::from_secs(6)) };
    let rounds = context.pick(3, 7);
    let mut table = ResultTable::new(&TABLE_HEAD);
    let mut reaction_times = Vec::new();
    for round in 1..=rounds {
        let samples = run_round(&url, peak * LOAD, slowed_pid, phases).await?;
        let shift = TrafficShift::new(&samples, phases);
        let reaction_time = shift.reaction_time.map_or(f64::INFINITY, |time| time.as_secs_f64());
        print_progress(format!(
            "round {round} of {rounds}: {:.1} times slower, share {:.1} % -> {:.1} % after {reaction_time:.2} s",
            shift.slowdown_factor,
            shift.share_before * 100.0,
            shift.share_after * 100.0
        ));
        table.add_figures(&round.to_string(), &shift.figures(&samples, phases));
        reaction_times.push(reaction_time);
        // Before the next round, the queue has to be empty, and the load reports fresh.
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    cluster.stop().await;
    let goals = Goals { threshold: 1.0, target: 0.2 };
    let reaction_time = median(reaction_times);
    Ok(RowResult {
        claims: vec![Claim::at_most("until its share has fallen by 80 %", "s", goals, reaction_time)],
        table,
        notes: vec![method_note(peak)],
    })
}

fn method_note(peak: f64) -> String {
    format!(
        "Open loop at {:.0} % of {peak:.0} calls/s. The slowed node runs for {RUN_TIME:?} of every \
         {SLOWDOWN_PERIOD:?}. The first three windows of {WINDOW:?} with a low average count; the median of the \
         rounds.",
        LOAD * 100.0
    )
}

/// Calls the function at this rate, and slows a node down after a while.
async fn run_round(url: &str, rate: f64, pid: u32, phases: RoundPhases) -> anyhow::Result<Vec<RequestSample>> {
    let urls = vec![url.parse::<Uri>()?];
    let stream = RequestStream {
        urls,
        body: Bytes::new(),
        rate,
        begin: Duration::ZERO,
        end: phases.end,
        max_connections: 2_000,
    };
    let slowdown = ProcessSlowdown::start(pid, phases)?;
    let samples = open_loop::run(vec![stream]).await?.remove(0);
    slowdown.end()?;
    Ok(samples)
}

/// Stops and continues a process again and again, so that it runs for a part of the time.
struct ProcessSlowdown {
    is_ended: Arc<AtomicBool>,
    thread: std::thread::JoinHandle<anyhow::Result<()>>,
}

impl ProcessSlowdown {
    fn start(pid: u32, phases: RoundPhases) -> anyhow::Result<Self> {
        let is_ended = Arc::new(AtomicBool::new(false));
        let thread_is_ended = Arc::clone(&is_ended);
        let thread = std::thread::Builder::new().name("slowdown".to_owned());
        let thread = thread.spawn(move || {
            std::thread::sleep(phases.slowdown);
            let periods = (phases.end - phases.slowdown).as_micros() / SLOWDOWN_PERIOD.as_micros();
            for _ in 0..periods {
                if thread_is_ended.load(Ordering::Relaxed) {
                    break;
                }
                send_signal(pid, Signal::STOP)?;
                std::thread::sleep(SLOWDOWN_PERIOD.saturating_sub(RUN_TIME));
                send_signal(pid, Signal::CONT)?;
                std::thread::sleep(RUN_TIME);
            }
            Ok(())
        });
        Ok(Self { is_ended, thread: thread.context("cannot start a thread")? })
    }

    fn end(self) -> anyhow::Result<()> {
        self.is_ended.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow::anyhow!("the thread that slows the node down panicked"))?
    }
}

/// How the share of the slowed node changed.
#[derive(Debug, PartialEq)]
struct TrafficShift {
    share_before: f64,
    share_after: f64,
    /// The time until the share had fallen by 80 %.
    reaction_time: Option<Duration>,
    /// The latency of its calls as a multiple of the other nodes', by geometric means.
    slowdown_factor: f64,
}

impl TrafficShift {
    fn new(samples: &[RequestSample], phases: RoundPhases) -> Self {
        let RoundPhases { slowdown, end } = phases;
        let share_before = slowed_share(samples, slowdown / 3, slowdown);
        let share_after = slowed_share(samples, slowdown + (end - slowdown) / 2, end);
        // If the gateway still avoids the node because of the last round, there is no share that could fall. Failed
        // calls do not name their node, so many of them make the shares wrong.
        let last_share = slowed_share(samples, slowdown.saturating_sub(WINDOW * 5), slowdown);
        let failed = samples.iter().filter(|sample| !sample.is_success()).count();
        let is_valid = last_share.min(share_before) >= EQUAL_SHARE / 2.0 && failed * 100 <= samples.len();
        let windows = (0..).map(|number| slowdown + WINDOW * number);
        let reacted_at = windows
            .take_while(|begin| is_valid && *begin + WINDOW * AVERAGED_WINDOWS <= end)
            .find(|begin| slowed_share(samples, *begin, *begin + WINDOW * AVERAGED_WINDOWS) <= share_before * 0.2);
        let reaction_time = reacted_at.map(|begin| begin - slowdown);
        let during = samples.iter().filter(|sample| (slowdown..end).contains(&sample.due) && sample.node > 0);
        let (slowed, others): (Vec<_>, Vec<_>) = during.partition(|sample| sample.node == SLOWED_NODE);
        let slowdown_factor = (mean_log_latency(&slowed) - mean_log_latency(&others)).exp();
        Self { share_before, share_after, reaction_time, slowdown_factor }
    }

    /// The figures of a round for the table.
    fn figures(&self, samples: &[RequestSample], phases: RoundPhases) -> [String; 7] {
        let before = open_loop::success_latencies(samples.iter().filter(|sample| sample.due < phases.slowdown));
        let after = open_loop::success_latencies(samples.iter().filter(|sample| sample.due >= phases.slowdown));
        let failed = samples.iter().filter(|sample| !sample.is_success()).count();
        [
            format_number(self.slowdown_factor),
            format_number(self.share_before * 100.0),
            format_number(self.share_after * 100.0),
            self.reaction_time.map_or_else(|| "never".to_owned(), |time| time.as_millis().to_string()),
            format_number(before.percentile_ms(99.0)),
            format_number(after.percentile_ms(99.0)),
            failed.to_string(),
        ]
    }
}

/// The fraction of the calls due in this time that the slowed node ran.
fn slowed_share(samples: &[RequestSample], begin: Duration, end: Duration) -> f64 {
    let calls = samples.iter().filter(|sample| (begin..end).contains(&sample.due) && sample.node > 0);
    let nodes: Vec<_> = calls.map(|sample| sample.node).collect();
    let slowed = nodes.iter().filter(|node| **node == SLOWED_NODE).count();
    slowed as f64 / nodes.len().max(1) as f64
}

/// The mean of the logarithms of latencies; 0 without samples.
fn mean_log_latency(samples: &[&RequestSample]) -> f64 {
    let logs = samples.iter().map(|sample| sample.latency.as_secs_f64().max(1e-6).ln());
    logs.sum::<f64>() / samples.len().max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn phases(slowdown_ms: u64, end_ms: u64) -> RoundPhases {
        RoundPhases { slowdown: Duration::from_millis(slowdown_ms), end: Duration::from_millis(end_ms) }
    }

    /// One call per millisecond. Node 2 gets a third of them at first, and one in 60 after 1.4 s.
    fn samples() -> Vec<RequestSample> {
        let sample = |ms: u64| {
            let interval = if ms < 1_400 { 3 } else { 60 };
            let node = if ms.is_multiple_of(interval) { 2 } else { 1 };
            let zero = Duration::ZERO;
            RequestSample { due: Duration::from_millis(ms), latency: zero, send_delay: zero, status: 200, node }
        };
        (0..3_000).map(sample).collect()
    }

    #[test]
    fn the_time_until_the_share_falls_is_measured() {
        let shift = TrafficShift::new(&samples(), phases(1_000, 3_000));
        assert!((shift.share_before - 0.333).abs() < 0.02 && shift.share_after < 0.05, "{shift:?}");
        assert_eq!(shift.reaction_time, Some(Duration::from_millis(400)));
    }

    #[test]
    fn a_steady_share_never_falls() {
        assert_eq!(TrafficShift::new(&samples()[..1_000], phases(500, 1_000)).reaction_time, None);
    }

    #[test]
    fn a_round_is_invalid_if_the_node_had_no_share_or_if_calls_failed() {
        let without_share = &samples()[1_400..];
        assert_eq!(TrafficShift::new(without_share, phases(2_000, 3_000)).reaction_time, None);
        let lost_before_the_slowdown = TrafficShift::new(&samples(), phases(1_900, 3_000));
        assert!(lost_before_the_slowdown.share_before > EQUAL_SHARE / 2.0, "{lost_before_the_slowdown:?}");
        assert_eq!(lost_before_the_slowdown.reaction_time, None);
        let mut failing = samples();
        failing.iter_mut().filter(|sample| sample.node == 2).for_each(|sample| sample.status = 502);
        assert_eq!(TrafficShift::new(&failing, phases(1_000, 3_000)).reaction_time, None);
    }
}
