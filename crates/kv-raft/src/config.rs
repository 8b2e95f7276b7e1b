//! Settings of key-value stores, and what must hold between them.

use std::time::Duration;

use bytesize::ByteSize;
use onrush_kv::Quota;
use onrush_raft::{GroupConfig, storage::StorageConfig};
use onrush_types::ClusterVersionRange;
use serde::{Deserialize, Serialize};

/// Maximum size of the values of one write. Larger data belongs into objects.
pub(crate) const MAX_WRITE_BYTES: usize = 1 << 20;

/// What keys, conditions and the other fields of a write may add to its values.
const ENCODING_BYTES: u64 = 512 << 10;

/// The default quotas on a small disk, and before cluster version 9.
const MINIMUM_QUOTA: Quota = Quota::fixed(64 << 20, 256 << 20, u64::MAX);

/// Settings of key-value stores.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum size of all stores of a namespace. Each key counts with its value plus 64 bytes. Beyond it, writes get
    /// 413; deletes still succeed. Default: a 16th of the smallest voter's disk, or half of a configured
    /// `total-bytes`; at least 64 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace_bytes: Option<ByteSize>,
    /// Maximum size of all stores of the cluster. Beyond it, writes get 413; deletes still succeed. Default: an eighth
    /// of the smallest voter's disk, at least 256 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_bytes: Option<ByteSize>,
    /// The leader's heartbeat interval. Raise it for [distant nodes](docs/operate/production.md#network).
    #[serde(with = "humantime_serde")]
    pub heartbeat: Duration,
    /// The shortest time that a follower waits for a heartbeat before it campaigns. Writes and normal reads wait until
    /// there is a new leader.
    #[serde(with = "humantime_serde")]
    pub election_min: Duration,
    /// The longest time that a follower waits for a heartbeat before it campaigns.
    #[serde(with = "humantime_serde")]
    pub election_max: Duration,
    /// Log entries between two snapshots. A starting node replays the entries after the last one, so a higher number
    /// makes starts slower.
    pub snapshot_every: u64,
    /// Maximum number of waiting writes on a node; further ones get 503.
    pub queue: usize,
    /// Time for a read or a write, below 10s. Then the client gets 503, or 502 `outcome_unknown` for a write.
    #[serde(with = "humantime_serde")]
    pub timeout: Duration,
    /// Settings of the storage.
    pub storage: StorageConfig,
}

impl Default for Config {
    fn default() -> Self {
        let raft = GroupConfig::default();
        Self {
            namespace_bytes: None,
            total_bytes: None,
            heartbeat: raft.heartbeat,
            election_min: raft.election_min,
            election_max: raft.election_max,
            snapshot_every: 10_000,
            queue: 16_384,
            timeout: raft.longest_wait,
            storage: raft.storage,
        }
    }
}

impl Config {
    /// All violated rules, as messages that begin with the name of the setting.
    pub fn problems(&self) -> Vec<String> {
        let is_inverted =
            self.namespace_bytes.zip(self.total_bytes).is_some_and(|(namespace, total)| namespace > total);
        let own_problems = is_inverted.then(|| "total-bytes: must not be below namespace-bytes".to_owned());
        // The group's `longest-wait` is `timeout` here.
        let group = self.group_config(ClusterVersionRange::SUPPORTED);
        let group_problems = group.problems().into_iter().map(|problem| problem.replace("longest-wait:", "timeout:"));
        group_problems.chain(own_problems).collect()
    }

    /// The settings of a Raft group.
    pub(crate) fn group_config(&self, versions: ClusterVersionRange) -> GroupConfig {
        let batch_bytes = ByteSize::b(MAX_WRITE_BYTES as u64 + ENCODING_BYTES);
        GroupConfig {
            heartbeat: self.heartbeat,
            election_min: self.election_min,
            election_max: self.election_max,
            snapshot_every: self.snapshot_every,
            keep_behind_snapshot: self.snapshot_every / 2,
            queue: self.queue,
            batch: 1_024,
            batch_bytes,
            largest_message: Self::largest_message(),
            longest_wait: self.timeout,
            versions,
            storage: self.storage.clone(),
            ..GroupConfig::default()
        }
    }

    /// The largest message between the members of a group.
    pub const fn largest_message() -> ByteSize {
        ByteSize::b(2 * (MAX_WRITE_BYTES as u64 + ENCODING_BYTES))
    }

    /// Without a limit for the content that values name.
    pub fn quota(&self) -> Quota {
        let bytes = |size: Option<ByteSize>| size.map(|size| size.0);
        Quota::from_settings(bytes(self.namespace_bytes), bytes(self.total_bytes), MINIMUM_QUOTA)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_violated_rules_are_reported() {
        assert_eq!(Config::default().problems(), Vec::<String>::new());
        let invalid = Config {
            namespace_bytes: Some(ByteSize::gib(1)),
            total_bytes: Some(ByteSize::mib(1)),
            ..Config::default()
        };
        assert!(invalid.problems().join("\n").contains("namespace-bytes"));
    }
}
