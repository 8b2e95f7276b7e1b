//! What a worker tells about its calls.

use std::sync::{Arc, Weak, atomic::Ordering::Relaxed};

use onrush_catalog::{LogLineStream, LogQuery};
use onrush_invoke::CallTarget;
use onrush_stats::{CallStats, FunctionLogs, FunctionSamples};
use onrush_types::{FunctionName, InvocationId, LogStream, VersionNumber};

use super::{StepSink, Worker};
use crate::logs::route_secrets::count_routed_segments;

impl Worker {
    /// Connects the worker with the numbers of the calls that its node takes from clients, in both directions.
    pub fn connect_stats(self: &Arc<Self>, calls: &Arc<CallStats>) {
        calls.connect_logs(Box::new(WorkerLogs(Arc::downgrade(self))));
        self.logs.calls.get_or_init(|| Arc::clone(calls));
    }

    /// Gives the steps of traced calls to this sink. Only the first call has an effect.
    pub fn connect_traces(&self, sink: Arc<dyn StepSink>) {
        self.reporter.step_sink.get_or_init(|| sink);
    }

    /// The slowest and the failed calls of a function on this node.
    pub fn samples(&self, function: &FunctionName) -> FunctionSamples {
        self.reporter.samples.lock().get(function, self.logs.clock.now_ms())
    }

    /// Counts as demand a call that was turned away before it reached this worker.
    pub fn count_shed_call(&self, function: &FunctionName) {
        self.admission.function(function).unsampled_shed.fetch_add(1, Relaxed);
    }

    /// The log lines of a function on this node.
    pub fn logs(&self, query: &LogQuery) -> LogLineStream {
        self.logs.stream(query)
    }

    /// Adds a line of the platform to the log of a function on this node.
    pub fn log_line(&self, target: &CallTarget, text: &str) {
        self.logs.guest_log(target.function.clone(), target.version).line(None, LogStream::Platform, text);
    }
}

struct WorkerLogs(Weak<Worker>);

impl FunctionLogs for WorkerLogs {
    fn line(&self, function: &FunctionName, version: VersionNumber, invocation: Option<InvocationId>, text: &str) {
        if let Some(worker) = self.0.upgrade() {
            worker.logs.guest_log(function.clone(), version).line(invocation, LogStream::Platform, text);
        }
    }

    fn count_public_segments(&self, function: &FunctionName, path: &str) -> usize {
        self.0.upgrade().map_or(0, |worker| count_routed_segments(&worker.catalog, function, path))
    }
}
