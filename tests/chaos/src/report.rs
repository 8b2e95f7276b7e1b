//! What the faults cost, in figures, and which guarantees were violated.

use std::{collections::BTreeMap, fmt, time::Duration};

use onrush_tests::load::Call;
use serde_json::Value;

/// Stands for the reason of a call that ran again, if there is none.
pub(crate) const WITHOUT_REASON: &str = "without a reason";

/// The figures of one round, or of several.
#[derive(Debug, Default)]
pub(crate) struct FaultReport {
    /// The longest time without an acknowledged write, per round.
    pub(crate) outages: Vec<Duration>,
    /// The time from the end of the last fault until clients of every node are served again, per round.
    pub(crate) recovery_times: Vec<Duration>,
    pub(crate) acknowledged_writes: u64,
    /// Acknowledged writes that some node does not have.
    pub(crate) lost_writes: usize,
    /// Successful operations on registers, which were checked for linearizability.
    pub(crate) checked_operations: usize,
    pub(crate) calls: usize,
    /// Successful calls through a node that is only a gateway.
    pub(crate) forwarded_calls: usize,
    /// Calls that ran more than once.
    pub(crate) repeated_calls: usize,
    /// Failed calls by error, see [`classify_failure`].
    pub(crate) failed_calls: BTreeMap<String, usize>,
    /// Set in scenarios with asynchronous calls.
    pub(crate) durable_calls: Option<DurableCallsReport>,
    /// What single steps have measured.
    pub(crate) notes: Vec<String>,
    /// Descriptions of violated guarantees.
    pub(crate) violations: Vec<String>,
}

/// What became of accepted asynchronous calls.
#[derive(Debug, Default)]
pub(crate) struct DurableCallsReport {
    pub(crate) accepted: usize,
    pub(crate) faults: usize,
    /// The ids of calls that never ran.
    pub(crate) lost: Vec<String>,
    /// Calls that ran more than once, by the reason.
    pub(crate) repeated: BTreeMap<String, usize>,
    /// Calls that ran before an earlier one with the same ordering key.
    pub(crate) overtaken: usize,
}

impl DurableCallsReport {
    /// What must not happen, whatever fails.
    pub(crate) fn violations(&self) -> Vec<String> {
        let Self { lost, repeated, overtaken, .. } = self;
        let unexplained = repeated.get(WITHOUT_REASON).copied().unwrap_or_default();
        let some_lost: Vec<_> = lost.iter().take(10).collect();
        [
            (!lost.is_empty()).then(|| format!("{} accepted calls never ran, such as {some_lost:?}", lost.len())),
            (unexplained > 0).then(|| format!("{unexplained} calls ran more than once without a reason")),
            (*overtaken > 0).then(|| format!("{overtaken} calls overtook one with the same ordering key")),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    fn merge(&mut self, other: Self) {
        self.accepted += other.accepted;
        self.faults += other.faults;
        self.lost.extend(other.lost);
        self.overtaken += other.overtaken;
        for (why, count) in other.repeated {
            *self.repeated.entry(why).or_default() += count;
        }
    }
}

impl fmt::Display for DurableCallsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { accepted, faults, lost, repeated, overtaken } = self;
        write!(
            f,
            "  accepted calls: {accepted} during {faults} faults, lost: {}, overtaken: {overtaken}, ran more than once: {}",
            lost.len(),
            repeated.values().sum::<usize>()
        )?;
        repeated.iter().try_for_each(|(why, count)| write!(f, "\n    {count} times: {why}"))
    }
}

impl FaultReport {
    /// Adds the figures of another round.
    pub(crate) fn merge(&mut self, other: Self) {
        self.outages.extend(other.outages);
        self.recovery_times.extend(other.recovery_times);
        self.acknowledged_writes += other.acknowledged_writes;
        self.lost_writes += other.lost_writes;
        self.checked_operations += other.checked_operations;
        self.calls += other.calls;
        self.forwarded_calls += other.forwarded_calls;
        self.repeated_calls += other.repeated_calls;
        for (error, count) in other.failed_calls {
            *self.failed_calls.entry(error).or_default() += count;
        }
        if let Some(calls) = other.durable_calls {
            self.durable_calls.get_or_insert_default().merge(calls);
        }
        self.notes.extend(other.notes);
        self.violations.extend(other.violations);
    }
}

