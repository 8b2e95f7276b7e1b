//! Sends a call to one node, and learns from its reply or failure.

use std::sync::Arc;

use onrush_invoke::{Body, CallTarget, GuardedBody, Invocation, InvokeError, LoadReport, Reply};
use onrush_types::Code;
use tokio::time::Instant;

use super::{Router, call_outcome::SentCall};
use crate::{
    attempt::{is_connect_failure, is_node_failure},
    endpoints::Endpoints,
    node_handle::{NodeHandle, to_reported_load},
    outlier::NodeFailure,
    policy::{Candidate, LatencySample, to_micros},
};

impl Router {
    /// `function` is the hash of `target`.
    pub(super) async fn send(
        &self,
        node: &Arc<NodeHandle>,
        target: &CallTarget,
        function: u64,
        call: Invocation,
    ) -> Result<Reply, InvokeError> {
        let counter = if node.id == self.me { &self.metrics.sent_locally } else { &self.metrics.sent_to_peers };
        counter.increment(1);
        let in_flight = node.begin_call();
        let mut sent = SentCall::new(self, target, function, node.id, &call);
        match node.invoke.invoke(call).await {
            Ok(mut reply) => {
                let now = Instant::now();
                let latency = to_micros(now.saturating_duration_since(sent.started_at));
                let LoadReport { busy, compute_us, timing, .. } = reply.load;
                // The mean is 0 until the worker has measured a call.
                let compute_time = f64::from(if compute_us > 0 { compute_us } else { timing.instance_us });
                let sample = LatencySample { function, latency, compute_time, busy };
                let has_succeeded = sent.record_reply(&reply, now);
                node.record_success();
                // A failure says nothing about how long calls take there.
                self.record_load(node, reply.load, has_succeeded.then_some(sample), now);
                self.successes.increment();
                // A buffered body has arrived completely. A streamed one counts as in flight until its last byte.
                let body = reply.response.body_mut();
                if body.whole_len().is_none() {
                    *body = Body::stream(GuardedBody::new(std::mem::take(body), in_flight.into_guard()));
                }
                Ok(reply)
            }
            Err(error) => {
                sent.record_error(&error);
                if let Some(&load) = error.load.as_deref() {
                    self.record_load(node, load, None, Instant::now());
                    // A worker that refuses a call is healthy, unless it cannot follow the catalog.
                    if error.code != Code::Behind {
                        node.record_success();
                    }
                }
                self.record_failure(&self.endpoints(), node, &error);
                Err(error)
            }
        }
    }

    /// Each reply reports the node's load. A successful call also tells how fast the node is.
    fn record_load(&self, node: &NodeHandle, load: LoadReport, sample: Option<LatencySample>, now: Instant) {
        let now = self.micros_since_start(now);
        let slots = f64::from(load.slots.max(1));
        node.stats.record_report(to_reported_load(load), slots, &self.model, now);
        if let Some(sample) = sample {
            let candidate = Candidate { stats: &node.stats, slots, speed: node.speed() };
            self.model.record(&candidate, sample, now);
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
