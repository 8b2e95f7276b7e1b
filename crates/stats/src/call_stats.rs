//! Counts calls, and tells what happened in the last minutes.

use std::{sync::Arc, time::Duration};

use metrics::{counter, describe_counter};
use onrush_types::{CallOutcome, FunctionName, Label, RouteName, VersionNumber};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    CallActivity, FailedCall, FunctionActivity, FunctionLogs, ProcessorSample, RefusedRequest, RouteCounter,
    RouteQuery, RouteReport, RouteRequest, UsageHistory,
    failure_lines::{FailureLines, needs_line},
    history::{History, Moment},
    metrics_text,
    processor_time::ProcessorShares,
    request_samples::RequestSampler,
    route_history::RouteHistory,
    sharded_counter::ShardedCounter,
};

const REFUSED_REQUESTS: &str = "onrush_function_refused_requests_total";

/// The calls of one node, and the requests on its routes.
pub struct CallStats {
    counter: ShardedCounter,
    failure_lines: FailureLines,
    history: Mutex<History>,
    /// What is not in a batch yet.
    usage: Mutex<UsageHistory>,
    shares: Mutex<ProcessorShares>,
    routes: Mutex<RouteHistory>,
    sampler: RequestSampler,
    started: Instant,
}

/// A call that this node has taken from its client.
#[derive(Debug, Clone, Copy)]
pub struct EndedCall {
    /// How it ended.
    pub outcome: CallOutcome,
    /// The time until the head of its response.
    pub duration: Duration,
    /// The bytes of the response's body that a gateway has sent.
    pub bytes_sent: u64,
    /// What has made the response.
    pub source: AnswerSource,
}

/// What has made a response.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AnswerSource {
    /// The function's code, or the platform.
    #[default]
    Call,
    /// A static file.
    File,
    /// A cache, or another call with which it is shared.
    Cache,
}

impl EndedCall {
    /// A call that no gateway has answered.
    pub const fn new(outcome: CallOutcome, duration: Duration) -> Self {
        Self { outcome, duration, bytes_sent: 0, source: AnswerSource::Call }
    }
}

impl CallStats {
    /// Counts up to `max_functions` functions separately, those with most calls, and all others together.
    pub fn new(max_functions: usize) -> Arc<Self> {
        Arc::new(Self {
            counter: ShardedCounter::new(),
            failure_lines: FailureLines::default(),
            history: Mutex::new(History::new(max_functions)),
            usage: Mutex::default(),
            shares: Mutex::default(),
            routes: Mutex::default(),
            sampler: RequestSampler::default(),
            started: Instant::now(),
        })
    }

    /// Counts a call that has ended. Cheap enough for every call: no shared lock, and no allocation for a function that
    /// was called before in the same second.
    pub fn record(&self, function: Option<&FunctionName>, outcome: CallOutcome, duration: Duration) {
        self.counter.update(function, |tally| tally.record(outcome, duration));
    }