/// Nearest-rank percentile: always one of the measured times.
fn percentile(times: &[Duration], percent: usize) -> Duration {
    let mut times = times.to_vec();
    times.sort_unstable();
    let rank = (times.len() * percent).div_ceil(100).max(1);
    times.get(rank - 1).copied().unwrap_or_default()
}

impl fmt::Display for FaultReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write_violations = |f: &mut fmt::Formatter<'_>| {
            self.violations.iter().try_for_each(|violation| write!(f, "\n  VIOLATED: {violation}"))
        };
        if let Some(calls) = &self.durable_calls {
            write!(f, "{calls}")?;
            return write_violations(f);
        }
        for (label, times) in [("outage of writes", &self.outages), ("recovery", &self.recovery_times)] {
            let [p50, p99, max] = [50, 99, 100].map(|percent| percentile(times, percent).as_millis());
            writeln!(f, "  {label}: p50 {p50} ms, p99 {p99} ms, max {max} ms")?;
        }
        writeln!(
            f,
            "  acknowledged writes: {}, lost: {}; operations checked for linearizability: {}",
            self.acknowledged_writes, self.lost_writes, self.checked_operations
        )?;
        write!(
            f,
            "  calls: {}, executed more than once: {}, failed: {:?}",
            self.calls, self.repeated_calls, self.failed_calls
        )?;
        self.notes.iter().try_for_each(|note| write!(f, "\n  {note}"))?;
        write_violations(f)
    }
}

/// Whether a call has found a gateway that was ready and accepted the connection.
pub(crate) fn was_sent(call: &Call) -> bool {
    call.status.is_some() || !(call.body.contains("no gateway") || call.body.contains("ConnectionRefused"))
}

/// Names the error of a failed call as in `Scenario::allowed_errors`. `interrupted` has the gateways that a fault made
/// unreachable: a connection error at any other is named as such.
pub(crate) fn classify_failure(call: &Call, interrupted: &[String]) -> String {
    if let Some(status) = call.status {
        let body: Value = serde_json::from_str(&call.body).unwrap_or_default();
        return format!("{status} {}", body["code"].as_str().unwrap_or("without a code"));
    }
    let patterns = [
        ("no gateway", "no gateway was ready"),
        ("ConnectionRefused", "connection refused"),
        ("TimedOut", "no answer"),
    ];
    let matching = patterns.iter().find(|(pattern, _)| call.body.contains(pattern));
    let error = matching.map_or("connection lost", |(_, error)| error);
    let names_gateway = call.body.contains("http://");
    let is_expected = interrupted.iter().any(|gateway| call.body.contains(gateway.as_str()));
    if names_gateway && !is_expected { format!("{error} at a gateway without a fault") } else { error.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_measured_times() {
        let times: Vec<_> = (1..=100).rev().map(Duration::from_millis).collect();
        for percent in [50, 99, 100] {
            assert_eq!(percentile(&times, percent).as_millis(), percent as u128);
        }
        assert_eq!(percentile(&times[..1], 50).as_millis(), 100);
        assert_eq!(percentile(&[], 50), Duration::ZERO);
    }

    #[test]
    fn lost_unexplained_and_overtaken_calls_are_violations() {
        let repeated = |why: &str| BTreeMap::from([(why.to_owned(), 2)]);
        let explained = DurableCallsReport { repeated: repeated("its node has failed"), ..Default::default() };
        assert_eq!(explained.violations(), Vec::<String>::new());
        assert!(explained.to_string().contains("2 times: its node has failed"), "{explained}");
        let bad = DurableCallsReport {
            lost: vec!["a".to_owned()],
            repeated: repeated(WITHOUT_REASON),
            overtaken: 1,
            ..Default::default()
        };
        assert_eq!(bad.violations().len(), 3);
    }

    #[test]
    fn failures_are_classified_by_status_code_and_gateway() {
        let call = |status, body: &str| Call { status, body: body.to_owned(), ..Call::default() };
        let interrupted = ["http://10.77.1.2:8080".to_owned()];
        let classify = |call: &Call| classify_failure(call, &interrupted);
        assert_eq!(classify(&call(Some(502), r#"{"code":"outcome_unknown"}"#)), "502 outcome_unknown");
        assert_eq!(classify(&call(Some(500), "what?")), "500 without a code");
        assert_eq!(classify(&call(None, "http://10.77.1.2:8080/function: IncompleteMessage")), "connection lost");
        let other = classify(&call(None, "http://10.77.2.2:8080/function: TimedOut"));
        assert_eq!(other, "no answer at a gateway without a fault");
    }
}
