//! The requests of routes: the last five minutes by second, and the last hour by minute. Pure: the time is passed.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use onrush_types::RouteName;

use crate::{
    CacheResult, Resolution, RouteCounter, RouteQuery, RouteReport, RouteTotals, STATUS_CLASSES, TopEntry, TopKind,
    request_samples::SampleBatch, route_counter::COLUMNS, route_top::RouteTop, top_report::merge_entries,
};

/// Maximum number of routes with a history. Each takes about 32 kB, and at most 200 kB more for its frequent values.
const MAX_ROUTES: usize = 256;

/// Entries of one kind in a report. More than are shown, because the order differs between gateways.
const MAX_REPORTED_ENTRIES: usize = 40;

const HOUR_MS: u64 = 3_600_000;

type Counts = [u32; COLUMNS];

#[derive(Default)]
pub(crate) struct RouteHistory {
    /// One for each definition of a route that the gateway uses and that had a request.
    counters: Vec<Arc<RouteCounter>>,
    routes: HashMap<RouteName, RouteSeries>,
    /// When the counters were last emptied.
    taken_ms: Option<u64>,
    /// When a route was last dropped for lack of space.
    truncated_ms: Option<u64>,
}

struct RouteSeries {
    seconds: IntervalRing,
    minutes: IntervalRing,
    top: RouteTop,
    last_request_ms: u64,
}

/// Each slot knows its interval, so that neither idle times nor steps of the clock need any work.
struct IntervalRing {
    interval_ms: u64,
    slots: Box<[IntervalSlot]>,
}

#[derive(Clone, Default)]
struct IntervalSlot {
    /// The number of the interval since the Unix epoch.
    number: u64,
    counts: Counts,
}

impl RouteHistory {
    pub(crate) fn add_counter(&mut self, route: &RouteName, route_path: &str) -> Arc<RouteCounter> {
        let counter = Arc::new(RouteCounter::new(route, route_path));
        self.counters.push(Arc::clone(&counter));
        counter
    }

    /// Dates the new requests by the previous call, which is exact if there is one at the start of each second.
    pub(crate) fn advance(&mut self, now_ms: u64) {
        let at_ms = self.taken_ms.replace(now_ms).unwrap_or(now_ms);
        self.routes.retain(|_, series| series.last_request_ms.abs_diff(now_ms) < HOUR_MS);

        let mut new_routes = HashMap::<RouteName, Counts>::new();
        self.counters.retain_mut(|counter| {
            // First, so that no request is counted after the last counts were taken.
            let is_in_use = Arc::get_mut(counter).is_none();
            if let Some(counts) = counter.take() {
                match self.routes.get_mut(&counter.route) {
                    Some(series) => series.add(&counts, at_ms),
                    None => add_counts(new_routes.entry(counter.route.clone()).or_default(), &counts),
                }
            }
            is_in_use
        });

        if self.routes.len() + new_routes.len() > MAX_ROUTES {
            self.drop_excess(&mut new_routes, at_ms);
        }
        for (route, counts) in new_routes {
            self.routes.entry(route).or_insert_with(RouteSeries::new).add(&counts, at_ms);
        }
        self.routes.values_mut().for_each(|series| series.top.advance(at_ms));
    }

    /// Adds samples whose requests [`Self::advance`] has just dated.
    pub(crate) fn add_samples(&mut self, batch: &SampleBatch) {
        for sample in &batch.samples {
            let Some(series) = self.routes.get_mut(&sample.counter.route) else { continue };
            for (kind, value) in batch.values(sample) {
                series.top.add(kind, value, sample.weight);
            }
        }
    }

    /// Keeps the busiest route of each namespace, then the second of each, and so on (max-min fairness).
    fn drop_excess(&mut self, new_routes: &mut HashMap<RouteName, Counts>, at_ms: u64) {
        let known = self.routes.iter().map(|(route, series)| (route, series.recent_requests(at_ms)));
        let new = new_routes.iter().map(|(route, counts)| (route, sum_requests(counts)));
        let mut candidates: Vec<_> = known.chain(new).collect();
        // Both sorts are stable, so a route with a history wins a tie.
        candidates.sort_by_key(|(_, requests)| Reverse(*requests));

        let mut routes_by_namespace = HashMap::new();
        let mut ranked = Vec::new();
        for (route, _) in candidates {
            let rank = routes_by_namespace.entry(&route.namespace).or_insert(0_usize);
            *rank += 1;
            ranked.push((*rank, route.clone()));
        }
        ranked.sort_by_key(|(rank, _)| *rank);

        for (_, route) in ranked.iter().skip(MAX_ROUTES) {
            self.routes.remove(route);
            new_routes.remove(route);
        }
        self.truncated_ms = Some(at_ms);
    }

