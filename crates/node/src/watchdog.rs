//! Finds the replicas and background tasks of this node that make no progress, for the status, the metrics and the log.

pub(crate) mod tasks; // their names, and what operators can do

use std::{mem, sync::Arc, time::Duration};

use metrics::{describe_gauge, gauge};
use onrush_catalog_raft::Consensus;
use onrush_kv_raft::GroupHost;
use onrush_progress::Progress;
use onrush_types::Stall;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use self::tasks::{Task, list_replica_tasks};

const STALLED: &str = "onrush_node_stalled_seconds";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_CHECK_DELAY: Duration = Duration::from_secs(5);

/// Errors may contain the response of another service.
const MAX_ERROR_CHARS: usize = 300;

#[derive(Default)]
pub(crate) struct Watchdog {
    /// Without those of replicas, which come and go.
    tasks: Mutex<Vec<(Task, Progress)>>,
    stalls: Mutex<Vec<Stall>>,
}

impl Watchdog {
    pub(crate) fn watch(&self, tasks: impl IntoIterator<Item = (Task, Progress)>) {
        self.tasks.lock().extend(tasks);
    }

    /// What the last check has found.
    pub(crate) fn stalls(&self) -> Vec<Stall> {
        self.stalls.lock().clone()
    }

    /// Checks all tasks until `stop` is cancelled. One that is late by more than `limit` has stalled.
    pub(crate) async fn run(
        self: Arc<Self>,
        consensus: Arc<Consensus>,
        groups: Arc<GroupHost>,
        limit: Duration,
        stop: CancellationToken,
    ) -> anyhow::Result<()> {
        describe_gauge!(STALLED, "seconds for which a stalled `task` has made no progress; 0 once it continues");
        let mut checked_at = Instant::now();
        while stop.run_until_cancelled(sleep(CHECK_INTERVAL)).await.is_some() {
            // After a pause of the whole process, all tasks are late, and get time to continue.
            if mem::replace(&mut checked_at, Instant::now()).elapsed() > MAX_CHECK_DELAY {
                continue;
            }
            let catalog = consensus.sample_progress().map(|replica| ("catalog", replica));
            let replicas = catalog.into_iter().chain(groups.sample_progress());
            let mut tasks: Vec<_> = replicas.flat_map(|(group, replica)| list_replica_tasks(group, replica)).collect();
            tasks.extend(self.tasks.lock().iter().cloned());

            let stalls: Vec<_> =
                tasks.iter().filter_map(|(task, progress)| find_stall(task, progress, limit)).collect();
            report_changes(&self.stalls(), &stalls);
            *self.stalls.lock() = stalls;
        }
        Ok(())
    }
}

fn find_stall(task: &Task, progress: &Progress, limit: Duration) -> Option<Stall> {
    let overdue = progress.find_overdue(limit)?;
    Some(Stall {
        task: task.name(),
        seconds: overdue.duration.as_secs().max(1),
        error: overdue.error.map(|error| error.chars().take(MAX_ERROR_CHARS).collect()),
        remedy: task.remedy.to_owned(),
    })
}

fn report_changes(previous: &[Stall], current: &[Stall]) {
    let has_task = |stalls: &[Stall], task: &str| stalls.iter().any(|stall| stall.task == task);
    for Stall { task, seconds, error, remedy } in current {
        gauge!(STALLED, "task" => task.clone()).set(*seconds as f64);
        if !has_task(previous, task) {
            error!(task, seconds, error, remedy, "task makes no progress");
        }
    }
    for Stall { task, seconds, .. } in previous.iter().filter(|stall| !has_task(current, &stall.task)) {
        gauge!(STALLED, "task" => task.clone()).set(0.0);
        info!(task, seconds, "task is no longer stalled");
    }
}
