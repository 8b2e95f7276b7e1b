//! One gateway's copy of a queue, and the reports by which the gateways keep their copies alike. Pure.

mod counts; // how many tickets wait
mod credit; // whose turn it is

use std::collections::{BTreeMap, BTreeSet};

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
    /// The gateways whose reports it gets. Missing from gateways before cluster version 11.
    hears: Option<BTreeSet<u64>>,
}

#[derive(Debug)]
struct PeerReport {
    report: QueueReport,
    received_ms: u64,
    /// The gateways that only the sender or only this gateway hears, and since when.
    disputed: BTreeMap<u64, u64>,
}

impl PeerReport {
    /// Whether the sender sees the same queue. One that misses a gateway also spends that gateway's part of the credit,
    /// and would leave none for the clients of a gateway that counts both.
    fn shares_queue(&self) -> bool {
        self.disputed.values().all(|since_ms| since_ms.abs_diff(self.received_ms) < STALE_MS)
    }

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

    /// Receives the report of another gateway. `me` is the id of this one.
    pub fn receive(&mut self, me: u64, gateway: u64, report: QueueReport, now_ms: u64) {
        let run = (gateway, report.started_ms);
        let previous = self.peers.get(&run);
        if previous.is_some_and(|previous| previous.report.at_ms >= report.at_ms) {
            return;
        }
        let since_previous = previous.and_then(|previous| report.admitted.checked_sub(previous.report.admitted));
        let admitted = since_previous.unwrap_or(report.newly_admitted);

        let since_ms = |other| previous.and_then(|previous| previous.disputed.get(&other)).copied().unwrap_or(now_ms);
        let disputed = self.find_disputed(me, gateway, &report).into_iter().map(|other| (other, since_ms(other)));
        let peer = PeerReport { disputed: disputed.collect(), report, received_ms: now_ms };
        if peer.shares_queue() {
            self.credit.spend(admitted);
        }
        self.peers.insert(run, peer);
    }

    /// The gateways that only the sender of a report hears, or only this gateway.
    fn find_disputed(&self, me: u64, sender: u64, report: &QueueReport) -> Vec<u64> {
        let Some(theirs) = &report.hears else { return Vec::new() };
        let mut own = self.heard_gateways();
        own.remove(&sender);
        // An idle gateway sends no reports that the other could miss.
        if self.was_active || theirs.contains(&me) {
            own.insert(me);
        }
        own.symmetric_difference(theirs).copied().collect()
    }

    fn heard_gateways(&self) -> BTreeSet<u64> {
        self.peers.keys().map(|(gateway, _)| *gateway).collect()
    }

    /// Starts the next round. Returns the report for the other gateways, unless the queue is idle.
    pub fn tick(&mut self, room: &WaitingRoom, gateways: u32, now_ms: u64) -> Option<QueueReport> {
        let started_ms = *self.started_ms.get_or_insert(now_ms);
        self.needs_warm_up &= started_ms.abs_diff(now_ms) < WARM_UP_MS;
        self.counts.expire(now_ms);
        self.peers.retain(|_, peer| peer.received_ms.abs_diff(now_ms) < STALE_MS);
        self.replays.expire(now_ms);
        let peers: Vec<_> = self.peers.values().filter(|peer| peer.shares_queue()).collect();
        let totals = self.counts.sum_with(peers.iter().flat_map(|peer| peer.current_counts(now_ms)));

        let waiting = if now_ms < room.opens_ms { 0 } else { totals.count_before(u64::MAX) };
        let elapsed_ms = self.ticked_ms.replace(now_ms).map(|last_ms| now_ms.saturating_sub(last_ms));
        // The gateways with another queue keep their part of the rate.
        let rate = room.rate() * (peers.len() + 1) as f64 / (self.peers.len() + 1) as f64;
        self.credit.earn(rate, elapsed_ms, waiting, gateways);

        // The demand before this tick, because the reports of the others are as old.
        let others: f64 = peers.iter().map(|peer| peer.report.demand as f64).sum();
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
            hears: Some(self.heard_gateways()),
        })
    }
}
