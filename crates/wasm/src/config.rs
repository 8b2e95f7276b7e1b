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
    /// Maximum number of concurrent instances, for each of WASI 0.2 and 0.3; fewer with
    /// [little address space](docs/reference/settings.md#memory-of-the-node). Further calls go to another node, then
    /// get 503. 0: 64 per core, from 256 to 2048.
    pub instances: u32,
    /// Percentage of the instances that one function can use. Further calls go to another node, then get 503.
    pub function_share: u8,
    /// Compute time after which a call yields to others, and at which timeouts take effect.
    ///
    /// This is the interval of wasmtime's epochs.
    #[serde(with = "humantime_serde")]
    pub tick: Duration,
    /// A function that on average computes at most this long without a wait, and four times as long in all, runs on the
    /// thread of its request. A call that takes longer moves to the guest threads. `0s`: never.
    ///
    /// Offloading a call costs as much as a tiny function itself.
    #[serde(with = "humantime_serde")]
    pub quick: Duration,
    /// Interval at which an asynchronous call offers its core to other threads, unless its function is `quick`. `0s`:
    /// never; synchronous calls then sometimes wait for the kernel's next timer tick.
    #[serde(with = "humantime_serde")]
    pub async_yield: Duration,
    /// Total compute time, without quick calls, after which a version is
    /// [recompiled](docs/internals/design/wasm.md) to code that is up to a tenth faster.
    /// Does not apply to functions with `reuse` or `streaming`, to WASI 0.3, or to CGI programs. `0s`: never.
    ///
    /// The faster code has no epoch checks.
    #[serde(with = "humantime_serde")]
    pub tier_up: Duration,
    /// How long a call of a recompiled version computes before other calls start beside it.
    ///
    /// Code without epoch checks does not yield at a tick. After this time the call loses its compute slot, and its
    /// function returns to the code with epochs for a while.
    #[serde(rename = "longest-stretch", with = "humantime_serde")]
    pub max_uninterrupted: Duration,
    /// Maximum linear memory of all instances together; beyond it, `memory.grow` fails. 0: half of
    /// [the node's memory](docs/reference/settings.md#memory-of-the-node).
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub memory_total: u64,
    /// Maximum number of elements in a table; beyond it, `table.grow` fails.
    pub table_elements: usize,
    /// Maximum number of core instances, of tables and of memories in a component. A component with more cannot start.
    pub core_instances: usize,
    /// Maximum number of open handles of an instance; beyond it, the function traps.
    pub handles: usize,
    /// Maximum size of the data in one host call; beyond it, the function traps.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub host_call_bytes: usize,
    /// Maximum number of random bytes in one host call; beyond it, the function traps.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub random_bytes: u64,
    /// Maximum size of a header list in the host's memory, which is about twice its size on the wire. A larger one
    /// fails the call.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub header_bytes: usize,
    /// Maximum size of a chunk of a response. Two are buffered per call; then the function waits.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub reply_chunk: usize,
    /// Complete responses up to this size are sent in one piece.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub whole_reply: usize,
    /// Maximum length of a line of output; longer ones are truncated.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub log_line: usize,
    /// A quick function that is called again within this time has its next instance prewarmed while its thread is idle,
    /// and a script that is called so often has its instances reset instead of rebuilt. `0s`: never.
    #[serde(rename = "ahead", with = "humantime_serde")]
    pub prewarm_within: Duration,
    /// Maximum number of idle or prewarmed instances per version.
    pub idle_instances: usize,
    /// How long an idle or prewarmed instance is kept.
    #[serde(with = "humantime_serde")]
    pub idle_time: Duration,
    /// With `streaming`: how long a response may make no progress after its head before the call is aborted.
    #[serde(with = "humantime_serde")]
    pub stream_idle: Duration,
    /// Whether [only the written pages](docs/guides/wasm.md#memory) of a slot are reset, if the kernel reports them
    /// reliably.
    ///
    /// wasmtime finds them with `PAGEMAP_SCAN`, which is used only if a test shows that the kernel reports all of them.
    pub pagemap_scan: bool,
    /// Cleared memory that a slot keeps for its next instance; little is kept unless `pagemap-scan` is in effect. The
    /// slots for WASI 0.2 and for 0.3 each keep at most an eighth of the node's memory.
    ///
    /// Clearing what the previous instance wrote costs a fifth of returning the memory to the system and faulting it in
    /// again.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub keep_resident: u64,
    /// Memory of unused slots, for each of WASI 0.2 and 0.3, above which slots are reused across functions. Not a
    /// limit: after a burst of calls, each slot that it needed keeps its memory.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub keep_resident_total: u64,
    /// Maximum size of a component; beyond it, the deploy is refused.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub component_bytes: u64,
    /// Maximum time to compile a component, not counting waits for a core; beyond it, the deploy is refused.
    #[serde(with = "humantime_serde")]
    pub compile_time: Duration,
    /// Maximum processor time of the top level of a JavaScript function; beyond it, the deploy is refused.
    #[serde(with = "humantime_serde")]
    pub snapshot_time: Duration,
    /// Maximum address space of the compiler process; beyond it, the deploy is refused.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub compile_memory: u64,
    /// Maximum number of components that wait to be compiled.
    pub compile_queue: usize,
    /// Maximum size of the compiled code on disk. The least recently used code is removed first.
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
    /// A folder in which the nodes of a user share compiled code. Set for `onrush dev` and `onrush serve`.
    #[serde(skip)]
    pub user_cache: Option<PathBuf>,
}

/// The process that compiles components.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum CompilerProcess {
    /// This process, on a thread with low priority and without a time limit. For tests, and for trusted components.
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
            async_yield: Duration::from_micros(500),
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
            snapshot_time: Duration::from_secs(5),
            compile_memory: 4 << 30,
            compile_queue: 64,
            compiled_bytes: 2 << 30,
            egress: EgressConfig::default(),
            compiler: CompilerProcess::InProcess,
            disk_reserve: DiskReserve::default(),
            user_cache: None,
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
