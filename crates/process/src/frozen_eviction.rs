//! Ends frozen processes when there are too many, or when their memory is needed.

use std::sync::Arc;

use onrush_system::{MemoryHeadroom, MemoryLimit};

use crate::{Config, pool::ProcessPool};

/// Ends those that have been idle longest.
pub(crate) fn evict_frozen(pools: &[Arc<ProcessPool>], config: &Config, memory: &MemoryLimit) {
    let mut frozen: Vec<_> = pools.iter().filter_map(|pool| Some((pool.frozen_idle_since()?, pool))).collect();
    frozen.sort_by_key(|(idle_since, _)| *idle_since);
    let mut left = frozen.len();
    let mut missing = if left == 0 { 0 } else { missing_bytes(&memory.headrooms(), config.free_memory_percent) };

    for (_, pool) in frozen {
        if missing == 0 && left <= config.max_frozen {
            break;
        }
        left -= 1;
        // A call may have resumed it meanwhile.
        let Some(instance) = pool.take_frozen() else { continue };
        missing = missing.saturating_sub(instance.memory_bytes());
        tokio::spawn(instance.stop());
    }
}

/// The bytes that have to be freed, so that this share of each limit is available.
fn missing_bytes(headrooms: &[MemoryHeadroom], percent: u8) -> u64 {
    let missing = |headroom: &MemoryHeadroom| {
        (headroom.limit / 100).saturating_mul(percent.into()).saturating_sub(headroom.available)
    };
    headrooms.iter().map(missing).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tightest_limit_decides() {
        let machine = MemoryHeadroom { limit: 10_000, available: 5_000 };
        let container = MemoryHeadroom { limit: 1_000, available: 150 };
        assert_eq!(missing_bytes(&[machine], 20), 0);
        assert_eq!(missing_bytes(&[machine, container], 20), 50);
        assert_eq!(missing_bytes(&[], 20), 0);
    }
}
