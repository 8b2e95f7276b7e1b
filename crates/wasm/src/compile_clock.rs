//! Measures how long a compiler process has worked, without its waits for a core. It has a low priority, so on a busy
//! node those waits are most of its time.

use std::{fs, time::Duration};

use tokio::time::{Instant, sleep};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Returns once the process has used `limit`.
pub(crate) async fn wait_until_used(process: u32, limit: Duration) {
    let mut clock = CompileClock::default();
    let mut sampled_at = Instant::now();
    while clock.used() < limit {
        sleep(SAMPLE_INTERVAL).await;
        let elapsed = std::mem::replace(&mut sampled_at, Instant::now()).elapsed();
        clock.sample(&read_threads(process), elapsed);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ThreadSample {
    /// It has a core, or waits for one.
    is_runnable: bool,
    cpu_time: Duration,
}

/// The time that a compiler would have taken on an idle machine.
#[derive(Default)]
struct CompileClock {
    /// Of the busiest thread, because the threads work in parallel.
    cpu_time: Duration,
    /// The time without a runnable thread, so that a compiler that hangs is ended too.
    blocked: Duration,
}

impl CompileClock {
    fn sample(&mut self, threads: &[ThreadSample], elapsed: Duration) {
        self.cpu_time = threads.iter().map(|thread| thread.cpu_time).fold(self.cpu_time, Duration::max);
        if !threads.iter().any(|thread| thread.is_runnable) {
            self.blocked += elapsed;
        }
    }

    fn used(&self) -> Duration {
        self.cpu_time + self.blocked
    }
}

/// Empty without `/proc`, so that all time counts. `/proc` is not on a disk, and reading it does not block.
fn read_threads(process: u32) -> Vec<ThreadSample> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| parse_stat(&fs::read_to_string(thread.path().join("stat")).ok()?)).collect()
}

/// See `proc_pid_stat(5)`. The fields are counted from the end of the name, which can contain anything.
fn parse_stat(stat: &str) -> Option<ThreadSample> {
    let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let user_ticks: u64 = fields.get(11)?.parse().ok()?;
    let system_ticks: u64 = fields.get(12)?.parse().ok()?;
    let millis = (user_ticks + system_ticks) * 1_000 / rustix::param::clock_ticks_per_second();
    Some(ThreadSample { is_runnable: fields.first() == Some(&"R"), cpu_time: Duration::from_millis(millis) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn computing_and_hanging_count_but_waiting_for_a_core_does_not() {
        let thread = |is_runnable, seconds: u32| ThreadSample { is_runnable, cpu_time: seconds * SECOND };
        for (case, threads, used) in [
            ("a busy node", vec![thread(false, 0), thread(true, 1)], 1),
            ("parallel threads", vec![thread(true, 400), thread(true, 480)], 480),
            ("a compiler that hangs", vec![thread(false, 0)], 480),
            ("no /proc", vec![], 480),
        ] {
            let mut clock = CompileClock::default();
            clock.sample(&threads, 480 * SECOND);
            assert_eq!(clock.used(), used * SECOND, "{case}");
        }
    }

    #[test]
    fn the_thread_that_reads_its_own_process_is_runnable() {
        assert!(read_threads(std::process::id()).iter().any(|thread| thread.is_runnable));
        let stat = "42 (a) R (c) S 1 42 42 0 -1 4194560 7 8 9 10 250 50 7 7 20 0 12 0 777";
        assert_eq!(parse_stat(stat), Some(ThreadSample { is_runnable: false, cpu_time: 3 * SECOND }));
    }
}
