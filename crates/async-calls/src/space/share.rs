//! How much space a namespace may have, and what is refused beyond it. Pure.
//!
//! The share is `namespace-bytes` while the store has enough space. Otherwise it is twice the remaining free space,
//! like the dynamic thresholds of a switch's shared buffer: however many namespaces flood, space remains for the
//! others.

use onrush_kv::Account;

use crate::Config;

/// What the rows of one namespace take, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Usage {
    /// All rows.
    pub(crate) total: u64,
    /// Idempotency keys.
    pub(crate) keys: u64,
    /// Results.
    pub(crate) evictable: u64,
}

/// How full a namespace is. Each level also refuses what the lower levels refuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Pressure {
    /// Nothing is refused.
    #[default]
    None,
    /// New idempotency keys are refused.
    FullOfKeys,
    /// New calls and runs are refused.
    Full,
    /// Accepted work keeps growing, for example through the responses in runs. Its bodies become objects, and steps
    /// with many calls wait.
    Overfull,
}

impl Pressure {
    /// The value of the namespace's row.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::FullOfKeys => "keys",
            Self::Full => "full",
            Self::Overfull => "overfull",
        }
    }

    pub(crate) fn from_name(name: &[u8]) -> Self {
        [Self::FullOfKeys, Self::Full, Self::Overfull]
            .into_iter()
            .find(|one| one.name().as_bytes() == name)
            .unwrap_or_default()
    }
}

impl From<Account> for Usage {
    fn from(Account { total, keys, evictable }: Account) -> Self {
        Self { total, keys, evictable }
    }
}

impl Usage {
    /// The bytes that cannot be evicted.
    const fn pinned(self) -> u64 {
        self.total.saturating_sub(self.evictable)
    }

    /// The namespace's effective limit. Its keys outlast a shrinking share, and a quarter share remains for other rows.
    pub(crate) fn allowance(self, share: u64) -> u64 {
        share.max(self.keys + share / 4)
    }

    /// The part of its limit that cannot be evicted. At about 1, new calls are refused.
    pub(crate) fn pinned_ratio(self, share: u64) -> f64 {
        self.pinned() as f64 / self.allowance(share).max(1) as f64
    }

    /// What remains after eviction.
    fn kept(self, share: u64) -> u64 {
        self.total.min(self.allowance(share)).max(self.pinned())
    }
}

/// The limits in bytes, and what the store holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreSpace {
    namespace_limit: u64,
    /// New calls are accepted up to this size.
    capacity: u64,
    /// Divided among the namespaces even if the capacity is used up.
    reserve: u64,
    stored: u64,
}

impl StoreSpace {
    pub(crate) fn new(config: &Config, stored: u64, disk_bytes: u64) -> Self {
        let limits = config.limits().on_disk(disk_bytes);
        let capacity = config.accept_quota().on_disk(disk_bytes).total_bytes;
        let reserve = (limits.total_bytes - capacity) / 2;
        Self { namespace_limit: limits.namespace_bytes, capacity, reserve, stored }
    }

    /// The share of each of these namespaces.
    pub(crate) fn share(self, usages: &[Usage]) -> u64 {
        let sum = |bytes: &dyn Fn(&Usage) -> u64| usages.iter().map(bytes).sum::<u64>();
        let unattributed = self.stored.saturating_sub(sum(&|usage| usage.total));
        let fits = |share: u64| {
            let free = self.capacity.saturating_sub(unattributed + sum(&|usage| usage.kept(share)));
            share <= free.saturating_mul(2) || sum(&|usage| usage.total.min(share)) <= self.reserve
        };
        if fits(self.namespace_limit) {
            return self.namespace_limit;
        }

        let mut fitting = 0;
        let mut too_large = self.namespace_limit;
        while too_large - fitting > 1 {
            let middle = fitting.midpoint(too_large);
            *(if fits(middle) { &mut fitting } else { &mut too_large }) = middle;
        }
        fitting
    }

    /// The pressure of a namespace, with hysteresis: it falls below `previous` only by a margin, so it does not flap.
    pub(crate) fn pressure(self, usage: Usage, share: u64, previous: Pressure) -> Pressure {
        let with_margin = |margin: u64| {
            let pinned = usage.pinned() + margin;
            let is_full = pinned >= usage.allowance(share);
            if is_full && (pinned >= self.namespace_limit / 4 * 5 || self.stored > self.capacity) {
                Pressure::Overfull
            } else if is_full {
                Pressure::Full
            } else if usage.keys + margin >= share / 4 * 3 {
                Pressure::FullOfKeys
            } else {
                Pressure::None
            }
        };
        with_margin(0).max(with_margin(share / 64).min(previous))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn results(mib: u64) -> Usage {
        Usage { total: mib * MIB, keys: 0, evictable: mib * MIB }
    }

    fn waiting(mib: u64) -> Usage {
        Usage { total: mib * MIB, ..Usage::default() }
    }

    fn keys(mib: u64) -> Usage {
        Usage { keys: mib * MIB, ..waiting(mib) }
    }

    fn space(usages: &[Usage], unattributed_mib: u64) -> StoreSpace {
        let stored = usages.iter().map(|usage| usage.total).sum::<u64>() + unattributed_mib * MIB;
        StoreSpace::new(&Config::default(), stored, 0)
    }

    #[test]
    fn the_share_shrinks_with_the_free_space_and_never_to_nothing() {
        for (usages, unattributed_mib, expected_mib) in [
            (vec![results(300), results(10)], 0, 256),
            (vec![results(300), results(300)], 0, 179),
            (vec![waiting(256), results(300)], 0, 128),
            (vec![waiting(256), waiting(128), results(300)], 0, 42),
            (vec![results(10); 100], 0, 4),
            (vec![waiting(256), waiting(200), results(20)], 0, 10),
            (vec![results(40)], 448, 32),
        ] {
            assert_eq!(space(&usages, unattributed_mib).share(&usages) / MIB, expected_mib, "{usages:?}");
        }
    }

    #[test]
    fn only_what_cannot_be_deleted_causes_refusals() {
        for (usage, share_mib, expected) in [
            (results(300), 256, Pressure::None),
            (keys(191), 256, Pressure::None),
            (keys(192), 256, Pressure::FullOfKeys),
            (keys(192), 100, Pressure::FullOfKeys),
            (waiting(256), 256, Pressure::Full),
            (waiting(256), 100, Pressure::Full),
            (waiting(320), 256, Pressure::Overfull),
        ] {
            assert_eq!(space(&[usage], 0).pressure(usage, share_mib * MIB, Pressure::None), expected, "{usage:?}");
        }
        let after_full = |usage| space(&[usage], 0).pressure(usage, 256 * MIB, Pressure::Full);
        assert_eq!((after_full(waiting(255)), after_full(waiting(250))), (Pressure::Full, Pressure::None));
    }
}
