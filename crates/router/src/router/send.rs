//! Sends a call to one node, and learns from its reply or failure.

use std::sync::Arc;

use onrush_invoke::{Body, GuardedBody, Invocation, InvokeError, LoadReport, Reply};
use onrush_types::{Code, Origin};
use tokio::time::Instant;

use super::Router;
use crate::{
    attempt::{is_connect_failure, is_node_failure},
    endpoints::Endpoints,
    node_handle::{NodeHandle, to_reported_load},
    outlier::NodeFailure,
    policy::{Candidate, LatencySample, to_micros},
};

impl Router {
    /// `function` is the hash of the call's function.
    pub(super) async fn send(
        &self,
        node: &Arc<NodeHandle>,
        function: u64,
        call: Invocation,
    ) -> Result<Reply, InvokeError> {
        let sent = if node.id == self.me { &self.metrics.sent_locally } else { &self.metrics.sent_to_peers };
        sent.increment(1);
        let in_flight = node.begin_call();
        let started_at = Instant::now();
        match node.invoke.invoke(call).await {
            Ok(mut reply) => {
                let now = Instant::now();
                let latency = to_micros(now.saturating_duration_since(started_at));
                let LoadReport { busy, compute_us, timing, .. } = reply.load;
                // The mean is 0 until the worker has measured a call.
                let compute_time = f64::from(if compute_us > 0 { compute_us } else { timing.instance_us });
                let sample = LatencySample { function, latency, compute_time, busy };
                // A failure says nothing about how long calls take there.
                let has_failed = reply.response.status().is_server_error();
                self.record_reply(node, reply.load, Some(sample).filter(|_| !has_failed), now);
                if has_failed {
                    self.record_failed_call(node, function);
                } else {
                    node.versions.record_success(function);
                }
                self.successes.increment();
                // A buffered body has arrived completely. A streamed one counts as in flight until its last byte.
                let body = reply.response.body_mut();
                if body.whole_len().is_none() {
                    *body = Body::stream(GuardedBody::new(std::mem::take(body), in_flight.into_guard()));
                }
                Ok(reply)
            }
            Err(error) => {
                if let Some(load) = error.load {
                    self.record_reply(node, load, None, Instant::now());
                }
                if error.is_start_failure() {
                    self.exclude_version(node, function);
                } else if error.origin == Origin::Function && error.code == Code::FunctionFailed {
                    self.record_failed_call(node, function);
                }
                self.record_failure(&self.endpoints(), node, &error);
                Err(error)
            }
        }
    }

    /// A node that replies is healthy, and reports its load. A successful call also tells how fast the node is.
    fn record_reply(&self, node: &NodeHandle, load: LoadReport, sample: Option<LatencySample>, now: Instant) {
        let now = self.micros_since_start(now);
        let slots = f64::from(load.slots.max(1));
        node.record_success();
        node.stats.record_report(to_reported_load(load), slots, &self.model, now);
        if let Some(sample) = sample {
            let candidate = Candidate { stats: &node.stats, slots, speed: node.speed() };
            self.model.record(&candidate, sample, now);
        }
    }

    /// The function may fail everywhere, so only a part of the nodes is excluded for that.
    fn record_failed_call(&self, node: &NodeHandle, function: u64) {
        let endpoints = self.endpoints();
        if endpoints.list.len() < 2 || !node.versions.record_failed_call(function, &self.config) {
            return;
        }
        let excluded = endpoints.list.iter().filter(|endpoint| endpoint.node.versions.is_excluded(function)).count();
        let max_percent = usize::try_from(self.config.ejection_percent).unwrap_or(100);
        if max_percent > 0 && excluded < (endpoints.list.len() * max_percent / 100).max(1) {
            self.exclude_version(node, function);
        }
    }

    fn exclude_version(&self, node: &NodeHandle, function: u64) {
        if node.versions.exclude(function, &self.config) {
            self.metrics.excluded.increment(1);
        }
    }

    /// Records a failure if the node is at fault, which can eject it.
    pub(super) fn record_failure(&self, endpoints: &Endpoints, node: &NodeHandle, error: &InvokeError) {
        if !is_node_failure(error) {
            return;
        }
        let failure = if is_connect_failure(error) { NodeFailure::Connect } else { NodeFailure::Call };
        let ejected = endpoints.list.iter().filter(|endpoint| endpoint.node.is_ejected()).count();
        let max_percent = usize::try_from(self.config.ejection_percent).unwrap_or(100);
        let is_limit_reached = (ejected + 1) * 100 > endpoints.list.len() * max_percent;
        if node.record_failure(failure, Instant::now(), is_limit_reached, &self.config) {
            self.metrics.ejected.increment(1);
            self.node_ejected.notify_one();
        }
    }
}
