use std::{ops::Range, path::Path, sync::Arc, time::Duration};

use onrush_kv::{Change, Consistency, KeyValueStore as _, StoreError, Write, fake::FakeKeyValueStore, usage_store};
use onrush_stats::{
    CallStats, HALF_HOUR_MS, UsageBatch, UsageCounts, UsageGrouping, UsageHistory, UsageQuery, UsageSums,
};
use onrush_types::{CallOutcome, FunctionName};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

use crate::{
    UsageOutbox,
    prune::SPARE_DAYS,
    rows::{DETAILED_DAYS, KEPT_DAYS, Row, split_into_rows},
    sum_usage,
};

const HOUR_MS: u64 = 2 * HALF_HOUR_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Noon.
const NOW_MS: u64 = 20_000 * DAY_MS + 12 * HOUR_MS;

fn function(name: &str) -> FunctionName {
    FunctionName::new("shop".parse().unwrap(), name.parse().unwrap())
}

struct Process {
    calls: Arc<CallStats>,
    outbox: UsageOutbox,
}

impl Process {
    fn start(path: &Path, writer: u64, now_ms: u64) -> Self {
        let calls = CallStats::new(1);
        Self { outbox: UsageOutbox::open(Arc::clone(&calls), path.to_owned(), writer, now_ms), calls }
    }

    fn call(&self, name: &str, now_ms: u64) {
        self.calls.record(Some(&function(name)), CallOutcome::Replied, Duration::ZERO);
        self.calls.advance(now_ms);
    }
}

async fn sum(
    keys: &FakeKeyValueStore,
    unstored: &[UsageBatch],
    period: Range<u64>,
    grouping: UsageGrouping,
) -> Result<UsageSums, StoreError> {
    let query = UsageQuery { period, grouping, filter: Arc::new(|_| true) };
    sum_usage(Some((keys, Consistency::Fresh)), unstored, query, NOW_MS).await
}

fn calls(sums: &UsageSums) -> Vec<u64> {
    sums.rows.values().map(|counts| counts.calls).collect()
}

#[tokio::test]
async fn each_call_counts_once_whatever_fails() {
    for seed in 0..8 {
        let mut random = Pcg64::seed_from_u64(seed);
        let folder = tempfile::tempdir().unwrap();
        let keys = FakeKeyValueStore::default();
        let path = |node: usize| folder.path().join(node.to_string());
        let mut nodes = [0, 1].map(|node| Process::start(&path(node), random.random(), NOW_MS));
        let (mut saved, mut unsaved) = (0, [0, 0]);
        for _ in 0..60 {
            let node = random.random_range(0..2);
            // Collected before a flush, and read after it.
            let unstored: Vec<_> = nodes.iter().flat_map(|node| node.outbox.unstored(NOW_MS)).collect();
            let expected = saved + unsaved[0] + unsaved[1];
            match random.random_range(0..6) {
                0 => {
                    nodes[node] = Process::start(&path(node), random.random(), NOW_MS);
                    unsaved[node] = 0;
                }
                1 | 2 => {
                    keys.set_losing_answers(random.random_bool(0.4));
                    keys.set_down(random.random_bool(0.2));
                    nodes[node].outbox.flush(Some(&keys), NOW_MS).await.ok();
                    saved += std::mem::take(&mut unsaved[node]);
                    keys.set_down(false);
                }
                name => {
                    nodes[node].call(&format!("f{name}"), NOW_MS);
                    unsaved[node] += 1;
                }
            }
            let sums = sum(&keys, &unstored, 0..u64::MAX, UsageGrouping::Namespace).await.unwrap();
            assert_eq!(calls(&sums).iter().sum::<u64>(), expected, "seed {seed}");
        }

        keys.set_losing_answers(false);
        for node in &nodes {
            node.outbox.flush(Some(&keys), NOW_MS).await.unwrap();
        }
        for period in [NOW_MS..u64::MAX, 0..u64::MAX] {
            let sums = sum(&keys, &[], period, UsageGrouping::Namespace).await.unwrap();
            assert_eq!(calls(&sums), [saved + unsaved[0] + unsaved[1]], "seed {seed}");
        }
    }
}

#[tokio::test]
async fn periods_are_exact_for_two_weeks_and_whole_days_before() {
    let folder = tempfile::tempdir().unwrap();
    let keys = FakeKeyValueStore::default();
    let node = Process::start(&folder.path().join("file"), 1, 0);
    for hours_ago in [401 * 24, 30 * 24 + 1, 30 * 24 - 1, 49, 47, 27, 26, 0] {
        let then_ms = NOW_MS - hours_ago * HOUR_MS;
        node.call("web", then_ms);
        node.outbox.flush(Some(&keys), then_ms).await.unwrap();
    }

    let between = async |from: u64, to: u64, grouping| {
        let sums =
            sum(&keys, &[], NOW_MS - from * HOUR_MS..NOW_MS + 1 - to * HOUR_MS - u64::from(to > 0), grouping).await?;
        Ok::<_, StoreError>((calls(&sums), (NOW_MS - sums.period.start) / HOUR_MS))
    };
    assert_eq!(between(27, 26, UsageGrouping::Function).await.unwrap(), (vec![1], 27));
    assert_eq!(between(48, 0, UsageGrouping::Function).await.unwrap(), (vec![4], 48));
    assert_eq!(between(48, 0, UsageGrouping::Hour).await.unwrap(), (vec![1; 4], 48));
    assert_eq!(between(30 * 24, 0, UsageGrouping::Day).await.unwrap(), (vec![2, 2, 2, 1], 30 * 24 + 12));
    assert_eq!(between(500 * 24, 0, UsageGrouping::Function).await.unwrap(), (vec![7], 400 * 24 + 12));
    assert!(between(15 * 24, 0, UsageGrouping::Hour).await.unwrap_err().to_string().contains("14 days"));
}

