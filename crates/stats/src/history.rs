//! The calls of the last five minutes by function and second, and all calls since the start. Pure: the time is passed.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use onrush_types::FunctionName;

use crate::{CallActivity, DEMAND_SECONDS, Durations, FunctionActivity, sharded_counter::CountedCalls, tally::Tally};

/// How many seconds are kept.
const KEPT_SECONDS: u64 = 300;

/// Rates are averages over the current second and this number before it.
const RATE_SECONDS: u64 = 4;

/// Latencies are those of the last minute.
const LATENCY_SECONDS: u64 = 60;

/// When calls were counted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    /// Since the start.
    pub(crate) elapsed: Duration,
    /// Milliseconds since the Unix epoch.
    pub(crate) now_ms: u64,
}

/// The calls of the busiest functions, and of all others together.
pub(crate) struct History {
    pub(crate) functions: HashMap<FunctionName, FunctionHistory>,
    pub(crate) other: FunctionHistory,
    max_functions: usize,
}

/// The calls of one function.
#[derive(Default)]
pub(crate) struct FunctionHistory {
    /// The seconds with calls, ascending.
    seconds: VecDeque<CountedSecond>,
    /// Since the function is counted separately.
    pub(crate) total: Tally,
    last_error_ms: Option<u64>,
}

#[derive(Default)]
struct CountedSecond {
    /// The number of the second since the start.
    number: u64,
    calls: u64,
    errors: u64,
    refusals: u64,
    unserved: u64,
    /// The buckets with calls, and their numbers: few of all buckets.
    durations: Vec<(usize, u64)>,
    longest_us: u64,
}

impl History {
    pub(crate) fn new(max_functions: usize) -> Self {
        Self { functions: HashMap::new(), other: FunctionHistory::default(), max_functions }
    }

    /// Adds calls that were counted now. If there are too many functions, those with most calls are kept.
    pub(crate) fn add(&mut self, counted: CountedCalls, at: Moment) {
        self.other.add(&counted.other, at);
        let mut new_functions = Vec::new();
        for (name, tally) in counted.functions {
            match self.functions.get_mut(&name) {
                Some(function) => function.add(&tally, at),
                None => new_functions.push((name, tally)),
            }
        }
        if self.functions.len() + new_functions.len() > self.max_functions {
            new_functions = self.replace_quietest(new_functions, at);
        }
        for (name, tally) in new_functions {
            self.functions.entry(name).or_default().add(&tally, at);
        }
    }

    /// Makes room for those new functions that had more calls just now than others in five minutes, and returns them.
    /// The rest is counted with the other functions.
    fn replace_quietest(&mut self, mut new: Vec<(FunctionName, Tally)>, at: Moment) -> Vec<(FunctionName, Tally)> {
        new.sort_by_key(|(_, tally)| std::cmp::Reverse(tally.calls()));
        let mut quietest: Vec<_> = self
            .functions
            .iter()
            .map(|(name, function)| (function.sum_of(KEPT_SECONDS, at).calls, name.clone()))
            .collect();
        quietest.sort();
        let mut quietest = quietest.into_iter();
        let mut free = self.max_functions.saturating_sub(self.functions.len());
        let mut admitted = Vec::new();
        for (name, tally) in new {
            if free > 0 {
                free -= 1;
            } else if let Some((_, quiet)) = quietest.next().filter(|(calls, _)| *calls < tally.calls()) {
                self.functions.remove(&quiet);
            } else {
                self.other.add(&tally, at);
                continue;
            }
            admitted.push((name, tally));
        }
        admitted
    }

    /// The functions with calls in the last five minutes.
    pub(crate) fn activity(&self, at: Moment) -> Vec<FunctionActivity> {
        let active = self.functions.iter().map(|(name, function)| (name, function.activity(at)));
        active
            .filter(|(_, activity)| activity.calls > 0 || activity.failures > 0)
            .map(|(name, activity)| FunctionActivity { name: name.clone(), activity })
            .collect()
    }
}

/// Calls of some seconds.
#[derive(Default)]
struct SecondsSum {
    calls: u64,
    errors: u64,
    refusals: u64,
    unserved: u64,
    durations: Durations,
}

impl FunctionHistory {
    pub(crate) fn add(&mut self, tally: &Tally, at: Moment) {
        let number = at.elapsed.as_secs();
        while self.seconds.front().is_some_and(|oldest| oldest.number + KEPT_SECONDS <= number) {
            self.seconds.pop_front();
        }
        let calls = tally.calls();
        if calls == 0 && tally.refusals == 0 {
            return;
        }
        self.total.add(tally);
        if tally.errors > 0 {
            self.last_error_ms = Some(at.now_ms);
        }
        if self.seconds.back().is_none_or(|newest| newest.number != number) {
            self.seconds.push_back(CountedSecond { number, ..CountedSecond::default() });
        }
        if let Some(second) = self.seconds.back_mut() {
            second.calls += calls;
            second.errors += tally.errors;
            second.refusals += tally.refusals;
            second.unserved += tally.unserved;
            second.add_durations(&tally.durations);
        }
    }

    /// The calls of the last `seconds`, the current one included.
    fn sum_of(&self, seconds: u64, at: Moment) -> SecondsSum {
        let first = (at.elapsed.as_secs() + 1).saturating_sub(seconds);
        let mut sum = SecondsSum::default();
        for second in self.seconds.iter().rev().take_while(|second| second.number >= first) {
            sum.calls += second.calls;
            sum.errors += second.errors;
            sum.refusals += second.refusals;
            sum.unserved += second.unserved;
            sum.durations.raise_longest(second.longest_us);
            for (bucket, count) in &second.durations {
                sum.durations.add_to_bucket(*bucket, *count);
            }
        }
        sum
    }

