//! Settings of the API.

use std::{num::NonZeroUsize, time::Duration};

use serde::{Deserialize, Serialize};

use crate::PageOrigin;

/// Limits and timeouts of the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum size of an artifact, in bytes.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub max_artifact: u64,
    /// Maximum size of a JSON document, in bytes.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub max_json: usize,
    /// Maximum size of a buffered call or reply body, in bytes.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub max_call_body: usize,
    /// Maximum concurrent uploads of artifacts; one more is refused as overloaded.
    pub max_uploads: usize,
    /// Maximum concurrent changes, such as deploys; one more is refused as overloaded.
    pub max_changes: usize,
    /// Maximum concurrent writes to stores, and as many uploads of objects; one more is refused as overloaded.
    pub max_store_writes: usize,
    /// Maximum concurrent readers of logs, followers included; one more is refused as overloaded.
    pub max_log_readers: usize,
    /// Maximum concurrent readers of live numbers; one more is refused as overloaded.
    pub max_stats_readers: usize,
    /// Maximum number of existing log lines per node in one response.
    pub max_log_tail: u32,
    /// How long an upload may stall before it is cancelled.
    #[serde(with = "humantime_serde")]
    pub upload_idle: Duration,
    /// How long a write may take until it is committed.
    #[serde(with = "humantime_serde")]
    pub commit_timeout: Duration,
    /// How long a linearizable read may wait for a quorum.
    #[serde(with = "humantime_serde")]
    pub fresh_timeout: Duration,
    /// How long a request to remove a node waits for the node's handover before the client is asked to repeat it.
    #[serde(with = "humantime_serde")]
    pub remove_timeout: Duration,
    /// How long fetching, inspecting and compiling an artifact may take.
    #[serde(with = "humantime_serde")]
    pub prepare_timeout: Duration,
    /// How long replicating an artifact to a majority of the voters may take.
    #[serde(with = "humantime_serde")]
    pub secure_timeout: Duration,
    /// How long a changed secret waits for the live nodes to apply it before the answer names those that have not.
    #[serde(with = "humantime_serde")]
    pub spread_timeout: Duration,
    /// How long a deploy waits until all live nodes can run the new version before it names those that cannot.
    #[serde(with = "humantime_serde")]
    pub ready_timeout: Duration,
    /// The hosts that requests may name in `Host`; empty for any. Without tokens, it keeps pages whose name leads to
    /// the node (DNS rebinding) from reading the cluster.
    pub allowed_hosts: Vec<String>,
    /// Further origins whose pages may change the cluster: the dashboard under a name that the nodes do not know.
    pub allowed_origins: Vec<PageOrigin>,
    /// The audit log.
    pub audit: AuditConfig,
    /// Whether this node runs programs without isolation. Set by the node.
    #[serde(skip)]
    pub lacks_isolation: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_artifact: 64 << 20,
            max_json: 1 << 20,
            max_call_body: 6 << 20,
            max_uploads: 16,
            max_changes: 64,
            max_store_writes: 512,
            max_log_readers: 256,
            max_stats_readers: 64,
            max_log_tail: 10_000,
            upload_idle: Duration::from_secs(30),
            commit_timeout: Duration::from_secs(10),
            fresh_timeout: Duration::from_secs(5),
            remove_timeout: Duration::from_secs(45),
            prepare_timeout: Duration::from_secs(300),
            secure_timeout: Duration::from_secs(30),
            spread_timeout: Duration::from_secs(2),
            ready_timeout: Duration::from_secs(300),
            allowed_hosts: Vec::new(),
            allowed_origins: Vec::new(),
            audit: AuditConfig::default(),
            lacks_isolation: false,
        }
    }
}

/// Settings of the audit log, which is in `audit` in the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct AuditConfig {
    /// Whether this node refuses changes while it cannot write the log. Otherwise they are then unlogged.
    pub required: bool,
    /// Maximum size of one file of the log, in bytes.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub file_bytes: u64,
    /// Number of files that are kept of changes, and of refused requests.
    pub files: NonZeroUsize,
}

impl Default for AuditConfig {
    fn default() -> Self {
        Self { required: true, file_bytes: 16 << 20, files: NonZeroUsize::new(8).unwrap_or(NonZeroUsize::MIN) }
    }
}
