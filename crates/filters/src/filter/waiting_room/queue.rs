//! One gateway's copy of a queue: how many tickets wait, by their time of arrival, and how many may be admitted. Pure.
//!
//! **Credit** grows at the room's rate, and each admission on any gateway takes one. A ticket is admitted once the
//! credit covers it and all earlier ones. That needs no agreement, because an admission that another gateway has not
//! reported yet is missing from both sides of the comparison.
//!
//! **Contention.** If the credit covers only some tickets of a slot, or a client is not counted yet, all gateways could
//! spend the same credit. Each then takes a share of it, in proportion to its demand.
//!
//! **Counts** are sums of registrations that expire. A request cancels the ticket's last registration, wherever that
//! was made, and adds one until its next request is due. So a gateway's own counts can be negative, clients that
//! leave use no credit, and the counts of a lost gateway are back within one refresh interval. A registration and its
//! cancellation must expire together, so a report also says what remains of its counts in each of the next seconds.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

use super::{GRACE_S, MAX_REFRESH_S, WaitingRoom, replays::ReplayCache};

/// Arrivals within one slot have no order.
pub(super) const SLOT_MS: u64 = 100;

/// Tickets of further slots are not counted, which makes their order less exact.
const MAX_SLOTS: usize = 65_536;

/// A report has this many slots exactly, and the later ones merged into as many.
const REPORTED_SLOTS: usize = 256;

/// A gateway without a report for this long is left out. Its registrations at the front have expired by then. Any
/// earlier, their cancellations on other gateways would hide the tickets that have moved there.
const STALE_MS: u64 = (GRACE_S + 1) * 1_000;

/// A slot's count in the second of a report, and in each further second until the report is stale.
type AgingCount = [i64; STALE_MS as usize / 1_000 + 1];

/// How long a gateway that has just started admits no ticket, because it has lost the counts of its previous run.
const WARM_UP_MS: u64 = GRACE_S * 1_000;

/// The credit of an empty queue, in seconds of the rate.
const BURST_S: f64 = 2.0;

/// The limit of credit that is held for late clients, and of debt.
const MAX_CREDIT_S: f64 = 10.0;

/// Counts a ticket in its slot for a while.
#[derive(Debug, Clone, Copy)]
pub(super) struct SlotRegistration {
    pub(super) slot: u64,
    pub(super) until_s: u64,
}

/// What a gateway tells the others about one queue.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct QueueReport {
    /// Tells the runs of a gateway apart.
    started_ms: u64,
    at_ms: u64,
    /// Since the gateway's start, so that a lost report does no harm.
    admitted: u64,
    /// Since its previous report.
    newly_admitted: u64,
    /// Recent requests under contention.
    demand: u64,
    /// Slots in ascending order, with their counts.
    counts: Vec<(u64, AgingCount)>,
}

#[derive(Debug)]
struct PeerReport {
    report: QueueReport,
    received_ms: u64,
}

impl PeerReport {
    /// The counts that have not expired on the sender by now, whether it still runs or not.
    fn current_counts(&self, now_ms: u64) -> impl Iterator<Item = (u64, i64)> {
        let age_s = (self.report.at_ms % 1_000 + now_ms.saturating_sub(self.received_ms)) / 1_000;
        self.report.counts.iter().filter_map(move |(slot, count)| Some((*slot, *count.get(age_s as usize)?)))
    }
}

/// The state of a waiting room on one gateway.
#[derive(Debug, Default)]
pub struct TicketQueue {
    /// This gateway's registrations less its cancellations, by slot.
    counts: BTreeMap<u64, i64>,
    /// The same by the second in which they expire.
    expiries: BTreeMap<u64, HashMap<u64, i64>>,
    /// By gateway and its start.
    peers: BTreeMap<(u64, u64), PeerReport>,
    started_ms: Option<u64>,
    needs_warm_up: bool,
    credit: f64,
    admitted: u64,
    /// Contended requests, decaying with each tick.
    demand: u64,
    /// `None` before the first tick, until which no ticket is admitted.
    ticked_ms: Option<u64>,
    was_active: bool,
    round: TickRound,
    pub(super) replays: ReplayCache,
}

/// The whole queue as of the last tick, and what has happened since.
#[derive(Debug, Default)]
struct TickRound {
    /// Slots in ascending order, each with the number of tickets in it and before it.
    totals: Vec<(u64, u64)>,
    budget: f64,
    /// This gateway's share of contended credit.
    share: f64,
    admitted: u64,
    contended: u64,
    contended_admitted: u64,
    /// Clients that were not counted, and now wait.
    joined: u64,
}

impl TickRound {
    /// The tickets in slots before this one.
    fn count_before(&self, slot: u64) -> u64 {
        let index = self.totals.partition_point(|(other, _)| *other < slot);
        self.totals[..index].last().map_or(0, |(_, total)| *total)
    }
}

impl TicketQueue {
    /// The time between two calls of [`Self::tick`].
    pub const TICK_MS: u64 = 250;

    /// The queue of a room that is older than this gateway, so that tickets may be waiting already.
    pub fn resumed() -> Self {
        Self { needs_warm_up: true, ..Self::default() }
    }

    /// The waiting tickets on all gateways.
    pub fn waiting(&self) -> u64 {
        self.round.count_before(u64::MAX)
    }

    pub(super) fn register(&mut self, registration: SlotRegistration) {
        self.add(registration, 1);
    }

    pub(super) fn cancel(&mut self, registration: SlotRegistration) {
        self.add(registration, -1);
    }

