//! [`Runner`]: reconciles runs on the leader of the calls, for all work that does not fit into the end of a call.

mod reminders; // waits that a wrong clock has set
mod steps; // carries out a run's next action

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use onrush_async_calls::{ClockStep, StepDetector};
use onrush_kv::{KeySpace, StoreError, StoreReplica};
use onrush_types::InvocationId;
use tokio::{
    task::{Id, JoinError, JoinSet},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, debug, error, info_span, warn};

use self::reminders::Reminders;
use crate::{
    Workflows, metrics,
    rows::{DueRow, LIVE, RunsView},
};

/// Polling interval for due runs while the store does not change.
const TICK: Duration = Duration::from_millis(200);

/// Maximum number of due rows that one round reads.
const MAX_DUE: usize = 1_000;

/// Each reconcile is a task of its own.
const MAX_LOOKS: usize = 64;

/// A reconcile that takes longer is aborted, and the next one continues its work.
const LOOK_TIME: Duration = Duration::from_mins(2);

/// The pause of a run that could not be changed, and of one that has changed meanwhile.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(20));

/// How often the leader checks waits for a wrong clock and updates its gauge.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Advances the runs that are due.
pub struct Runner {
    workflows: Arc<Workflows>,
    replica: Arc<dyn StoreReplica>,
}

/// The runner's in-memory state.
#[derive(Default)]
struct Work {
    looks: JoinSet<()>,
    runs: BTreeMap<Id, InvocationId>,
    last_upkeep: Option<Instant>,
    reminders: Reminders,
    step_detector: StepDetector,
    /// The last clock step.
    clock_step: Option<ClockStep>,
}

impl Runner {
    /// `replica` must be this node's replica of the store of calls.
    pub fn new(workflows: Arc<Workflows>, replica: Arc<dyn StoreReplica>) -> Self {
        Self { workflows, replica }
    }

    /// Reconciles runs until `stop` is cancelled. The next leader picks up unfinished work.
    pub async fn run(self, stop: CancellationToken) {
        let mut work = Work::default();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut leading_at = None;
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(ended) = work.looks.join_next_with_id() => work.forget(ended),
                () = self.replica.wait_for_change(leading_at.unwrap_or_default()), if leading_at.is_some() => {}
                _ = ticks.tick() => {}
            }

            let now_ms = self.workflows.now_ms();
            work.clock_step = work.step_detector.observe(now_ms);
            let state = self.replica.leading_state();
            if state.is_none() && leading_at.is_some() {
                metrics::set_live(0);
            }
            leading_at = state.as_ref().map(|state| state.revision);

            if let Some(state) = state {
                self.begin_looks(&state, now_ms, &mut work);
                self.keep_up(&state, now_ms, &mut work).await;
            }
        }
    }

    /// Reconciles each due run in its own task, because a reconcile may have to read bodies.
    fn begin_looks(&self, state: &Arc<KeySpace>, now_ms: u64, work: &mut Work) {
        let mut due: BTreeMap<InvocationId, Vec<DueRow>> = BTreeMap::new();
        for row in RunsView::new(state, now_ms).due_rows(MAX_DUE) {
            due.entry(row.run).or_default().push(row);
        }

        for (run, rows) in due {
            if work.looks.len() >= MAX_LOOKS {
                return;
            }
            if !work.runs.values().any(|busy| *busy == run) {
                let look = look_at(Arc::clone(&self.workflows), Arc::clone(state), now_ms, work.clock_step, run, rows);
                work.runs.insert(work.looks.spawn(look.instrument(info_span!("run", id = %run))).id(), run);
            }
        }
    }

    async fn keep_up(&self, state: &KeySpace, now_ms: u64, work: &mut Work) {
        if work.last_upkeep.is_some_and(|last| last.elapsed() < UPKEEP_INTERVAL) {
            return;
        }
        work.last_upkeep = Some(Instant::now());

        self.workflows.failed_runs.flush();
        let view = RunsView::new(state, now_ms);
        metrics::set_live(view.rows(LIVE).iter().filter_map(|(_, entry)| entry.as_counter()).sum());

        let reminders = work.reminders.next_page(&view, work.clock_step);
        if !reminders.is_empty()
            && let Err(error) = self.workflows.write(reminders).await
        {
            warn!(%error, "waits of runs cannot be corrected for a jump of the clock, trying again");
        }
    }
}

impl Work {
    fn forget(&mut self, ended: Result<(Id, ()), JoinError>) {
        let id = match ended {
            Ok((id, ())) => id,
            Err(error) => {
                error!(%error, run = ?self.runs.get(&error.id()), "a look at a run ended early, trying again");
                error.id()
            }
        };
        self.runs.remove(&id);
    }
}

/// Reconciles one run against this state of the store, and backs off after a failure.
async fn look_at(
    workflows: Arc<Workflows>,
    state: Arc<KeySpace>,
    now_ms: u64,
    clock_step: Option<ClockStep>,
    run: InvocationId,
    due: Vec<DueRow>,
) {
    let view = RunsView::new(&state, now_ms);
    // After a failure, the run's due rows remain, so it is reconciled again.
    match timeout(LOOK_TIME, workflows.look(&view, run, &due, clock_step)).await {
        Ok(Ok(())) => {}
        Ok(Err(StoreError::Conflict(conflict))) => {
            debug!(%run, %conflict, "run has changed meanwhile");
            sleep(RETRY_PAUSES.1).await;
        }
        Ok(Err(error)) => {
            warn!(%run, %error, "run of a workflow cannot go on, trying again");
            sleep(RETRY_PAUSES.0).await;
        }
        Err(_) => warn!(%run, "run of a workflow takes long, trying again"),
    }
}

#[cfg(test)]
mod tests;
