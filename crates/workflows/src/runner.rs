//! [`Runner`]: reconciles runs on the leader of the calls, for all work that does not fit into the end of a call.

mod reminders; // waits that a wrong clock has set
mod steps; // carries out a run's next action

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use onrush_async_calls::{ClockStep, ClockStepDetector};
use onrush_kv::{KeySpace, ReadError, StoreError, StoreReplica};
use onrush_progress::Progress;
use onrush_types::{Code, InvocationId};
use tokio::{
    task::{Id, JoinError, JoinSet},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, debug, error, info_span, warn};

use self::reminders::Reminders;
use crate::{
    Workflows, metrics,
    rows::{DueRow, LIVE, RunsState},
};

/// Polling interval for due runs while the store does not change.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of due rows that one round reads.
const MAX_DUE: usize = 1_000;

/// Each reconcile is a task of its own.
const MAX_CONCURRENT_RECONCILES: usize = 64;

/// A reconcile that takes longer is aborted, and the next one continues its work.
const RECONCILE_TIMEOUT: Duration = Duration::from_mins(2);

/// Backoff after a failed reconcile.
const ERROR_BACKOFF: Duration = Duration::from_secs(1);

/// Backoff after a reconcile has lost to a concurrent change of the run.
const CONFLICT_BACKOFF: Duration = Duration::from_millis(20);

/// How often the leader checks waits for a wrong clock and updates its gauge.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Advances the runs that are due.
pub struct Runner {
    workflows: Arc<Workflows>,
    replica: Arc<dyn StoreReplica>,
    progress: Progress,
}

/// The runner's in-memory state.
#[derive(Default)]
struct RunnerState {
    reconciles: JoinSet<()>,
    runs: BTreeMap<Id, InvocationId>,
    last_upkeep: Option<Instant>,
    reminders: Reminders,
    clock_step_detector: ClockStepDetector,
    /// The last clock step.
    clock_step: Option<ClockStep>,
}

impl Runner {
    /// `replica` must be this node's replica of the store of calls.
    pub fn new(workflows: Arc<Workflows>, replica: Arc<dyn StoreReplica>) -> Self {
        Self { workflows, replica, progress: Progress::default() }
    }

    /// The progress of the runs that are due.
    pub fn progress(&self) -> Progress {
        self.progress.clone()
    }

    /// Reconciles runs until `stop` is cancelled. The next leader picks up unfinished work.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.replica.wait_until_hosted()).await;

        let mut state = RunnerState::default();
        let mut ticks = interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut leading_at = None;
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(ended) = state.reconciles.join_next_with_id() => state.forget(ended),
                _ = self.replica.wait_for_change(leading_at.unwrap_or_default()), if leading_at.is_some() => {}
                _ = ticks.tick() => {}
            }

            let now_ms = self.workflows.now_ms();
            state.clock_step = state.clock_step_detector.observe(now_ms);
            let store_state = self.replica.leading_state();
            if store_state.is_none() && leading_at.is_some() {
                metrics::set_live(0);
            }
            leading_at = store_state.as_ref().map(|leading| leading.revision);

            self.progress.start();
            if let Some(store_state) = store_state
                && let Err(error) = self.run_round(&store_state, now_ms, &mut state).await
            {
                self.progress.fail(error);
            }
            if state.reconciles.is_empty() {
                self.progress.finish();
            }
        }
    }

    async fn run_round(
        &self,
        store_state: &Arc<KeySpace>,
        now_ms: u64,
        state: &mut RunnerState,
    ) -> Result<(), ReadError> {
        let runs = RunsState { state: store_state, now_ms };
        self.spawn_reconciles(runs.read(|view| view.due_rows(MAX_DUE))?, store_state, now_ms, state);
        self.run_upkeep(runs, state).await
    }

    /// Reconciles each due run in its own task, because a reconcile may have to read bodies.
    fn spawn_reconciles(&self, rows: Vec<DueRow>, store_state: &Arc<KeySpace>, now_ms: u64, state: &mut RunnerState) {
        let mut due: BTreeMap<InvocationId, Vec<DueRow>> = BTreeMap::new();
        for row in rows {
            due.entry(row.run).or_default().push(row);
        }

        for (run, rows) in due {
            if state.reconciles.len() >= MAX_CONCURRENT_RECONCILES {
                return;
            }
            if !state.runs.values().any(|busy| *busy == run) {
                self.progress.allow(RECONCILE_TIMEOUT);
                let reconcile = reconcile_run(
                    Arc::clone(&self.workflows),
                    self.progress.clone(),
                    Arc::clone(store_state),
                    now_ms,
                    state.clock_step,
                    run,
                    rows,
                );
                state.runs.insert(state.reconciles.spawn(reconcile.instrument(info_span!("run", id = %run))).id(), run);
            }
        }
    }

    async fn run_upkeep(&self, runs: RunsState<'_>, state: &mut RunnerState) -> Result<(), ReadError> {
        if state.last_upkeep.is_some_and(|last| last.elapsed() < UPKEEP_INTERVAL) {
            return Ok(());
        }
        state.last_upkeep = Some(Instant::now());

        self.workflows.failed_runs.flush();
        metrics::set_live(runs.read(|view| view.rows(LIVE))?.iter().filter_map(|(_, entry)| entry.as_counter()).sum());

        let reminders = runs.read(|view| state.reminders.next_page(view, state.clock_step))?;
        if !reminders.is_empty()
            && let Err(error) = self.workflows.write(reminders).await
        {
            warn!(%error, "waits of runs cannot be corrected for a jump of the clock, trying again");
        }
        Ok(())
    }
}

impl RunnerState {
    fn forget(&mut self, ended: Result<(Id, ()), JoinError>) {
        let id = match ended {
            Ok((id, ())) => id,
            Err(error) => {
                error!(%error, run = ?self.runs.get(&error.id()), "reconcile of a run ended early, trying again");
                error.id()
            }
        };
        self.runs.remove(&id);
    }
}

/// Reconciles one run against this state of the store, and backs off after a failure.
async fn reconcile_run(
    workflows: Arc<Workflows>,
    progress: Progress,
    store_state: Arc<KeySpace>,
    now_ms: u64,
    clock_step: Option<ClockStep>,
    run: InvocationId,
    due: Vec<DueRow>,
) {
    let runs = RunsState { state: &store_state, now_ms };
    // After a failure, the run's due rows remain, so it is reconciled again.
    match timeout(RECONCILE_TIMEOUT, workflows.reconcile(runs, run, &due, clock_step)).await {
        Ok(Ok(())) => progress.advance(),
        Ok(Err(StoreError::Conflict(conflict))) => {
            debug!(%run, %conflict, "run has changed meanwhile");
            sleep(CONFLICT_BACKOFF).await;
        }
        Ok(Err(error)) => {
            warn!(%run, %error, "run of a workflow cannot advance, trying again");
            // A namespace without space is not a fault of the node.
            if !matches!(error.code(), Code::RateLimited | Code::TooLarge) {
                progress.fail(format_args!("run {run}: {error}"));
            }
            sleep(ERROR_BACKOFF).await;
        }
        Err(_) => {
            warn!(%run, "reconcile of a run timed out, trying again");
            progress.fail(format_args!("run {run} timed out"));
        }
    }
}

#[cfg(test)]
mod tests;
