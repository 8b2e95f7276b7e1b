//! The most frequent values in the requests of one route, in bounded sketches. Pure: the time is passed.

use std::collections::{HashMap, VecDeque};

use crate::{Frequency, Resolution, TopKind};

/// Values of one kind that the current minute holds.
const MAX_CANDIDATES: usize = 128;

/// Those of them that stay when it is full.
const SURVIVING_CANDIDATES: usize = 32;

/// Values of one kind that a past interval holds.
const MAX_PAST_VALUES: usize = 12;

const MINUTE_MS: u64 = 60_000;

/// The length of the intervals that make up the last hour.
const LONG_INTERVAL_MS: u64 = 10 * MINUTE_MS;

#[derive(Default)]
pub(crate) struct RouteTop {
    minute_start_ms: u64,
    /// By [`TopKind`].
    candidates: [HashMap<String, Frequency>; TopKind::ALL.len()],
    minutes: VecDeque<PastInterval>,
    long_intervals: VecDeque<PastInterval>,
}

struct PastInterval {
    start_ms: u64,
    /// By [`TopKind`].
    values: [Vec<(String, Frequency)>; TopKind::ALL.len()],
}

impl RouteTop {
    /// Counts a sample in the current minute. When that is full, the values with the fewest samples make room, so a
    /// value stays if it recurs within about a hundred samples.
    pub(crate) fn add(&mut self, kind: TopKind, value: String, weight: u64) {
        let candidates = &mut self.candidates[kind as usize];
        if candidates.len() >= MAX_CANDIDATES {
            let mut ranked: Vec<_> = candidates.drain().collect();
            keep_most_sampled(&mut ranked, SURVIVING_CANDIDATES);
            candidates.extend(ranked);
        }
        candidates.entry(value).or_default().add(Frequency { requests: weight, samples: 1 });
    }

    /// Finishes the current minute if `at_ms` is in another one, and drops the intervals that are too old.
    pub(crate) fn advance(&mut self, at_ms: u64) {
        let start_ms = at_ms - at_ms % MINUTE_MS;
        if start_ms == self.minute_start_ms {
            return;
        }

        let finished_ms = std::mem::replace(&mut self.minute_start_ms, start_ms);
        for (kind, candidates) in std::mem::take(&mut self.candidates).into_iter().enumerate() {
            let mut values: Vec<_> = candidates.into_iter().collect();
            keep_most_sampled(&mut values, MAX_PAST_VALUES);
            if !values.is_empty() {
                add_to_interval(&mut self.minutes, finished_ms, kind, &values);
                add_to_interval(&mut self.long_intervals, finished_ms - finished_ms % LONG_INTERVAL_MS, kind, &values);
            }
        }

        // Also those after a step of the clock into the past.
        self.minutes.retain(|past| (Resolution::Second.start_ms(at_ms)..start_ms).contains(&past.start_ms));
        self.long_intervals.retain(|past| (Resolution::Minute.start_ms(at_ms)..=start_ms).contains(&past.start_ms));
    }

    /// The values of the intervals that lie entirely in a period.
    pub(crate) fn sum(&self, kind: TopKind, resolution: Resolution, now_ms: u64) -> HashMap<&str, Frequency> {
        let intervals = match resolution {
            Resolution::Second => &self.minutes,
            Resolution::Minute => &self.long_intervals,
        };
        let intervals = intervals.iter().filter(|past| past.start_ms >= resolution.start_ms(now_ms));
        let past = intervals.flat_map(|past| &past.values[kind as usize]).map(|(value, frequency)| (value, frequency));

        let mut sums = HashMap::<&str, Frequency>::new();
        for (value, frequency) in past.chain(&self.candidates[kind as usize]) {
            sums.entry(value.as_str()).or_default().add(*frequency);
        }
        sums
    }
}

/// Not by weight, which is large for each rare value that was sampled by chance.
fn keep_most_sampled(values: &mut Vec<(String, Frequency)>, count: usize) {
    values.sort_unstable_by_key(|(_, frequency)| std::cmp::Reverse((frequency.samples, frequency.requests)));
    values.truncate(count);
    values.shrink_to_fit();
}

fn add_to_interval(intervals: &mut VecDeque<PastInterval>, start_ms: u64, kind: usize, new: &[(String, Frequency)]) {
    if intervals.back().is_none_or(|last| last.start_ms != start_ms) {
        intervals.retain(|past| past.start_ms < start_ms);
        intervals.push_back(PastInterval { start_ms, values: Default::default() });
    }
    let Some(interval) = intervals.back_mut() else { return };
    let values = &mut interval.values[kind];
    for (value, frequency) in new {
        match values.iter_mut().find(|(known, _)| known == value) {
            Some((_, sum)) => sum.add(*frequency),
            None => values.push((value.clone(), *frequency)),
        }
    }
    keep_most_sampled(values, MAX_PAST_VALUES);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_distinct_values_and_steps_of_the_clock_needs_bounded_memory() {
        let mut top = RouteTop::default();
        for minute in (100..300).chain(0..100).chain([5, 6, 5, 6, 5]) {
            top.advance(minute * MINUTE_MS);
            for number in 0..300 {
                top.add(TopKind::Paths, format!("/{minute}/{number}"), 1);
            }
            let past = top.minutes.iter().chain(&top.long_intervals);
            let past: usize = past.map(|past| past.values[TopKind::Paths as usize].len()).sum();
            assert!(past <= 11 * MAX_PAST_VALUES, "{past}");
            assert!(top.candidates[TopKind::Paths as usize].len() <= MAX_CANDIDATES);
        }
    }
}
