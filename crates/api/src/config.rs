//! Settings of the API.

use std::{collections::BTreeMap, num::NonZeroUsize, time::Duration};

use onrush_types::ManagedRuntime;
use serde::{Deserialize, Serialize};

use crate::PageOrigin;

/// Limits and timeouts of the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// The value of `[tune.artifacts] max-artifact`.
    #[serde(skip)]
    pub max_artifact: u64,
    /// The [base image](docs/guides/projects.md#base-images) of each managed runtime: a name in a registry, or the
    /// absolute path of an archive on this node.
    pub base_images: BTreeMap<ManagedRuntime, String>,
    /// Registries from which nodes pull for the Lambda and OpenFaaS APIs, such as `ghcr.io` or `ghcr.io/team`.
    pub registries: Vec<String>,
    /// The `egress` of new functions of the Lambda and OpenFaaS APIs. Only public addresses are reached, as always.
    pub default_egress: Vec<String>,
    /// Maximum size of a JSON document, which must arrive within 30 s.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub max_json: usize,
    /// Maximum size of a call's body; over gRPC and the Lambda API also of its response, which is buffered. REST,
    /// OpenFaaS and Lambda's response streams return responses of any size.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub max_call_body: usize,
    /// Maximum number of concurrent uploads of artifacts.
    pub max_uploads: usize,
    /// Maximum number of concurrent changes of the catalog, such as deploys.
    pub max_changes: usize,
    /// Maximum number of concurrent writes of keys and deletes of objects, and as many uploads of objects. A value must
    /// arrive within 30 s.
    pub max_store_writes: usize,
    /// Maximum number of concurrent readers of logs, followers included.
    pub max_log_readers: usize,
    /// Maximum number of concurrent readers of [live numbers](docs/operate/monitoring.md#live-numbers).
    pub max_stats_readers: usize,
    /// Maximum number of existing lines per node at the start of a followed log, and in a response with the audit log.
    pub max_log_tail: u32,
    /// How long an upload may stall before it is cancelled.
    #[serde(with = "humantime_serde")]
    pub upload_idle: Duration,
    /// Time to commit a change.
    #[serde(with = "humantime_serde")]
    pub commit_timeout: Duration,
    /// How long a fresh (linearizable) read may wait for a quorum.
    #[serde(with = "humantime_serde")]
    pub fresh_timeout: Duration,
    /// How long a request to [remove a node](docs/operate/nodes.md#remove) waits for its handover before the client is
    /// asked to repeat it, which the command line does.
    #[serde(with = "humantime_serde")]
    pub remove_timeout: Duration,
    /// Time to fetch the code of a deploy from other nodes, or an image from its registry.
    #[serde(with = "humantime_serde")]
    pub prepare_timeout: Duration,
    /// Time to copy an artifact to a majority of the voters, for each 64 MiB of it.
    #[serde(with = "humantime_serde")]
    pub secure_timeout: Duration,
    /// How long a change of a secret waits for the live nodes to apply it before the response names the nodes that have
    /// not.
    #[serde(with = "humantime_serde")]
    pub spread_timeout: Duration,
    /// How long a [deploy](docs/guides/deploys.md) waits until all live nodes can run the version before it names the
    /// nodes that cannot.
    #[serde(with = "humantime_serde")]
    pub ready_timeout: Duration,
    /// Hosts that requests may name in `Host`; empty: any. `onrush dev` allows `localhost` and its addresses, so that
    /// [other sites](docs/operate/security.md#pages-of-other-sites) cannot read a cluster without tokens by DNS
    /// rebinding.
    pub allowed_hosts: Vec<String>,
    /// Further origins whose pages may change the cluster, such as the dashboard under a name that the nodes do not
    /// know.
    pub allowed_origins: Vec<PageOrigin>,
    /// The audit log.
    pub audit: AuditConfig,
    /// Whether this node runs programs without isolation. Set by the node.
    #[serde(skip)]
    pub lacks_isolation: bool,
    /// The settings of automatic certificates, which explain the state of a host. Set by the node.
    #[serde(skip)]
    pub acme: onrush_acme::Config,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_artifact: 1 << 30,
            base_images: BTreeMap::new(),
            registries: Vec::new(),
            default_egress: vec!["https://*:*".to_owned(), "http://*:*".to_owned()],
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
            acme: onrush_acme::Config::default(),
        }
    }
}

/// Settings of the audit log, which is in `audit` in the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct AuditConfig {
    /// Whether this node refuses changes while it cannot write the log. Otherwise they succeed without an entry.
    pub required: bool,
    /// Maximum size of one file of the log.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub file_bytes: u64,
    /// Number of files that are kept for changes, and as many for refused requests. The oldest are deleted.
    pub files: NonZeroUsize,
}

impl Default for AuditConfig {
    fn default() -> Self {
        Self { required: true, file_bytes: 16 << 20, files: NonZeroUsize::new(8).unwrap_or(NonZeroUsize::MIN) }
    }
}