    pub(crate) fn report(&self, query: &RouteQuery) -> RouteReport {
        let resolution = query.resolution;
        let start_ms = resolution.start_ms(query.now_ms);
        let mut sums = STATUS_CLASSES.map(|_| vec![0; resolution.intervals()]);
        let mut report = RouteReport::default();
        for (route, series) in self.routes.iter().filter(|(route, _)| query.selects(route)) {
            let ring = match resolution {
                Resolution::Second => &series.seconds,
                Resolution::Minute => &series.minutes,
            };
            let mut totals = [0; COLUMNS];
            for (index, at_ms) in (start_ms..=query.now_ms).step_by(ring.interval_ms as usize).enumerate() {
                for (column, count) in ring.counts_at(at_ms).into_iter().flatten().enumerate() {
                    totals[column] += u64::from(*count);
                    if let Some(sums) = sums.get_mut(column) {
                        sums[index] += u64::from(*count);
                    }
                }
            }
            if totals != [0; COLUMNS] {
                let routes = report.routes.entry(route.namespace.clone()).or_default();
                routes.insert(route.name.clone(), name_totals(&totals));
            }
        }

        report.series = STATUS_CLASSES.map(str::to_owned).into_iter().zip(sums).collect();
        report.is_truncated = self.truncated_ms.is_some_and(|at_ms| at_ms >= start_ms);
        report.top =
            TopKind::ALL.into_iter().map(|kind| (kind.name().to_owned(), self.list_top(kind, query))).collect();
        report
    }

    fn list_top(&self, kind: TopKind, query: &RouteQuery) -> Vec<TopEntry> {
        let mut found = Vec::new();
        for (route, series) in self.routes.iter().filter(|(route, _)| query.selects(route)) {
            let sums = series.top.sum(kind, query.resolution, query.now_ms).into_iter();
            found.extend(sums.filter(|(_, sum)| sum.is_significant()).map(|(value, sum)| (route, value, sum)));
        }
        if found.len() > MAX_REPORTED_ENTRIES {
            found.select_nth_unstable_by_key(MAX_REPORTED_ENTRIES, |(_, value, sum)| (Reverse(sum.requests), *value));
            found.truncate(MAX_REPORTED_ENTRIES);
        }

        merge_entries(found.into_iter().map(|(route, value, frequency)| TopEntry {
            namespace: route.namespace.clone(),
            name: route.name.clone(),
            value: value.to_owned(),
            frequency,
        }))
    }
}

impl RouteSeries {
    fn new() -> Self {
        let seconds = IntervalRing::new(Resolution::Second);
        let minutes = IntervalRing::new(Resolution::Minute);
        Self { seconds, minutes, top: RouteTop::default(), last_request_ms: 0 }
    }

    fn add(&mut self, counts: &Counts, at_ms: u64) {
        self.seconds.add(counts, at_ms);
        self.minutes.add(counts, at_ms);
        self.last_request_ms = at_ms;
    }

    /// The requests of this minute and the previous one.
    fn recent_requests(&self, at_ms: u64) -> u64 {
        let times = [at_ms, at_ms.saturating_sub(self.minutes.interval_ms)];
        times.into_iter().filter_map(|at_ms| self.minutes.counts_at(at_ms)).map(sum_requests).sum()
    }
}

impl IntervalRing {
    fn new(resolution: Resolution) -> Self {
        let slots = vec![IntervalSlot::default(); resolution.intervals()].into();
        Self { interval_ms: resolution.interval_ms(), slots }
    }

    fn add(&mut self, counts: &Counts, at_ms: u64) {
        let number = at_ms / self.interval_ms;
        let slot = &mut self.slots[number as usize % self.slots.len()];
        if slot.number != number {
            *slot = IntervalSlot { number, counts: Counts::default() };
        }
        add_counts(&mut slot.counts, counts);
    }

    fn counts_at(&self, at_ms: u64) -> Option<&Counts> {
        let number = at_ms / self.interval_ms;
        let slot = &self.slots[number as usize % self.slots.len()];
        (slot.number == number).then_some(&slot.counts)
    }
}

fn add_counts(sums: &mut Counts, counts: &Counts) {
    for (sum, count) in sums.iter_mut().zip(counts) {
        *sum = sum.saturating_add(*count);
    }
}

fn sum_requests(counts: &Counts) -> u64 {
    counts[..STATUS_CLASSES.len()].iter().copied().map(u64::from).sum()
}

fn name_totals(totals: &[u64; COLUMNS]) -> RouteTotals {
    let (requests, cache) = totals.split_at(STATUS_CLASSES.len());
    RouteTotals {
        requests: name_counts(&STATUS_CLASSES, requests),
        cache: name_counts(&CacheResult::ALL.map(CacheResult::name), cache),
    }
}

fn name_counts(names: &[&str], counts: &[u64]) -> BTreeMap<String, u64> {
    let named = names.iter().zip(counts).filter(|(_, count)| **count > 0);
    named.map(|(name, count)| ((*name).to_owned(), *count)).collect()
}

#[cfg(test)]
mod tests;
