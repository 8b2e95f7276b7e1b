//! The periods between the moments at which the cluster's time was set back.

/// Number of ended eras that are remembered. Credentials of older ones count as expired.
pub const ERAS_KEPT: usize = 256;

/// How often the cluster's time was set back, and from where.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Eras {
    /// The number of the current era, from 0.
    pub current: u64,
    /// The latest time of each era before it, in milliseconds since the epoch. The oldest era is first.
    pub ends_ms: Vec<u64>,
}

impl Eras {
    /// The latest time of `era` and of the ended eras after it; 0 if `era` has not ended.
    pub fn latest_ms_since(&self, era: u64) -> u64 {
        let ended = usize::try_from(self.current.saturating_sub(era)).unwrap_or(usize::MAX);
        let Some(first) = self.ends_ms.len().checked_sub(ended) else { return u64::MAX };
        self.ends_ms.iter().skip(first).copied().max().unwrap_or(0)
    }

    pub(crate) fn end_current(&mut self, latest_ms: u64) {
        self.current = self.current.saturating_add(1);
        self.ends_ms.push(latest_ms);
        if self.ends_ms.len() > ERAS_KEPT {
            self.ends_ms.remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_era_is_judged_by_its_own_end_and_all_later_ones() {
        let mut eras = Eras::default();
        for latest_ms in [500, 900, 300] {
            eras.end_current(latest_ms);
        }
        assert_eq!([0, 1, 2, 3, 4].map(|era| eras.latest_ms_since(era)), [900, 900, 300, 0, 0]);

        for _ in 0..ERAS_KEPT {
            eras.end_current(100);
        }
        assert_eq!(eras.ends_ms.len(), ERAS_KEPT);
        assert_eq!([2, 3].map(|era| eras.latest_ms_since(era)), [u64::MAX, 100], "era 2 is forgotten");
    }
}
