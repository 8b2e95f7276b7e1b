//! One gateway's copy of a queue, and the reports by which the gateways keep their copies alike. Pure.

mod counts; // how many tickets wait
mod credit; // whose turn it is

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(super) use self::counts::SlotRegistration;
use self::{
    counts::{AgingCount, STALE_MS, SlotCounts},
    credit::{Credit, TickRound},
};
use super::{GRACE_S, WaitingRoom, replays::ReplayCache};

/// Arrivals within one slot have no order.
pub(super) const SLOT_MS: u64 = 100;

/// How long a gateway that has just started admits no ticket, because it has lost the counts of its previous run.
const WARM_UP_MS: u64 = GRACE_S * 1_000;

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
    counts: SlotCounts,
    /// By gateway and its start.
    peers: BTreeMap<(u64, u64), PeerReport>,
    started_ms: Option<u64>,
    needs_warm_up: bool,
    credit: Credit,
    admitted: u64,
    /// Contended requests, decaying with each tick.
    demand: u64,
    /// `None` before the first tick, until which no ticket is admitted.
    ticked_ms: Option<u64>,
    was_active: bool,
    round: TickRound,
    pub(super) replays: ReplayCache,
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
        self.round.totals.count_before(u64::MAX)
    }

    pub(super) fn register(&mut self, registration: SlotRegistration) {
        self.counts.add(registration, 1);
    }

    pub(super) fn cancel(&mut self, registration: SlotRegistration) {
        self.counts.add(registration, -1);
    }

    /// Takes credit for a ticket if it is its turn.
    pub(super) fn try_admit(&mut self, slot: u64, is_counted: bool) -> bool {
        // The current credit also limits copies of one ticket, which the counts do not show.
        let can_admit = !self.needs_warm_up && self.credit.amount() >= 1.0;
        let is_admitted = self.round.try_admit(slot, is_counted, can_admit);
        self.credit.spend(is_admitted.into());
        is_admitted
    }

    /// The position of a waiting ticket, from 1, and the seconds until its turn.
    pub(super) fn estimate(&self, slot: u64, rate: f64) -> (u64, u64) {
        let before = self.round.totals.count_before(slot);
        let through = self.round.totals.count_before(slot + 1);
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
        self.credit.spend(since_previous.unwrap_or(report.newly_admitted));
        self.peers.insert(run, PeerReport { report, received_ms: now_ms });
    }

    /// Starts the next round. Returns the report for the other gateways, unless the queue is idle.
    pub fn tick(&mut self, room: &WaitingRoom, gateways: u32, now_ms: u64) -> Option<QueueReport> {
        let started_ms = *self.started_ms.get_or_insert(now_ms);
        self.needs_warm_up &= started_ms.abs_diff(now_ms) < WARM_UP_MS;
        self.counts.expire(now_ms);
        self.peers.retain(|_, peer| peer.received_ms.abs_diff(now_ms) < STALE_MS);
        self.replays.expire(now_ms);
        let totals = self.counts.sum_with(self.peers.values().flat_map(|peer| peer.current_counts(now_ms)));

        let waiting = if now_ms < room.opens_ms { 0 } else { totals.count_before(u64::MAX) };
        let elapsed_ms = self.ticked_ms.replace(now_ms).map(|last_ms| now_ms.saturating_sub(last_ms));
        self.credit.earn(room.rate(), elapsed_ms, waiting, gateways);

        // The demand before this tick, because the reports of the others are as old.
        let others: f64 = self.peers.values().map(|peer| peer.report.demand as f64).sum();
        let share = (self.demand as f64 + 1.0) / (self.demand as f64 + others + f64::from(gateways.max(1)));
        let ended = std::mem::replace(&mut self.round, TickRound::new(totals, &self.credit, share));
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
            counts: self.counts.summarize(now_ms),
        })
    }
}