#[tokio::test]
async fn old_rows_are_deleted_but_not_by_a_clock_that_jumps() {
    let folder = tempfile::tempdir().unwrap();
    let keys = FakeKeyValueStore::default();
    let run_once = async |writer: u64, then_ms: u64| {
        keys.set_time(then_ms);
        let node = Process::start(&folder.path().join(writer.to_string()), writer, then_ms);
        node.call("web", then_ms);
        node.outbox.flush(Some(&keys), then_ms).await.unwrap();
    };
    for days_ago in (0..30).rev() {
        run_once(100 + days_ago, NOW_MS - days_ago * DAY_MS).await;
    }
    let first_rows = keys.keys().into_iter().filter(|key| key.contains("h/") && key.ends_with("/0"));
    assert_eq!(first_rows.count() as u64, DETAILED_DAYS + SPARE_DAYS);

    run_once(1, NOW_MS + 3_000 * DAY_MS).await;
    run_once(2, NOW_MS).await;
    let hours = sum(&keys, &[], NOW_MS - DETAILED_DAYS * DAY_MS..NOW_MS, UsageGrouping::Hour).await.unwrap();
    assert_eq!(calls(&hours), [1; DETAILED_DAYS as usize]);
    assert_eq!(calls(&sum(&keys, &[], 0..u64::MAX, UsageGrouping::Function).await.unwrap()), [31]);
}

#[tokio::test]
async fn a_disk_that_is_full_for_a_moment_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let keys = FakeKeyValueStore::default();
    let node = Process::start(&folder.path().join("node/file"), 1, NOW_MS);
    for _ in 0..3 {
        node.call("web", NOW_MS);
        node.outbox.flush(Some(&keys), NOW_MS).await.unwrap_err();
    }
    let read = async || sum(&keys, &node.outbox.unstored(NOW_MS), 0..u64::MAX, UsageGrouping::Function).await.unwrap();
    assert_eq!(calls(&read().await), [3]);

    std::fs::create_dir(folder.path().join("node")).unwrap();
    node.outbox.flush(Some(&keys), NOW_MS).await.unwrap();
    assert_eq!(calls(&sum(&keys, &[], 0..u64::MAX, UsageGrouping::Function).await.unwrap()), [3]);
    assert_eq!(calls(&read().await), [3]);
}

#[tokio::test]
async fn the_day_of_version_10_is_stored_once_and_a_damaged_or_unwritable_file_stops_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node/day.json");
    let keys = FakeKeyValueStore::default();
    let stored = async || calls(&sum(&keys, &[], 0..u64::MAX, UsageGrouping::Function).await.unwrap());

    let first = Process::start(&path, 1, NOW_MS);
    first.call("web", NOW_MS);
    first.outbox.save_day(NOW_MS).await.unwrap_err();
    std::fs::create_dir(folder.path().join("node")).unwrap();
    first.outbox.save_day(NOW_MS).await.unwrap();
    for writer in [2, 3] {
        Process::start(&path, writer, NOW_MS).outbox.flush(Some(&keys), NOW_MS).await.unwrap();
        assert_eq!(stored().await, [1]);
    }

    std::fs::write(&path, "[{").unwrap();
    let last = Process::start(&path, 4, NOW_MS);
    last.call("web", NOW_MS);
    last.outbox.flush(Some(&keys), NOW_MS).await.unwrap();
    assert_eq!(stored().await, [2]);
}

#[tokio::test]
async fn usage_takes_nothing_of_the_tenants_quota() {
    let keys = FakeKeyValueStore::default();
    let change = Change::Set { value: vec![0; 1_000].into(), expires_ms: None };
    keys.write(&usage_store(), vec![Write::new("k".parse().unwrap(), change)]).await.unwrap();
    assert!(keys.state().stored_bytes(None) > 1_000);
    assert_eq!([None, Some(&usage_store().namespace)].map(|namespace| keys.state().quota_bytes(namespace)), [0, 0]);
}

#[test]
fn ten_thousand_functions_that_are_never_idle_stay_within_the_stated_size() {
    let mut random = Pcg64::seed_from_u64(1);
    let mut interval_bytes = |max_calls: u64| {
        let mut history = UsageHistory::default();
        for number in 0..10_000 {
            let namespace = format!("team-{:x}", (number / 10) * 7_919 % 65_536).parse().unwrap();
            let name = FunctionName::new(namespace, format!("service-{:x}", random.random::<u16>()).parse().unwrap());
            let calls = random.random_range(1..max_calls);
            let mut part = |factor: u64| random.random_range(0..=calls * factor / 100);
            let counts = UsageCounts {
                calls,
                errors: part(1),
                refusals: part(1),
                cpu_us: part(200_000),
                bytes_sent: part(2_000_000),
                from_files: part(50),
                from_cache: part(50),
            };
            history.at(0).add_function(&name, counts);
        }
        let rows = split_into_rows(&history).into_values().map(|usage| {
            let mut row = Row::default();
            row.add(&UsageBatch::default(), &usage);
            row.encode().unwrap().len() as u64
        });
        rows.sum::<u64>() / 2
    };
    let bytes = interval_bytes(10_000) * (DETAILED_DAYS + SPARE_DAYS) * 48
        + interval_bytes(480_000) * (KEPT_DAYS + SPARE_DAYS + 1);
    assert!(bytes < 350 << 20, "{} MiB", bytes >> 20);
}
