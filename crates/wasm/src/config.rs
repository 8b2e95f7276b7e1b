//! Limits that an operator can set.

use std::{path::PathBuf, thread::available_parallelism, time::Duration};

use onrush_system::DiskReserve;
use serde::{Deserialize, Serialize};

use crate::EgressConfig;

/// The slots of a pool keep at most this part of the memory that the node may use.
const RESIDENT_DIVISOR: u64 = 8;

/// Settings of the wasm runtime. The limits of a single function (time, memory, reuse) belong to its version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum number of concurrent instances per engine; WASI 0.2 and 0.3 each have one. 0: 64 per core, at least 256
    /// and at most 2,048. Fewer where the process has too little address space.
    pub instances: u32,
    /// The share of these instances that one function may use, in percent.
    pub function_share: u8,
    /// The interval of epoch ticks: how often a guest that computes yields to others, and how late it can be stopped.
    #[serde(with = "humantime_serde")]
    pub tick: Duration,
    /// Functions whose calls compute for at most this long on average run on the thread that has the request, because
    /// offloading a call costs as much as a tiny function itself. A call that takes longer moves to the guest threads.
    /// Zero: all calls are offloaded.
    #[serde(with = "humantime_serde")]
    pub quick: Duration,
    /// Versions whose calls have computed for this long in total, without quick calls, are compiled a second time, to
    /// code without epoch checks that is up to a tenth faster. Zero: never. Does not apply to functions with `reuse`
    /// or `streaming`, for WASI 0.3, or to CGI programs.
    #[serde(with = "humantime_serde")]
    pub tier_up: Duration,
    /// Calls on code without epoch checks do not yield at a tick. One that computes for longer than this without a
    /// pause loses its compute slot to others, continues beside them, and its function returns to the code with
    /// epochs for a while.
    #[serde(rename = "longest-stretch", with = "humantime_serde")]
    pub max_uninterrupted: Duration,
    /// Maximum linear memory of all instances together, in bytes. 0: half of the memory that this process may use,
    /// which is read again periodically.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub memory_total: u64,
    /// Maximum number of elements in one table.
    pub table_elements: usize,
    /// Maximum number of core instances, of tables and of memories that one component instance may have.
    pub core_instances: usize,
    /// Maximum number of handles that a guest may hold.
    pub handles: usize,
    /// Maximum number of bytes that a guest may pass in one call of the host.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub host_call_bytes: usize,
    /// Maximum number of random bytes that a guest may request at once.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub random_bytes: u64,
    /// Maximum size of a header list in the host's memory, which is about twice its size on the wire.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub header_bytes: usize,
    /// Maximum size of one part of a reply's body, in bytes. Two of them are buffered per call.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub reply_chunk: usize,
    /// Replies of at most this many bytes that are complete at once are sent in one piece.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub whole_reply: usize,
    /// Maximum length of a line of a guest's output, in bytes; longer ones are truncated.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub log_line: usize,
    /// A quick function that is called again within this time has its next instances prewarmed, when its thread is
    /// idle. Zero: never.
    #[serde(rename = "ahead", with = "humantime_serde")]
    pub prewarm_within: Duration,
    /// Maximum number of idle instances per version.
    pub idle_instances: usize,
    /// How long an idle instance is kept.
    #[serde(with = "humantime_serde")]
    pub idle_time: Duration,
    /// With `streaming`: how long a reply may make no progress once its head is sent.
    #[serde(with = "humantime_serde")]
    pub stream_idle: Duration,
    /// Allows wasmtime to find dirty pages with `PAGEMAP_SCAN`. It does so only if a test shows that the kernel
    /// reports all of them.
    pub pagemap_scan: bool,
    /// Linear memory that a slot of the pool keeps resident between two instances, in bytes. Clearing what the
    /// previous instance wrote costs a fifth of returning the memory to the system and faulting it in again. Applies
    /// only with a reliable `PAGEMAP_SCAN`; otherwise little is kept. Less where all slots of an engine would keep more
    /// than an eighth of the node's memory.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub keep_resident: u64,
    /// The memory of unused slots, per engine and in bytes, from which on a function gets the slot of another function
    /// instead of a new one. Not a limit: after a burst of calls, each slot that it needed keeps its memory.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub keep_resident_total: u64,
    /// Maximum size of a component in bytes.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub component_bytes: u64,
    /// Maximum time to compile one component.
    #[serde(with = "humantime_serde")]
    pub compile_time: Duration,
    /// Maximum address space of the compiler process, in bytes.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub compile_memory: u64,
    /// Maximum number of components that wait to be compiled.
    pub compile_queue: usize,
    /// Maximum size of the compiled code on disk, in bytes. The least recently used code is removed first.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub compiled_bytes: u64,
    /// Outgoing requests of functions.
    pub egress: EgressConfig,
    /// Where components are compiled. Set by the binary, not by a file.
    #[serde(skip)]
    pub compiler: CompilerProcess,
    /// The free space on the disk that compiled code leaves to the catalog. Set by the node, from the settings of the
    /// artifact store.
    #[serde(skip)]
    pub disk_reserve: DiskReserve,
}

