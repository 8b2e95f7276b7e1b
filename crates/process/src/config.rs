//! Settings of the runtime for programs.

use std::time::Duration;

use onrush_egress::AddressRules;
use onrush_system::DiskReserve;
use onrush_types::{NodeId, ProcessSpec};
use serde::{Deserialize, Serialize};

/// Lambda's limit for the start of a program.
const DEFAULT_INIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Servers load frameworks and run migrations before they listen.
const DEFAULT_SERVER_TIMEOUT: Duration = Duration::from_secs(60);

/// Limits of processes and of their packages.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum number of processes of one function on this node.
    pub instances: usize,
    /// Maximum number of processes of one function that start concurrently; fewer if they fill the cores. Default: 4
    /// per core, at least 8.
    pub starts: usize,
    /// Maximum number of concurrent calls per HTTP server, unless the function sets `instance-concurrency`.
    pub server_calls: usize,
    /// How long an idle process keeps running.
    #[serde(with = "humantime_serde")]
    pub idle_timeout: Duration,
    /// Whether the last process of a function is frozen after `idle-timeout`, instead of stopped.
    pub freeze: bool,
    /// Maximum number of frozen processes of all functions on this node.
    pub max_frozen: usize,
    /// Frozen processes are stopped while less than this percentage of the
    /// [node's memory](docs/reference/settings.md#memory-of-the-node) is available.
    pub free_memory_percent: u8,
    /// Time for a process to become ready, not counting waits for a core, unless its function sets `start-timeout`.
    /// Default: 60s for an HTTP server, 10s for other programs.
    #[serde(with = "humantime_serde", skip_serializing_if = "Option::is_none")]
    pub init_timeout: Option<Duration>,
    /// Backoff after a failed start, which doubles with each further failure.
    #[serde(with = "humantime_serde")]
    pub start_backoff: Duration,
    /// Maximum backoff after a failed start.
    #[serde(with = "humantime_serde")]
    pub start_backoff_max: Duration,
    /// Time between the stop signal and SIGKILL, unless the function sets `stop-timeout`.
    #[serde(with = "humantime_serde")]
    pub stop_grace: Duration,
    /// How often idle processes are evicted and missing warm ones are started.
    #[serde(with = "humantime_serde")]
    pub housekeeping: Duration,
    /// Maximum size of a request or response body over the Runtime API.
    ///
    /// The default is Lambda's limit.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub payload_bytes: usize,
    /// Maximum size of an unpacked package or image. Unless set, it is four times `[tune.artifacts] max-artifact`.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub unpacked_bytes: u64,
    /// Maximum number of files and directories in a package or an image. A path has at most 64 levels.
    pub unpacked_files: usize,
    /// Maximum length of a line of output; longer ones are truncated.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub line: usize,
    /// Maximum number of concurrent connections of a version's isolated programs to other hosts.
    pub egress_connections: usize,
    /// Timeout for the DNS lookup and the TCP connection to another host together.
    #[serde(with = "humantime_serde")]
    pub egress_connect_timeout: Duration,
    /// Idle time after which a connection to another host is closed.
    ///
    /// Pools of database connections keep them for minutes.
    #[serde(with = "humantime_serde")]
    pub egress_idle_timeout: Duration,
    /// What isolated programs see of their host, and how much they may use.
    pub confine: onrush_sandbox::Config,
    /// The free space on the disk that unpacked packages leave to the catalog. Set by the node, from the settings of
    /// the artifact store.
    #[serde(skip)]
    pub disk_reserve: DiskReserve,
    /// Which addresses isolated programs may reach. Set by the node, from the settings for all functions
    /// (`[tune.wasm.egress]`).
    #[serde(skip)]
    pub egress_addresses: AddressRules,
    /// The id of this node, for the routes of sessions. Set by the node.
    #[serde(skip)]
    pub node: NodeId,
}

impl Config {
    pub(crate) fn init_timeout_or_default(&self) -> Duration {
        self.init_timeout.unwrap_or(DEFAULT_INIT_TIMEOUT)
    }

    /// How long a process of this function may take to become ready.
    pub(crate) fn start_timeout(&self, process: &ProcessSpec) -> Duration {
        let default = if process.http { DEFAULT_SERVER_TIMEOUT } else { DEFAULT_INIT_TIMEOUT };
        process.start_timeout.or(self.init_timeout).unwrap_or(default)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            instances: 64,
            starts: (4 * std::thread::available_parallelism().map_or(1, usize::from)).max(8),
            server_calls: ProcessSpec::DEFAULT_SERVER_CALLS as usize,
            idle_timeout: Duration::from_secs(300),
            freeze: true,
            max_frozen: 256,
            free_memory_percent: 25,
            init_timeout: None,
            start_backoff: Duration::from_secs(1),
            start_backoff_max: Duration::from_secs(60),
            stop_grace: Duration::from_secs(2),
            housekeeping: Duration::from_secs(1),
            payload_bytes: 6 << 20,
            unpacked_bytes: 4 << 30,
            unpacked_files: 250_000,
            line: 64 << 10,
            egress_connections: 1_024,
            egress_connect_timeout: Duration::from_secs(10),
            egress_idle_timeout: Duration::from_secs(3_600),
            confine: onrush_sandbox::Config::default(),
            disk_reserve: DiskReserve::default(),
            egress_addresses: AddressRules::default(),
            node: NodeId(0),
        }
    }
}