    /// Like [`Self::record`], and a call that has failed gets a line in its function's log.
    pub fn record_call<'a>(&self, function: &FunctionName, call: EndedCall, describe: impl FnOnce() -> FailedCall<'a>) {
        let EndedCall { outcome, duration, bytes_sent, source } = call;
        let has_line = self.counter.update(Some(function), |tally| {
            tally.record(outcome, duration);
            tally.bytes_sent += bytes_sent;
            tally.from_files += u64::from(source == AnswerSource::File);
            tally.from_cache += u64::from(source == AnswerSource::Cache);
            needs_line(outcome) && self.failure_lines.admit(function, &mut tally.unlogged[outcome.name_index()])
        });
        if has_line {
            self.failure_lines.write(function, outcome, duration, describe());
        }
    }

    /// Counts and logs the failure of a call that another counter has as cancelled, because its client had left.
    pub fn record_late_failure(&self, function: &FunctionName, call: EndedCall, failed: FailedCall<'_>) {
        let has_line = self.counter.update(Some(function), |tally| {
            tally.errors += 1;
            self.failure_lines.admit(function, &mut tally.unlogged[call.outcome.name_index()])
        });
        if has_line {
            self.failure_lines.write(function, call.outcome, call.duration, failed);
        }
    }

    /// Counts and logs a refused request of a call. The function may have caught it, and the call counts separately.
    pub fn record_refusal(&self, function: &FunctionName, version: VersionNumber, request: RefusedRequest<'_>) {
        describe_counter!(
            REFUSED_REQUESTS,
            "requests of functions that were refused for lack of capacity, by `kind`, such as `pictures`, `sql` or `keys`"
        );
        counter!(REFUSED_REQUESTS, "kind" => request.kind.name()).increment(1);
        let has_line = self.counter.update(Some(function), |tally| {
            tally.refusals += 1;
            self.failure_lines.admit(function, &mut tally.unlogged_requests)
        });
        if has_line {
            self.failure_lines.write_refusal(function, version, request);
        }
    }

    /// Says where the lines of failed calls go. Only the first call has an effect.
    pub fn connect_logs(&self, logs: Box<dyn FunctionLogs>) {
        self.failure_lines.logs.get_or_init(|| logs);
    }

    /// A new counter for the requests of a route. It is read for as long as the caller keeps it.
    pub fn add_route_counter(&self, route: &RouteName, route_path: &str) -> Arc<RouteCounter> {
        self.routes.lock().add_counter(route, route_path)
    }

    /// Counts a request on a route. Cheap enough for every request: under load, nearly all only increment the counter.
    pub fn count_route_request(&self, counter: &Arc<RouteCounter>, request: &RouteRequest<'_>) {
        let position = counter.count_request(request.status);
        self.sampler.offer(counter, position, request);
    }

    /// Dates what was counted since the last time. To be called at the start of every second, with the time in
    /// milliseconds since the Unix epoch.
    pub fn advance(&self, now_ms: u64) {
        self.update(now_ms, |_, _| ());
        self.advance_routes(&mut self.routes.lock(), now_ms);
    }

    /// The requests of routes, including all that were answered before.
    pub fn report_routes(&self, query: &RouteQuery, now_ms: u64) -> RouteReport {
        let mut routes = self.routes.lock();
        self.advance_routes(&mut routes, now_ms);
        routes.report(query)
    }

    /// The recent calls, by function and of all others together.
    pub fn activity(&self, now_ms: u64) -> (Vec<FunctionActivity>, CallActivity) {
        self.update(now_ms, |history, at| (history.activity(at), history.other.activity(at)))
    }

    /// Divides the node's processor time since the last sample among the functions.
    pub fn record_processor_time(&self, sample: &ProcessorSample, now_ms: u64) {
        self.update(now_ms, |_, _| self.shares.lock().divide(sample, self.usage.lock().at(now_ms)));
    }

    /// Reads, takes or adds to the usage that is in no batch yet, with all calls that have ended. It is kept for a day.
    pub fn with_usage<T>(&self, now_ms: u64, change: impl FnOnce(&mut UsageHistory) -> T) -> T {
        self.update(now_ms, |_, _| ());
        let mut usage = self.usage.lock();
        usage.expire(now_ms);
        change(&mut usage)
    }

    /// Metrics by function in Prometheus' text format, for visible namespaces. `None` stands for all of them.
    pub fn render_metrics(&self, now_ms: u64, is_visible: &dyn Fn(Option<&Label>) -> bool) -> String {
        self.update(now_ms, |history, _| metrics_text::render(history, is_visible))
    }

    fn advance_routes(&self, routes: &mut RouteHistory, now_ms: u64) {
        // First, so that the route of each sample has been counted.
        let samples = self.sampler.take();
        routes.advance(now_ms);
        routes.add_samples(&samples);
    }

    fn update<T>(&self, now_ms: u64, read: impl FnOnce(&History, Moment) -> T) -> T {
        let mut history = self.history.lock();
        let at = Moment { elapsed: self.started.elapsed(), now_ms };
        let counted = self.counter.take();
        for (function, tally) in &counted.functions {
            self.failure_lines.write_sums(function, tally);
            self.shares.lock().add_requests(function, tally.calls());
            self.usage.lock().at(now_ms).add_function(function, tally.usage());
        }
        history.add(counted, at);
        read(&history, at)
    }
}

#[cfg(test)]
mod top_tests;

#[cfg(test)]
mod tests {
    use onrush_types::{Code, InvocationId};

    use super::*;

    impl FunctionLogs for Arc<Mutex<Vec<String>>> {
        fn line(&self, _: &FunctionName, _: VersionNumber, _: Option<InvocationId>, text: &str) {
            self.lock().push(text.to_owned());
        }

        fn count_public_segments(&self, _: &FunctionName, _: &str) -> usize {
            2
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_failed_call_has_a_line_or_is_in_a_sum() {
        let stats = CallStats::new(10);
        let lines = Arc::new(Mutex::new(Vec::new()));
        stats.connect_logs(Box::new(Arc::clone(&lines)));
        let function = FunctionName::new("default".parse().unwrap(), "a".parse().unwrap());
        let describe = || FailedCall {
            id: InvocationId::new(),
            version: VersionNumber(1),
            method: "GET",
            path: "/join/red/x7?code=1",
            public_segments: usize::MAX,
            node: Some("b"),
            reason: "too slow",
        };
        for (outcome, count) in [
            (CallOutcome::Replied, 5),
            (CallOutcome::Refused(Code::Forbidden), 5),
            (CallOutcome::Failed(Code::DeadlineExceeded), 130),
            (CallOutcome::Refused(Code::Overloaded), 7),
        ] {
            let call = EndedCall::new(outcome, Duration::from_secs(2));
            (0..count).for_each(|_| stats.record_call(&function, call, describe));
        }
        stats.advance(0);

        let lines = lines.lock();
        assert_eq!(lines[99], "GET /join/red/… failed with deadline_exceeded after 2.0s on node b: too slow");
        assert_eq!(lines[100..], ["7 more calls ended with overloaded", "30 more calls ended with deadline_exceeded"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_is_visible_at_once_and_dated_by_the_second() {
        let stats = CallStats::new(10);
        let function = FunctionName::new("default".parse().unwrap(), "a".parse().unwrap());
        stats.record(Some(&function), CallOutcome::Replied, Duration::from_millis(1));
        stats.record(None, CallOutcome::Cancelled, Duration::ZERO);
        let (functions, other) = stats.activity(7);
        assert_eq!((functions.len(), functions[0].activity.calls, other.calls), (1, 1, 1));
        assert!(stats.render_metrics(7, &|_| true).contains("function=\"a\",code=\"ok\"} 1"));
        for second in 1..400 {
            tokio::time::advance(Duration::from_secs(1)).await;
            stats.advance(second);
        }
        let (functions, other) = stats.activity(7);
        assert!(functions.is_empty() && other.calls == 0);
    }
}