    pub(crate) fn activity(&self, at: Moment) -> CallActivity {
        let recent = self.sum_of(RATE_SECONDS + 1, at);
        let all = self.sum_of(KEPT_SECONDS, at);
        let fraction = f64::from(at.elapsed.subsec_nanos()) / 1e9;
        let seconds = RATE_SECONDS as f64 + fraction;
        CallActivity {
            calls_per_s: recent.calls as f64 / seconds,
            errors_per_s: recent.errors as f64 / seconds,
            refusals_per_s: recent.refusals as f64 / seconds,
            unserved_per_s: self.sum_of(DEMAND_SECONDS + 1, at).unserved as f64 / (DEMAND_SECONDS as f64 + fraction),
            calls: all.calls,
            failures: all.errors + all.refusals,
            durations: self.sum_of(LATENCY_SECONDS, at).durations,
            last_error_ms: self.last_error_ms,
        }
    }
}

impl CountedSecond {
    fn add_durations(&mut self, durations: &Durations) {
        self.longest_us = self.longest_us.max(durations.longest_us());
        let buckets = durations.buckets().iter().enumerate().filter(|(_, count)| **count > 0);
        for (bucket, count) in buckets {
            match self.durations.iter_mut().find(|(own, _)| *own == bucket) {
                Some((_, own)) => *own += count,
                None => self.durations.push((bucket, *count)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::{CallOutcome, Code};

    use super::*;

    fn function(name: &str) -> FunctionName {
        FunctionName::new("default".parse().unwrap(), name.parse().unwrap())
    }

    fn at(millis: u64) -> Moment {
        Moment { elapsed: Duration::from_millis(millis), now_ms: 1_000_000 + millis }
    }

    fn counted(calls: &[(&str, u64)], outcome: CallOutcome) -> CountedCalls {
        let mut counted = CountedCalls::default();
        for (name, calls) in calls {
            let tally = counted.functions.entry(function(name)).or_default();
            (0..*calls).for_each(|_| tally.record(outcome, Duration::from_millis(3)));
        }
        counted
    }

    fn activity_of(history: &History, name: &str, at: Moment) -> Option<CallActivity> {
        history.activity(at).into_iter().find(|found| found.name == function(name)).map(|found| found.activity)
    }

    #[test]
    fn rates_are_those_of_the_last_seconds() {
        let mut history = History::new(10);
        for second in 0..20 {
            history.add(counted(&[("a", 6)], CallOutcome::Replied), at(second * 1_000 + 100));
            history.add(counted(&[("a", 4)], CallOutcome::Replied), at(second * 1_000 + 999));
        }
        let rate = |at| activity_of(&history, "a", at).unwrap().calls_per_s;
        assert!((rate(at(19_999)) - 10.0).abs() < 0.1, "{}", rate(at(19_999)));
        assert!((rate(at(22_000)) - 5.0).abs() < 0.1, "{}", rate(at(22_000)));
        assert!(rate(at(60_000)) < 0.1);
    }

    #[test]
    fn only_refusals_for_lack_of_capacity_count_as_unserved_and_only_for_ten_seconds() {
        let mut history = History::new(10);
        for code in [Code::Overloaded, Code::Unavailable, Code::RateLimited, Code::BadRequest] {
            history.add(counted(&[("a", 10)], CallOutcome::Refused(code)), at(1_000));
        }
        let unserved = |millis| activity_of(&history, "a", at(millis)).unwrap().unserved_per_s;
        assert_eq!([unserved(11_000), unserved(12_000)], [2.0, 0.0]);
    }

    #[test]
    fn a_function_is_listed_for_five_minutes_and_its_latency_for_one() {
        let mut history = History::new(10);
        history.add(counted(&[("a", 2)], CallOutcome::Failed(Code::FunctionFailed)), at(1_000));
        let after = activity_of(&history, "a", at(2_000)).unwrap();
        assert_eq!((after.calls, after.failures, after.last_error_ms), (2, 2, Some(1_001_000)));
        assert_eq!(after.durations.count(), 2);
        assert_eq!(activity_of(&history, "a", at(61_000)).unwrap().durations.count(), 0);
        assert!(activity_of(&history, "a", at(300_000)).is_some());
        assert!(activity_of(&history, "a", at(301_000)).is_none());
        assert_eq!(history.functions[&function("a")].total.calls(), 2, "metrics count since the start");
    }

    #[test]
    fn the_busiest_functions_are_counted_separately() {
        let mut history = History::new(2);
        history.add(counted(&[("a", 5), ("b", 2)], CallOutcome::Replied), at(1_000));
        history.add(counted(&[("c", 2)], CallOutcome::Replied), at(2_000));
        assert!(!history.functions.contains_key(&function("c")), "not more calls than any other");
        assert_eq!(history.other.total.calls(), 2);
        history.add(counted(&[("c", 3), ("d", 1)], CallOutcome::Replied), at(3_000));
        assert!(history.functions.contains_key(&function("c")) && history.functions.contains_key(&function("a")));
        assert_eq!((history.functions.len(), history.other.total.calls()), (2, 3));
    }

    #[test]
    fn seconds_that_are_over_take_no_memory() {
        let mut history = History::new(1);
        for second in 0..1_000 {
            history.add(counted(&[("a", 1)], CallOutcome::Replied), at(second * 1_000));
        }
        assert_eq!(history.functions[&function("a")].seconds.len(), 300);
    }
}
