//! How many tickets wait, by their time of arrival. Pure.
//!
//! Counts are sums of registrations that expire. A request cancels the ticket's last registration, wherever that was
//! made, and adds one until its next request is due. So a gateway's own counts can be negative, clients that leave use
//! no credit, and the counts of a lost gateway are back within one refresh interval. A registration and its
//! cancellation must expire together, so a report also says what remains of its counts in each of the next seconds.

use std::collections::{BTreeMap, HashMap};

use super::super::{GRACE_S, MAX_REFRESH_S};

/// Tickets of further slots are not counted, which makes their order less exact.
const MAX_SLOTS: usize = 65_536;

/// A report has this many slots exactly, and the later ones merged into as many.
const REPORTED_SLOTS: usize = 256;

/// A gateway without a report for this long is left out. Its registrations at the front have expired by then. Any
/// earlier, their cancellations on other gateways would hide the tickets that have moved there.
pub(super) const STALE_MS: u64 = (GRACE_S + 1) * 1_000;

/// A slot's count in the second of a report, and in each further second until the report is stale.
pub(super) type AgingCount = [i64; STALE_MS as usize / 1_000 + 1];

/// Counts a ticket in its slot for a while.
#[derive(Debug, Clone, Copy)]
pub(in super::super) struct SlotRegistration {
    pub(in super::super) slot: u64,
    pub(in super::super) until_s: u64,
}

/// One gateway's registrations less its cancellations.
#[derive(Debug, Default)]
pub(super) struct SlotCounts {
    counts: BTreeMap<u64, i64>,
    /// The same by the second in which they expire.
    expiries: BTreeMap<u64, HashMap<u64, i64>>,
}

/// The tickets of all gateways: slots in ascending order, each with the number of tickets in it and before it.
#[derive(Debug, Default)]
pub(super) struct SlotTotals(Vec<(u64, u64)>);

impl SlotTotals {
    /// The tickets in slots before this one.
    pub(super) fn count_before(&self, slot: u64) -> u64 {
        let index = self.0.partition_point(|(other, _)| *other < slot);
        self.0[..index].last().map_or(0, |(_, total)| *total)
    }
}

impl SlotCounts {
    pub(super) fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    pub(super) fn add(&mut self, SlotRegistration { slot, until_s }: SlotRegistration, change: i64) {
        if self.counts.len() < MAX_SLOTS || self.counts.contains_key(&slot) {
            *self.counts.entry(slot).or_default() += change;
            *self.expiries.entry(until_s).or_default().entry(slot).or_default() += change;
        }
    }

    /// Also drops what lies in the future because the clock was set back.
    pub(super) fn expire(&mut self, now_ms: u64) {
        let now_s = now_ms / 1_000;
        let counts = &mut self.counts;
        self.expiries.retain(|until_s, changes| {
            let is_current = (now_s + 1..=now_s + 2 * (MAX_REFRESH_S + GRACE_S)).contains(until_s);
            if !is_current {
                for (slot, change) in changes.drain() {
                    *counts.entry(slot).or_default() -= change;
                }
            }
            is_current
        });
        counts.retain(|_, count| *count != 0);
    }

    /// Reports differ in age, so the sum of a slot can be negative for a moment. The totals never fall.
    pub(super) fn sum_with(&self, others: impl Iterator<Item = (u64, i64)>) -> SlotTotals {
        let mut counts: Vec<_> = self.counts.iter().map(|(slot, count)| (*slot, *count)).collect();
        counts.extend(others);
        counts.sort_by_key(|(slot, _)| *slot);

        let mut sum = 0_i64;
        let mut total = 0;
        let slots = counts.chunk_by(|one, other| one.0 == other.0).map(|counts| {
            sum = counts.iter().fold(sum, |sum, (_, count)| sum.saturating_add(*count));
            total = u64::try_from(sum).unwrap_or_default().max(total);
            (counts[0].0, total)
        });
        SlotTotals(slots.collect())
    }

    /// The counts for a report.
    pub(super) fn summarize(&self, now_ms: u64) -> Vec<(u64, AgingCount)> {
        let mut counts: BTreeMap<u64, AgingCount> =
            self.counts.iter().map(|(slot, count)| (*slot, [*count; _])).collect();
        for (age_s, until_s) in (now_ms / 1_000..=(now_ms + STALE_MS) / 1_000).enumerate() {
            for (slot, change) in self.expiries.get(&until_s).into_iter().flatten() {
                for count in &mut counts.entry(*slot).or_default()[age_s..] {
                    *count -= change;
                }
            }
        }

        let counts: Vec<_> = counts.into_iter().filter(|(_, count)| *count != AgingCount::default()).collect();
        let (exact, later) = counts.split_at(counts.len().min(REPORTED_SLOTS));
        let groups = later.chunks(later.len().div_ceil(REPORTED_SLOTS).max(1));
        exact.iter().copied().chain(groups.map(merge_slots)).collect()
    }
}

/// Counts all tickets of these slots in the last one.
fn merge_slots(slots: &[(u64, AgingCount)]) -> (u64, AgingCount) {
    let sum = std::array::from_fn(|age_s| slots.iter().map(|(_, count)| count[age_s]).sum());
    (slots[slots.len() - 1].0, sum)
}
