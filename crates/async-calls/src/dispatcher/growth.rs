//! Raises the concurrency limits of queues with long calls, whose responses would reveal spare capacity too late.

use std::sync::Arc;

use onrush_invoke::LoadReport;
use tokio::time::Instant;

use super::{Dispatcher, DispatcherState};
use crate::rows::QueueName;

/// The cluster's load, and the queues that were stalled when the probe was sent.
pub(super) struct ProbedLoad {
    queues: Vec<QueueName>,
    load: Option<LoadReport>,
}

impl Dispatcher {
    /// Probes the cluster's load if queues are stalled and no probe is in flight.
    pub(super) fn probe_for_stalled(&self, state: &mut DispatcherState) {
        let queues = std::mem::take(&mut state.progress.stalled);
        if let Some(probe) = self.load_probe.as_ref().filter(|_| !queues.is_empty() && state.probe.is_empty()) {
            let probe = Arc::clone(probe);
            state.probe.spawn(async move { ProbedLoad { queues, load: probe.load().await.ok() } });
        }
    }
}

impl DispatcherState {
    pub(super) fn grow_limits(&mut self, probed: &ProbedLoad) {
        let has_capacity = probed.load.is_some_and(|load| load.queued == 0 && load.busy < load.slots);
        for queue in &probed.queues {
            if let Some(aimd_limit) = self.aimd_limits.get_mut(queue) {
                aimd_limit.record_probe(has_capacity, Instant::now());
            }
        }
    }
}
