//! Detects that the process comes close to the memory limit of the machine or of its control groups.

use std::{fs, time::Duration};

use onrush_system::MemoryLimit;
use tokio::time::Instant;

use crate::admission::AdmissionController;

/// Memory pressure ends this far below the threshold at which it begins, in percent of it.
const HYSTERESIS: u64 = 5;

/// Reading the limit takes a dozen files, and it rarely changes.
const LIMIT_AGE: Duration = Duration::from_secs(5);

/// Checks memory at intervals, and lets admission control maintain itself on the way. Never returns. `max_percent` is
/// the part of the limit that the process may use; 0 disables the check.
pub(crate) async fn monitor_memory(max_percent: u8, interval: Duration, admission: &AdmissionController) {
    let max_percent = u64::from(max_percent.min(100));
    let limits = MemoryLimit::new();
    let (mut limit, mut read_at) = (limits.bytes(), Instant::now());
    let mut ticks = tokio::time::interval(interval.max(Duration::from_millis(10)));
    let mut was_short = false;
    loop {
        ticks.tick().await;
        if read_at.elapsed() >= LIMIT_AGE {
            (limit, read_at) = (limits.bytes(), Instant::now());
        }
        if max_percent > 0
            && let Some(used) = resident_bytes()
            && let Some(limit) = limit
        {
            let is_short = is_memory_short(was_short, used, limit, max_percent);
            if is_short != was_short {
                if is_short {
                    tracing::warn!(used, limit, max_percent, "memory is short, refusing calls with a body");
                } else {
                    tracing::warn!(used, limit, max_percent, "memory is free again, accepting calls with a body");
                }
                admission.set_memory_short(is_short);
                was_short = is_short;
            }
        }
        admission.maintain();
    }
}

fn is_memory_short(was_short: bool, used: u64, limit: u64, max_percent: u64) -> bool {
    let threshold = limit / 100 * max_percent;
    used > if was_short { threshold / 100 * (100 - HYSTERESIS) } else { threshold }
}

/// The memory that the process uses. `/proc` is not on a disk, so reading it does not block.
fn resident_bytes() -> Option<u64> {
    parse_resident_bytes(&fs::read_to_string("/proc/self/status").ok()?)
}

fn parse_resident_bytes(status: &str) -> Option<u64> {
    let value = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    value.split_whitespace().next()?.parse::<u64>().ok().map(|kib| kib * 1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_pressure_begins_at_the_threshold_and_ends_below_it() {
        assert!(!is_memory_short(false, 850, 1_000, 85));
        assert!(is_memory_short(false, 851, 1_000, 85));
        assert!(is_memory_short(true, 830, 1_000, 85), "it does not flap");
        assert!(!is_memory_short(true, 760, 1_000, 85));
    }

    #[test]
    fn the_memory_of_this_process_is_read_and_below_the_limit() {
        assert_eq!(parse_resident_bytes("VmPeak: 9 kB\nVmRSS:\t  2 kB\n"), Some(2_048));
        let used = resident_bytes().unwrap();
        assert!(used > 0 && used < MemoryLimit::new().bytes().unwrap());
    }
}