/// The process that compiles components.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum CompilerProcess {
    /// This process, on a thread with low priority that cannot be stopped. For tests, and for trusted components.
    #[default]
    InProcess,
    /// A child process with low priority, killed when it takes too long: `PROGRAM compile-component IN OUT`. See
    /// [`crate::compile_component`].
    Child(PathBuf),
}

impl Default for Config {
    fn default() -> Self {
        Self {
            instances: 0,
            function_share: 90,
            tick: Duration::from_millis(5),
            quick: Duration::from_micros(500),
            tier_up: Duration::from_secs(2),
            max_uninterrupted: Duration::from_millis(200),
            memory_total: 0,
            table_elements: 100_000,
            core_instances: 256,
            handles: 1024,
            host_call_bytes: 16 << 20,
            random_bytes: 64 << 10,
            header_bytes: 128 << 10,
            reply_chunk: 128 << 10,
            whole_reply: 64 << 10,
            log_line: 8 << 10,
            prewarm_within: Duration::from_millis(100),
            idle_instances: 64,
            idle_time: Duration::from_secs(10),
            stream_idle: Duration::from_secs(60),
            pagemap_scan: true,
            keep_resident: 4 << 20,
            keep_resident_total: 256 << 20,
            component_bytes: 64 << 20,
            compile_time: Duration::from_secs(120),
            compile_memory: 4 << 30,
            compile_queue: 64,
            compiled_bytes: 2 << 30,
            egress: EgressConfig::default(),
            compiler: CompilerProcess::InProcess,
            disk_reserve: DiskReserve::default(),
        }
    }
}

impl Config {
    /// The number of instances in one engine's pool.
    pub(crate) fn pool_size(&self) -> u32 {
        if self.instances > 0 {
            return self.instances;
        }
        let cores = available_parallelism().map_or(1, usize::from);
        u32::try_from(cores * 64).unwrap_or(u32::MAX).clamp(256, 2048)
    }

    /// The memory that a slot keeps resident, given the memory that the node may use. wasmtime returns none of it, and
    /// a burst of calls uses all slots.
    pub(crate) fn slot_resident(&self, node_memory: Option<u64>) -> u64 {
        let share = |memory: u64| memory / RESIDENT_DIVISOR / u64::from(self.pool_size());
        self.keep_resident.min(node_memory.map_or(u64::MAX, share))
    }

    /// The number of unused slots from which on slots are used again, whatever function had them.
    pub(crate) fn warm_slots(&self) -> u32 {
        let slots = self.keep_resident_total / self.keep_resident.max(1);
        u32::try_from(slots).unwrap_or(u32::MAX).clamp(1, 256).min(self.pool_size())
    }

    /// The maximum number of concurrent calls of one function.
    pub(crate) fn function_capacity(&self) -> usize {
        let share = u64::from(self.pool_size()) * u64::from(self.function_share.min(100)) / 100;
        usize::try_from(share).unwrap_or(usize::MAX).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_keep_at_most_an_eighth_of_the_nodes_memory() {
        let config = Config { instances: 256, keep_resident: 4 << 20, ..Config::default() };
        assert_eq!(config.slot_resident(Some(16 << 30)), 4 << 20);
        assert_eq!(config.slot_resident(Some(512 << 20)), 256 << 10);
        assert_eq!(config.slot_resident(None), 4 << 20, "the system does not say");
    }

    #[test]
    fn slots_are_used_again_from_a_total_on() {
        let config = Config { instances: 512, keep_resident: 4 << 20, ..Config::default() };
        assert_eq!(Config { keep_resident_total: 256 << 20, ..config.clone() }.warm_slots(), 64);
        assert_eq!(Config { keep_resident_total: 0, ..config.clone() }.warm_slots(), 1);
        assert_eq!(Config { keep_resident: 0, ..config }.warm_slots(), 256);
    }

    #[test]
    fn no_function_may_use_the_whole_pool() {
        let config = Config { instances: 100, ..Config::default() };
        assert_eq!((config.pool_size(), config.function_capacity()), (100, 90));
        let tiny = Config { instances: 1, ..Config::default() };
        assert_eq!(tiny.function_capacity(), 1, "a pool of one still serves");
        assert!((256..=2048).contains(&Config::default().pool_size()));
    }
}
