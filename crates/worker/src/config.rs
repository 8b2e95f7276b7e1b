//! Limits that an operator sets for a node's worker.

use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};

/// Limits of one node's worker. `docs/operate/overload.md` describes how those of admission work together.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Calls that compute concurrently. A call that waits for something returns its slot meanwhile. Default: one per
    /// core, at least 2.
    ///
    /// At least 2, because a call gets its slot shortly before it runs on a core.
    pub slots: u32,
    /// Extra slots for namespaces without a computing call, so that their calls start although others keep the node
    /// busy. The operating system then shares the cores. Default: one per core.
    pub spare_slots: u32,
    /// Permits: running calls, whether they compute or wait. Default: 64 per core, 256 to 2048.
    pub max_running: usize,
    /// Extra permits for [calls between functions](docs/guides/calls.md#full-nodes), per depth of their chain.
    pub nested_running: u16,
    /// Percentage of the permits and of the queue that one function can use.
    pub function_share: u8,
    /// Percentage of the permits and of the queue that one namespace can use.
    pub namespace_share: u8,
    /// Lower bound of a function's adaptive limit. A function whose calls run out of time while they wait for
    /// something gets fewer permits, down to this many, and more again when its calls end in time.
    pub late_running: usize,
    /// Maximum number of calls in the queue. First attempts are refused at nine tenths of it, which leaves space for
    /// calls that another node has refused.
    pub queue_calls: usize,
    /// Maximum size of the buffered request bodies in the queue.
    pub queue_bytes: ByteSize,
    /// Queueing delay that is always acceptable (CoDel's target).
    #[serde(with = "humantime_serde")]
    pub delay_target: Duration,
    /// How long the delay may exceed the target before the growth of the queue is measured (CoDel's interval). A
    /// growing queue is served newest first.
    #[serde(with = "humantime_serde")]
    pub delay_interval: Duration,
    /// How long a queue may grow before its function counts as overloaded. A burst that ends earlier is served
    /// completely.
    #[serde(with = "humantime_serde")]
    pub overload_patience: Duration,
    /// Delay above which a queue that does not shrink counts as overloaded, even if it does not grow.
    #[serde(with = "humantime_serde")]
    pub delay_limit: Duration,
    /// How long calls of an overloaded function may wait in the queue; the rest are refused.
    #[serde(with = "humantime_serde")]
    pub overload_wait: Duration,
    /// Percentage of the [node's memory](docs/reference/settings.md#memory-of-the-node) above which calls with a body
    /// are refused. 0: never.
    pub memory_share: u8,
    /// Interval at which `memory-share` is checked.
    #[serde(with = "humantime_serde")]
    pub memory_interval: Duration,
    /// How long a call waits for this node's catalog to reach the revision that the call needs, before it is refused
    /// as `behind`.
    #[serde(with = "humantime_serde")]
    pub catalog_wait: Duration,
    /// How long a call waits for a version that is being prepared, before an earlier version or another node runs it.
    /// Calls that allow neither wait until the version is ready.
    #[serde(with = "humantime_serde")]
    pub switch_wait: Duration,
    /// Versions that are kept ready for calls; the least recently used is evicted first. Versions with the same code
    /// share one loaded copy.
    ///
    /// The memory of an evicted version is freed when no calls arrive, or once as many evicted versions wait for that.
    pub prepared_versions: usize,
    /// Number of most recently deployed functions that are prepared before their first call.
    pub prefetch: usize,
    /// Versions of each runtime that are prepared concurrently.
    pub prepare_parallel: usize,
    /// Time limit for downloading the artifacts of one version.
    #[serde(with = "humantime_serde")]
    pub prepare_timeout: Duration,
    /// Backoff after a version could not be prepared; doubles with each failure.
    #[serde(with = "humantime_serde")]
    pub prepare_backoff: Duration,
    /// Maximum backoff after a failed preparation.
    #[serde(with = "humantime_serde")]
    pub prepare_backoff_max: Duration,
    /// Limits of the functions' log lines.
    pub logs: LogConfig,
}

impl Default for Config {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            slots: u32::try_from(cores.max(2)).unwrap_or(u32::MAX),
            spare_slots: u32::try_from(cores).unwrap_or(u32::MAX),
            max_running: (64 * cores).clamp(256, 2_048),
            nested_running: 32,
            function_share: 75,
            namespace_share: 90,
            late_running: 8,
            queue_calls: 10_000,
            queue_bytes: ByteSize::mib(64),
            delay_target: Duration::from_millis(5),
            delay_interval: Duration::from_millis(100),
            overload_patience: Duration::from_secs(1),
            delay_limit: Duration::from_secs(10),
            overload_wait: Duration::from_millis(20),
            memory_share: 85,
            memory_interval: Duration::from_millis(250),
            catalog_wait: Duration::from_millis(50),
            switch_wait: Duration::from_millis(50),
            prepared_versions: 512,
            prefetch: 256,
            prepare_parallel: 2,
            prepare_timeout: Duration::from_secs(300),
            prepare_backoff: Duration::from_secs(1),
            prepare_backoff_max: Duration::from_secs(300),
            logs: LogConfig::default(),
        }
    }
}

/// Limits of the log lines that a node keeps, in memory and on disk.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct LogConfig {
    /// Size of the log files of all functions. The oldest lines of the largest log in the largest namespace go first.
    /// 0: no lines are stored on disk.
    pub disk_bytes: ByteSize,
    /// How long lines stay on disk.
    #[serde(with = "humantime_serde")]
    pub keep: Duration,
    /// Size of the lines that wait to be written; a function can use a quarter. Further lines are lost, and the log
    /// says how many.
    pub unwritten_bytes: ByteSize,
    /// Lines per function in memory.
    pub lines: usize,
    /// Size of the output per function in memory.
    pub function_bytes: ByteSize,
    /// Size of the output of all functions in memory. The function that has been silent longest is evicted first.
    pub bytes: ByteSize,
    /// Maximum number of functions with output.
    pub functions: usize,
    /// Maximum length of a line; longer ones are truncated.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub line: usize,
    /// Lines that a follower may lag before it misses some.
    pub backlog: usize,
    /// Functions that can be followed concurrently.
    pub followed: usize,
    /// Whether each line is also written to the [node's log](docs/reference/commands.md#logs-of-a-node), as with
    /// `onrush dev`.
    pub print: bool,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            disk_bytes: ByteSize::mib(512),
            keep: Duration::from_hours(7 * 24),
            unwritten_bytes: ByteSize::mib(16),
            lines: 1_000,
            function_bytes: ByteSize::kib(256),
            bytes: ByteSize::mib(32),
            functions: 1_024,
            line: 8 << 10,
            backlog: 256,
            print: false,
            followed: 256,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_by_key_and_unknown_keys_are_refused() {
        let config: Config =
            serde_json::from_str(r#"{"queue-bytes": "1MiB", "catalog-wait": "10ms", "logs": {"lines": 5}}"#).unwrap();
        assert_eq!(config.queue_bytes, ByteSize::mib(1));
        assert_eq!((config.catalog_wait, config.logs.lines), (Duration::from_millis(10), 5));
        assert_eq!(config.queue_calls, 10_000);
        assert!(serde_json::from_str::<Config>(r#"{"queue": 1}"#).is_err());
    }
}
