//! Whose turn it is. Pure.
//!
//! **Credit** grows at the room's rate, and each admission on any gateway takes one. A ticket is admitted once the
//! credit covers it and all earlier ones. That needs no agreement, because an admission that another gateway has not
//! reported yet is missing from both sides of the comparison.
//!
//! **Contention.** If the credit covers only some tickets of a slot, or a client is not counted yet, all gateways could
//! spend the same credit. Each then takes a share of it, in proportion to its demand.

use super::counts::SlotTotals;

/// The credit of an empty queue, in seconds of the rate.
const BURST_S: f64 = 2.0;

/// The limit of credit that is held for late clients, and of debt.
const MAX_CREDIT_S: f64 = 10.0;

/// The admissions that a room may still make. Negative after several gateways have spent the same credit.
#[derive(Debug, Default)]
pub(super) struct Credit(f64);

impl Credit {
    pub(super) fn spend(&mut self, admissions: u64) {
        self.0 -= admissions as f64;
    }

    /// Adds the credit for the time since the last tick, or for the first one a burst.
    pub(super) fn earn(&mut self, rate: f64, elapsed_ms: Option<u64>, waiting: u64, gateways: u32) {
        let burst = (rate * BURST_S).max(1.0);
        let limit = rate * MAX_CREDIT_S + 1.0;
        let earned = elapsed_ms.map_or(burst, |elapsed_ms| rate * elapsed_ms as f64 / 1_000.0);
        self.0 = (self.0 + earned).clamp(-limit - f64::from(gateways), limit.min(waiting as f64 + burst));
    }

    pub(super) const fn amount(&self) -> f64 {
        self.0
    }
}

/// Where a ticket stands with respect to the credit of a round.
#[derive(Debug, Clone, Copy)]
enum Turn {
    /// The credit covers its slot and all earlier ones.
    Covered,
    /// It competes for this much credit, with its slot or with other clients that are not counted yet.
    Contended { spare: f64 },
    /// Earlier tickets need all credit.
    Later,
}

/// The whole queue as of the last tick, and what has happened since.
#[derive(Debug, Default)]
pub(super) struct TickRound {
    pub(super) totals: SlotTotals,
    /// The credit at the tick.
    pub(super) budget: f64,
    /// This gateway's share of contended credit.
    share: f64,
    pub(super) admitted: u64,
    pub(super) contended: u64,
    contended_admitted: u64,
    /// Clients that were not counted, and now wait.
    pub(super) joined: u64,
}

impl TickRound {
    pub(super) fn new(totals: SlotTotals, credit: &Credit, share: f64) -> Self {
        Self { totals, budget: credit.amount(), share, ..Self::default() }
    }

    fn find_turn(&self, slot: u64, is_counted: bool) -> Turn {
        let spare_before = |slot| self.budget - self.totals.count_before(slot) as f64;
        if !is_counted {
            Turn::Contended { spare: spare_before(slot + 1) }
        } else if spare_before(slot + 1) >= 0.0 {
            Turn::Covered
        } else if spare_before(slot) >= 1.0 {
            Turn::Contended { spare: spare_before(slot) }
        } else {
            Turn::Later
        }
    }

    /// Counts a request, and admits it if it is its turn and the gateway `can_admit` any.
    pub(super) fn try_admit(&mut self, slot: u64, is_counted: bool, can_admit: bool) -> bool {
        let is_admitted = match self.find_turn(slot, is_counted) {
            Turn::Covered => can_admit,
            Turn::Contended { spare } => {
                self.contended += 1;
                can_admit && self.take_share(spare)
            }
            Turn::Later => false,
        };
        if is_admitted {
            self.admitted += 1;
        } else if !is_counted {
            self.joined += 1;
        }
        is_admitted
    }

    fn take_share(&mut self, spare: f64) -> bool {
        let has_share = spare >= 1.0 && self.contended_admitted as f64 <= (spare - 1.0) * self.share;
        self.contended_admitted += u64::from(has_share);
        has_share
    }
}
