//! Asks other nodes for their load: before a call, and for the dispatcher of asynchronous calls.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use onrush_invoke::{InvokeError, LoadProbe, LoadReport};
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout},
};

use super::{Router, no_worker};
use crate::{
    attempt::is_connect_failure,
    endpoints::{Endpoint, Endpoints},
    node_handle::{NodeHandle, to_reported_load},
    policy::{SampledNodes, to_micros},
};

/// After this time a probe counts as lost, and the node may get another one.
const MAX_PROBE_TIME: Duration = Duration::from_secs(1);

/// The nodes whose load stands for that of the cluster.
const SAMPLED_FOR_CLUSTER: usize = 8;

/// The only probe of a node. It goes on when its call stops waiting, so that a slow node does not get more and more.
struct ProbeInFlight(Arc<NodeHandle>);

impl ProbeInFlight {
    /// `None` if the node has a probe in flight already. The task returns none after a timeout.
    fn spawn(node: &Arc<NodeHandle>) -> Option<JoinHandle<Option<Result<LoadReport, InvokeError>>>> {
        let client = node.probe.clone()?;
        let in_flight = node.stats.begin_probe().then(|| Self(Arc::clone(node)))?;
        Some(tokio::spawn(async move {
            let _in_flight = in_flight;
            timeout(MAX_PROBE_TIME, client.load()).await.ok()
        }))
    }
}

impl Drop for ProbeInFlight {
    fn drop(&mut self) {
        self.0.stats.end_probe();
    }
}

impl Router {
    /// Probes these nodes concurrently, and records the replies that come within the time that a call may wait.
    pub(super) async fn probe_loads(&self, endpoints: &Endpoints, nodes: &SampledNodes) {
        let started_at = Instant::now();
        let probes = nodes.iter().filter_map(|index| {
            let endpoint = &endpoints.list[*index];
            let probe = ProbeInFlight::spawn(&endpoint.node)?;
            Some(async move { (endpoint, probe.await.ok().flatten()) })
        });
        let mut probes: FuturesUnordered<_> = probes.collect();
        self.metrics.probes.increment(probes.len() as u64);

        let all_replies = async {
            while let Some((Endpoint { node, slots }, reply)) = probes.next().await {
                let now = Instant::now();
                match reply {
                    Some(Ok(load)) => {
                        let load = to_reported_load(load);
                        node.stats.record_report(load, *slots, &self.model, self.micros_since_start(now));
                        node.stats.record_rtt(to_micros(now.saturating_duration_since(started_at)));
                    }
                    // Other errors may be due to the probe itself; if not, the next calls will fail too.
                    Some(Err(error)) if is_connect_failure(&error) => self.record_failure(endpoints, node, &error),
                    Some(Err(_)) | None => {}
                }
            }
        };
        if timeout(self.config.probe_timeout, all_replies).await.is_err() {
            self.metrics.unanswered.increment(1);
        }
    }

    async fn load_of(&self, node: &NodeHandle) -> Option<LoadReport> {
        match &node.probe {
            Some(client) => timeout(MAX_PROBE_TIME, client.load()).await.ok()?.ok(),
            None => self.local.as_ref().map(|local| (local.load)()),
        }
    }
}

/// The sum of the loads of a few nodes, or of all in a small cluster.
#[async_trait]
impl LoadProbe for Router {
    async fn load(&self) -> Result<LoadReport, InvokeError> {
        let endpoints = Arc::clone(&self.endpoints());
        let first = endpoints.sample(self.entropy.next_u64()).unwrap_or_default();
        let (before, after) = endpoints.list.split_at(first);
        let mut probes = Vec::new();
        for Endpoint { node, .. } in after.iter().chain(before) {
            if probes.len() < SAMPLED_FOR_CLUSTER && !node.is_ejected() {
                probes.push(self.load_of(node));
            }
        }

        let add = |sum: LoadReport, load: LoadReport| LoadReport {
            in_flight: sum.in_flight.saturating_add(load.in_flight),
            queued: sum.queued.saturating_add(load.queued),
            slots: sum.slots.saturating_add(load.slots),
            busy: sum.busy.saturating_add(load.busy),
            ..LoadReport::default()
        };
        join_all(probes).await.into_iter().flatten().reduce(add).ok_or_else(no_worker)
    }
}