    fn add(&mut self, SlotRegistration { slot, until_s }: SlotRegistration, change: i64) {
        if self.counts.len() < MAX_SLOTS || self.counts.contains_key(&slot) {
            *self.counts.entry(slot).or_default() += change;
            *self.expiries.entry(until_s).or_default().entry(slot).or_default() += change;
        }
    }

    /// Takes credit for a ticket if it is its turn.
    pub(super) fn try_admit(&mut self, slot: u64, is_counted: bool) -> bool {
        let round = &mut self.round;
        let through = round.count_before(slot + 1) as f64;
        let is_covered = is_counted && through <= round.budget;
        let spare = round.budget - if is_counted { round.count_before(slot) as f64 } else { through };
        let is_contended = !is_covered && (spare >= 1.0 || !is_counted);
        round.contended += u64::from(is_contended);

        let has_share = round.contended_admitted as f64 <= (spare - 1.0) * round.share && spare >= 1.0;
        // The current credit also limits copies of one ticket, which the counts do not show.
        if self.needs_warm_up || self.credit < 1.0 || !(is_covered || has_share) {
            round.joined += u64::from(!is_counted);
            return false;
        }
        round.contended_admitted += u64::from(!is_covered);
        round.admitted += 1;
        self.credit -= 1.0;
        true
    }

    /// The position of a waiting ticket, from 1, and the seconds until its turn.
    pub(super) fn estimate(&self, slot: u64, rate: f64) -> (u64, u64) {
        let before = self.round.count_before(slot);
        let through = self.round.count_before(slot + 1);
        let is_new = self.ticked_ms.is_some_and(|ticked_ms| slot >= ticked_ms / SLOT_MS);
        let position = if is_new { through + self.round.joined.max(1) } else { before + (through - before) / 2 + 1 };
        (position, ((position as f64 - self.round.budget) / rate).ceil().max(1.0) as u64)
    }

    /// Receives the report of another gateway.
    pub fn receive(&mut self, gateway: u64, report: QueueReport, now_ms: u64) {
        let run = (gateway, report.started_ms);
        let previous = self.peers.get(&run).map(|peer| &peer.report);
        if previous.is_some_and(|previous| previous.at_ms >= report.at_ms) {
            return;
        }
        let since_previous = previous.and_then(|previous| report.admitted.checked_sub(previous.admitted));
        self.credit -= since_previous.unwrap_or(report.newly_admitted) as f64;
        self.peers.insert(run, PeerReport { report, received_ms: now_ms });
    }

    /// Starts the next round. Returns the report for the other gateways, unless the queue is idle.
    pub fn tick(&mut self, room: &WaitingRoom, gateways: u32, now_ms: u64) -> Option<QueueReport> {
        let started_ms = *self.started_ms.get_or_insert(now_ms);
        self.needs_warm_up &= started_ms.abs_diff(now_ms) < WARM_UP_MS;
        self.expire(now_ms);
        self.replays.expire(now_ms);
        let ended = std::mem::take(&mut self.round);
        self.round.totals = self.sum_counts(now_ms);

        let rate = room.rate();
        let burst = (rate * BURST_S).max(1.0);
        let limit = rate * MAX_CREDIT_S + 1.0;
        let earned = self.ticked_ms.map_or(burst, |last_ms| rate * now_ms.saturating_sub(last_ms) as f64 / 1_000.0);
        let waiting = if now_ms < room.opens_ms { 0 } else { self.waiting() };
        self.credit = (self.credit + earned).clamp(-limit - f64::from(gateways), limit.min(waiting as f64 + burst));
        self.ticked_ms = Some(now_ms);
        self.round.budget = self.credit;

        // The demand before this tick, because the reports of the others are as old.
        let others: f64 = self.peers.values().map(|peer| peer.report.demand as f64).sum();
        self.round.share = (self.demand as f64 + 1.0) / (self.demand as f64 + others + f64::from(gateways.max(1)));
        self.demand = self.demand * 3 / 4 + ended.contended * 4;
        self.admitted += ended.admitted;

        let is_active = !self.counts.is_empty() || self.demand > 0 || ended.admitted > 0;
        let was_active = std::mem::replace(&mut self.was_active, is_active);
        (is_active || was_active).then(|| QueueReport {
            started_ms,
            at_ms: now_ms,
            admitted: self.admitted,
            newly_admitted: ended.admitted,
            demand: self.demand,
            counts: self.summarize_counts(now_ms),
        })
    }

    /// Also drops what lies in the future because the clock was set back.
    fn expire(&mut self, now_ms: u64) {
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
        self.peers.retain(|_, peer| peer.received_ms.abs_diff(now_ms) < STALE_MS);
    }

    /// Reports differ in age, so the sum of a slot can be negative for a moment. The totals never fall.
    fn sum_counts(&self, now_ms: u64) -> Vec<(u64, u64)> {
        let mut counts: Vec<_> = self.counts.iter().map(|(slot, count)| (*slot, *count)).collect();
        counts.extend(self.peers.values().flat_map(|peer| peer.current_counts(now_ms)));
        counts.sort_by_key(|(slot, _)| *slot);

        let mut sum = 0_i64;
        let mut total = 0;
        let slots = counts.chunk_by(|one, other| one.0 == other.0).map(|counts| {
            sum = counts.iter().fold(sum, |sum, (_, count)| sum.saturating_add(*count));
            total = u64::try_from(sum).unwrap_or_default().max(total);
            (counts[0].0, total)
        });
        slots.collect()
    }

    fn summarize_counts(&self, now_ms: u64) -> Vec<(u64, AgingCount)> {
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
