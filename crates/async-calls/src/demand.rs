//! What waits for workers: the leader's last survey of the queues, and the events that are still in their sources.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use onrush_stats::FunctionBacklog;
use onrush_types::FunctionName;
use parking_lot::Mutex;

use crate::CallQueue;

#[derive(Default)]
pub(crate) struct KnownDemand {
    backlogs: Mutex<Vec<FunctionBacklog>>,
    sources: Mutex<Vec<(FunctionName, Weak<AtomicU64>)>>,
}

/// The number of events that wait in the source of one trigger. They count as backlog until this is dropped.
pub struct SourceBacklog(Arc<AtomicU64>);

impl SourceBacklog {
    /// Replaces the number.
    pub fn set(&self, events: u64) {
        self.0.store(events, Ordering::Relaxed);
    }
}

impl KnownDemand {
    pub(crate) fn set_backlogs(&self, backlogs: Vec<FunctionBacklog>) {
        *self.backlogs.lock() = backlogs;
    }

    pub(crate) fn add_source(&self, function: &FunctionName) -> SourceBacklog {
        let events = Arc::default();
        let mut sources = self.sources.lock();
        sources.retain(|(_, events)| events.strong_count() > 0);
        sources.push((function.clone(), Arc::downgrade(&events)));
        SourceBacklog(events)
    }

    /// Only functions with waiting events.
    pub(crate) fn source_backlogs(&self) -> BTreeMap<FunctionName, u64> {
        let mut totals = BTreeMap::new();
        for (function, events) in self.sources.lock().iter() {
            let events = events.upgrade().map_or(0, |events| events.load(Ordering::Relaxed));
            if events > 0 {
                *totals.entry(function.clone()).or_default() += events;
            }
        }
        totals
    }
}

impl CallQueue {
    /// The backlogs with calls that could start, or with an estimate. Empty unless this node leads the calls.
    pub fn backlogs(&self) -> Vec<FunctionBacklog> {
        self.demand.backlogs.lock().clone()
    }
}
