//! The leader's background maintenance: enforces namespace shares, and deletes the pauses of removed functions and the
//! counters of unused keys. It runs in its own task, so it does not delay calls.

mod deletion; // evicts results

use std::{sync::Arc, time::Duration};

use onrush_kv::{KeySpace, ReadError, StoreReplica};
use tokio::time::{sleep, timeout};

pub(crate) use self::deletion::EarlyDeletion;
use crate::{CallQueue, backlog::CounterSweep, pauses::delete_ended_pauses, rows::CallsView, space::SpaceKeeper};

/// Minimum time between rounds. A flood can exceed its share by what arrives in this time.
const MIN_INTERVAL: Duration = Duration::from_millis(20);

/// The time between two rounds while the store does not change.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Runs whenever this node leads, until it is dropped.
pub(crate) async fn run_upkeep(queue: Arc<CallQueue>, replica: Arc<dyn StoreReplica>) {
    replica.wait_until_hosted().await;

    let mut space = SpaceKeeper::default();
    let mut counters = CounterSweep::default();
    let progress = &queue.progress.upkeep;
    let mut revision = 0;
    loop {
        progress.start();
        if let Some(state) = replica.leading_state() {
            revision = state.revision;
            if let Err(error) = run_round(&queue, &state, &mut space, &mut counters).await {
                progress.fail(error);
            }
        }
        progress.finish();

        // A follower wakes at each change too: once it leads, nothing else stops a flood.
        revision = timeout(IDLE_INTERVAL, replica.wait_for_change(revision)).await.unwrap_or(revision);
        sleep(MIN_INTERVAL).await;
    }
}

async fn run_round(
    queue: &Arc<CallQueue>,
    state: &KeySpace,
    space: &mut SpaceKeeper,
    counters: &mut CounterSweep,
) -> Result<(), ReadError> {
    space.enforce(queue, state).await?;

    let catalog = Arc::clone(&queue.deps.catalog.borrow());
    let (pauses, unused_counters) = state.read_in_place(|state| {
        let view = CallsView { state, store: &queue.store, now_ms: 0 };
        (delete_ended_pauses(view, &catalog), counters.deletions(view))
    })?;
    queue.write_changes(pauses).await;
    queue.write_changes(unused_counters).await;
    Ok(())
}
