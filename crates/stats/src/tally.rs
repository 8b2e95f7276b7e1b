//! Counts of calls.

use std::time::Duration;

use onrush_types::{CallOutcome, Code};

use crate::{Durations, UsageCounts};

/// What is counted of the calls of a function.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// By the number of the outcome's name.
    pub(crate) outcomes: [u64; CallOutcome::NAMES],
    /// The same, of the calls that need a line in their function's log and have got none.
    pub(crate) unlogged: [u64; CallOutcome::NAMES],
    pub(crate) errors: u64,
    /// Of calls, and of the requests that calls make.
    pub(crate) refusals: u64,
    /// Refused requests without a line in their function's log.
    pub(crate) unlogged_requests: u64,
    /// Refusals for lack of capacity. Rate limits and invalid requests have other codes.
    pub(crate) unserved: u64,
    /// Only of calls that ran: refusals take no time, and would hide how slow the others are.
    pub(crate) durations: Durations,
    /// The sum of the durations.
    pub(crate) total_us: u64,
    pub(crate) bytes_sent: u64,
    pub(crate) from_files: u64,
    pub(crate) from_cache: u64,
}

impl Tally {
    pub(crate) fn record(&mut self, outcome: CallOutcome, duration: Duration) {
        self.outcomes[outcome.name_index()] += 1;
        // For example, the gateway refuses a subscriber that the function has admitted.
        let is_late_refusal = outcome == CallOutcome::Failed(Code::Overloaded);
        self.errors += u64::from(outcome.is_error() && !is_late_refusal);
        self.refusals += u64::from(is_late_refusal || matches!(outcome, CallOutcome::Refused(_)));
        if is_late_refusal
            || matches!(outcome, CallOutcome::Refused(Code::Overloaded | Code::DeadlineExceeded | Code::Unavailable))
        {
            self.unserved += 1;
        }
        if outcome.has_run() {
            self.durations.record(duration);
            let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
            self.total_us = self.total_us.saturating_add(micros);
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (own, other) in self.outcomes.iter_mut().zip(&other.outcomes) {
            *own += other;
        }
        for (own, other) in self.unlogged.iter_mut().zip(&other.unlogged) {
            *own += other;
        }
        self.errors += other.errors;
        self.refusals += other.refusals;
        self.unlogged_requests += other.unlogged_requests;
        self.unserved += other.unserved;
        self.durations.add(&other.durations);
        self.total_us = self.total_us.saturating_add(other.total_us);
        self.bytes_sent += other.bytes_sent;
        self.from_files += other.from_files;
        self.from_cache += other.from_cache;
    }

    pub(crate) fn usage(&self) -> UsageCounts {
        let Self { errors, refusals, bytes_sent, from_files, from_cache, .. } = *self;
        UsageCounts { calls: self.calls(), errors, refusals, cpu_us: 0, bytes_sent, from_files, from_cache }
    }

    pub(crate) fn calls(&self) -> u64 {
        self.outcomes.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_refusals_and_cancelled_calls_are_told_apart() {
        let mut tally = Tally::default();
        for outcome in [
            CallOutcome::Replied,
            CallOutcome::ServerError,
            CallOutcome::Cancelled,
            CallOutcome::Refused(Code::Overloaded),
            CallOutcome::Failed(Code::FunctionFailed),
        ] {
            tally.record(outcome, Duration::from_millis(2));
        }
        let mut sum = tally.clone();
        sum.add(&tally);
        assert_eq!((sum.calls(), sum.errors, sum.refusals), (10, 4, 2));
        assert_eq!((sum.durations.count(), sum.total_us), (6, 12_000));
    }
}
