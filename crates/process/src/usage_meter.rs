//! What the processes of a program use, with and without control groups.

use onrush_sandbox::ProcessTree;
use std::{collections::HashMap, time::Duration};

/// What a program has used between two samples.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SampledUsage {
    /// Processor time.
    pub(crate) computing: Duration,
    /// The same, and the time in which its threads waited for a core.
    pub(crate) runnable: Duration,
    /// At the time of the second sample.
    pub(crate) memory_bytes: u64,
}

/// The kernel's totals at the last sample.
#[derive(Default)]
pub(crate) struct UsageMeter {
    computing: Duration,
    /// By thread, because the kernel forgets those that have ended.
    run_delays: HashMap<u32, Duration>,
}

impl UsageMeter {
    pub(crate) fn sample(&mut self, tree: &ProcessTree) -> SampledUsage {
        let before =
            std::mem::replace(self, Self { computing: tree.processor_time(), run_delays: tree.run_delays().collect() });
        let computing = self.computing.saturating_sub(before.computing);
        let delay_of = |(thread, delay): (&u32, &Duration)| {
            delay.saturating_sub(before.run_delays.get(thread).copied().unwrap_or_default())
        };
        let run_delay: Duration = self.run_delays.iter().map(delay_of).sum();
        SampledUsage { computing, runnable: computing + run_delay, memory_bytes: tree.anonymous_bytes() }
    }
}
