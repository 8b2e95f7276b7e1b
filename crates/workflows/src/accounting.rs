//! How the rows of workflows count against their namespaces in the store of calls. A run that has ended is evicted like
//! a result, unless it has failed and can be resumed.

use onrush_async_calls::{CALL_ACCOUNTING, RowEviction};
use onrush_kv::{Accounting, Charge, ChargeKind, Condition, Key, KeyReader, Write, stored_bytes};
use onrush_types::{InvocationId, WorkflowName};
use serde::Deserialize;

use crate::{
    RunState,
    encoding::decode,
    metrics,
    rows::{
        DEFINITIONS, RunsView, data_key, delete, ended_key, index_key, input_prefix, run_in, run_prefix, state_key,
    },
};

/// A run's rows in the indexes by workflow, by due time and by end.
const INDEX_BYTES: u64 = 300;

/// Charges all rows in the store of calls, including the rows of runs and definitions.
pub const ACCOUNTING: Accounting = Accounting {
    direct: CALL_ACCOUNTING.direct,
    dependent: |state, key| (CALL_ACCOUNTING.dependent)(state, key).or_else(|| charge_row(state, key)),
};

/// Evicts runs that have ended.
pub(crate) struct RunEviction;

/// The fields of a stored run that its accounting needs.
#[derive(Deserialize)]
struct RunOwner {
    workflow: WorkflowName,
    state: RunState,
}

fn charge_row(state: KeyReader<'_>, key: &Key) -> Option<Charge> {
    if let Some(name) = key.as_str().strip_prefix(DEFINITIONS) {
        let bytes = stored_bytes(key, &RunsView::new(state, 0).get(key)?.value);
        return Some(Charge { namespace: name.split('/').next()?.parse().ok()?, bytes, kind: ChargeKind::Pinned });
    }

    let id = run_in(key)?;
    let view = RunsView::new(state, 0);
    let own = stored_bytes(key, &view.get(key)?.value);
    let state_key = state_key(id);
    let run: RunOwner = decode(&view.get(&state_key)?.value).ok()?;
    let namespace = run.workflow.namespace;
    if *key != state_key {
        return Some(Charge { namespace, bytes: own, kind: ChargeKind::Pinned });
    }

    let kind = match run.state {
        RunState::Running | RunState::Failed => ChargeKind::Pinned,
        RunState::Finished | RunState::Cancelled => ChargeKind::Result { frees: kept_bytes(&view, id, run.state) },
    };
    Some(Charge { namespace, bytes: own + INDEX_BYTES, kind })
}

impl RowEviction for RunEviction {
    fn eviction_writes(&self, state: KeyReader<'_>, key: &Key) -> Vec<Write> {
        let view = RunsView::new(state, 0);
        let Some(stored) = run_in(key).and_then(|id| view.run(id).ok()?) else { return Vec::new() };

        let mut writes = vec![Write { condition: Condition::Revision(stored.revision), ..delete(key.clone()) }];
        writes.push(delete(index_key(&stored.run.workflow, stored.run.started_ms, stored.id)));
        writes.extend(stored.run.ended_ms.map(|ended_ms| delete(ended_key(ended_ms, stored.id))));
        writes.extend(view.rows(&run_prefix(stored.id)).into_iter().map(|(key, _)| delete(key)));
        writes
    }

    fn count_eviction(&self) {
        metrics::count_evicted();
    }
}

/// The size of the rows that an ended run keeps. The leader is about to delete the others.
fn kept_bytes(view: &RunsView<'_>, id: InvocationId, state: RunState) -> u64 {
    let inputs = input_prefix(id);
    let is_kept = |key: &Key| match state {
        _ if key.as_str().starts_with(&inputs) => true,
        RunState::Running | RunState::Failed => true,
        RunState::Finished => *key == state_key(id) || *key == data_key(id),
        RunState::Cancelled => *key == state_key(id),
    };
    let rows = view.rows(&run_prefix(id));
    INDEX_BYTES
        + rows.iter().filter(|(key, _)| is_kept(key)).map(|(key, entry)| stored_bytes(key, &entry.value)).sum::<u64>()
}
