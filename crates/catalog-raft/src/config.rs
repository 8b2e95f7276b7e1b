//! Settings of the replicated catalog, and what must hold between them.

use std::time::Duration;

use bytesize::ByteSize;
use onrush_catalog::Catalog;
use onrush_raft::{GroupConfig, storage::StorageConfig};
use onrush_types::{ClusterVersion, ClusterVersionRange};
use serde::{Deserialize, Serialize};

/// Settings of the replicated catalog. Where disks are slow, raise the timeouts: Raft waits for each fsync.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// The leader's heartbeat interval.
    #[serde(with = "humantime_serde")]
    pub heartbeat: Duration,
    /// The shortest silence after which a follower campaigns, in addition to the leader's lease.
    #[serde(with = "humantime_serde")]
    pub election_min: Duration,
    /// The longest silence after which a follower campaigns. Each node has its own part of the range.
    #[serde(with = "humantime_serde")]
    pub election_max: Duration,
    /// Time limit for sending and installing a snapshot, to which a second is added for each MiB of it.
    #[serde(with = "humantime_serde")]
    pub install_snapshot_timeout: Duration,
    /// Number of log entries after which a snapshot is built.
    pub snapshot_every: u64,
    /// Number of log entries that are kept behind the snapshot, for followers that are slightly late.
    pub keep_behind_snapshot: u64,
    /// Maximum number of log entries in one request to a follower.
    pub max_payload_entries: u64,
    /// Maximum size of a message between nodes. A log entry has at most half of it.
    pub largest_message: ByteSize,

    /// Maximum size of a change; a larger one gets 413.
    pub largest_proposal: ByteSize,
    /// Maximum number of waiting changes; further ones get 503.
    pub queue: usize,
    /// Maximum size of all changes that wait or are in flight; further ones get 503.
    pub queue_bytes: ByteSize,
    /// Maximum number of changes in one log entry.
    pub batch: usize,
    /// Maximum size of the changes in one log entry.
    pub batch_bytes: ByteSize,
    /// Maximum number of log entries that a node proposes concurrently.
    pub batches_in_flight: usize,
    /// Maximum number of waiting fresh (linearizable) reads; further ones get 503.
    pub reads_in_flight: usize,
    /// Time for a change or a fresh read. Then the client gets 503, or `outcome_unknown`.
    #[serde(with = "humantime_serde")]
    pub longest_wait: Duration,
    /// Time limit for the leader's reply to a forwarded request, before the next attempt. A change waits longer while
    /// the node is in contact with that leader.
    #[serde(with = "humantime_serde")]
    pub forward_timeout: Duration,
    /// Backoff before the next attempt, which doubles up to eight times this.
    #[serde(with = "humantime_serde")]
    pub retry_pause: Duration,

    /// A voter that is dead for this long is replaced.
    #[serde(with = "humantime_serde")]
    pub voter_dead_after: Duration,
    /// A member that lacks more log entries than this does not count as a voter, and does not become one.
    pub caught_up_lag: u64,
    /// The interval at which the leader checks the membership and the cluster version.
    #[serde(with = "humantime_serde")]
    pub membership_interval: Duration,

    /// Time limit for a seed's answer.
    #[serde(with = "humantime_serde")]
    pub seed_timeout: Duration,
    /// Time between two rounds of requests to the seeds.
    #[serde(with = "humantime_serde")]
    pub seed_interval: Duration,
    /// How long a node listens for an existing cluster before it forms a new one, in case it has lost its data
    /// directory.
    #[serde(with = "humantime_serde")]
    pub founding_wait: Duration,
    /// The interval at which a node logs the seeds that it waits for.
    #[serde(with = "humantime_serde")]
    pub seed_reminder: Duration,
    /// Time limit for a request to join a cluster, before it is repeated.
    #[serde(with = "humantime_serde")]
    pub admit_timeout: Duration,

    /// How long all nodes must support a higher [cluster version](docs/operate/upgrade.md) before it is raised. Until
    /// then, all nodes can return to their previous onrush.
    #[serde(with = "humantime_serde")]
    pub rise_after: Duration,
    /// The highest cluster version that this node supports, by default the newest of its build. With a lower value, the
    /// node behaves like an older onrush: the cluster version is not raised above it while the node is a member.
    pub highest_level: ClusterVersion,

    /// Settings of the storage.
    pub storage: StorageConfig,
}

impl Default for Config {
    fn default() -> Self {
        let raft = GroupConfig::default();
        Self {
            heartbeat: raft.heartbeat,
            election_min: raft.election_min,
            election_max: raft.election_max,
            install_snapshot_timeout: raft.install_snapshot_timeout,
            snapshot_every: raft.snapshot_every,
            keep_behind_snapshot: raft.keep_behind_snapshot,
            max_payload_entries: raft.max_payload_entries,
            largest_message: raft.largest_message,
            largest_proposal: ByteSize::kib(256),
            queue: raft.queue,
            queue_bytes: raft.queue_bytes,
            batch: raft.batch,
            batch_bytes: raft.batch_bytes,
            batches_in_flight: raft.batches_in_flight,
            reads_in_flight: raft.reads_in_flight,
            longest_wait: raft.longest_wait,
            forward_timeout: raft.forward_timeout,
            retry_pause: raft.retry_pause,
            voter_dead_after: raft.voter_dead_after,
            caught_up_lag: raft.caught_up_lag,
            membership_interval: raft.membership_interval,
            seed_timeout: Duration::from_secs(1),
            seed_interval: Duration::from_millis(300),
            founding_wait: Duration::from_millis(900),
            seed_reminder: Duration::from_secs(5),
            admit_timeout: Duration::from_secs(10),
            rise_after: Duration::from_hours(1),
            highest_level: ClusterVersion::NEWEST,
            storage: raft.storage,
        }
    }
}

impl Config {
    /// All violated rules, as messages that begin with the name of the setting.
    pub fn problems(&self) -> Vec<String> {
        let supported = ClusterVersionRange::SUPPORTED;
        let rules = [
            (self.largest_proposal <= self.batch_bytes, "batch-bytes: must not be below largest-proposal"),
            (
                (supported.oldest..=supported.newest).contains(&self.highest_level),
                "highest-level: this onrush does not support it; `onrush cluster status` shows the levels of all \
                 nodes",
            ),
        ];
        let own_problems = rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned());
        self.group_config().problems().into_iter().chain(own_problems).collect()
    }

    /// The cluster versions that this node supports.
    pub fn supported_versions(&self) -> ClusterVersionRange {
        ClusterVersionRange { newest: self.highest_level, ..ClusterVersionRange::SUPPORTED }
    }

    /// Why this node cannot run with a catalog. One that is too old is converted.
    pub(crate) fn find_version_problem(&self, catalog: &Catalog) -> Option<String> {
        self.supported_versions().problem(catalog.level().max(ClusterVersion::OLDEST))
    }

    /// The settings of the catalog's Raft group.
    pub(crate) fn group_config(&self) -> GroupConfig {
        GroupConfig {
            heartbeat: self.heartbeat,
            election_min: self.election_min,
            election_max: self.election_max,
            install_snapshot_timeout: self.install_snapshot_timeout,
            snapshot_every: self.snapshot_every,
            keep_behind_snapshot: self.keep_behind_snapshot,
            max_payload_entries: self.max_payload_entries,
            largest_message: self.largest_message,
            queue: self.queue,
            queue_bytes: self.queue_bytes,
            batch: self.batch,
            batch_bytes: self.batch_bytes,
            linger: Duration::ZERO,
            batches_in_flight: self.batches_in_flight,
            reads_in_flight: self.reads_in_flight,
            longest_wait: self.longest_wait,
            forward_timeout: self.forward_timeout,
            retry_pause: self.retry_pause,
            voter_dead_after: self.voter_dead_after,
            caught_up_lag: self.caught_up_lag,
            membership_interval: self.membership_interval,
            versions: self.supported_versions(),
            storage: self.storage.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Config::default().problems(), Vec::<String>::new());
    }

    #[test]
    fn each_violated_rule_is_reported() {
        let largest_proposal = ByteSize::mib(2);
        let invalid = Config { snapshot_every: 0, largest_proposal, ..Config::default() };
        let problems = invalid.problems().join("\n");
        assert!(problems.contains("snapshot-every") && problems.contains("largest-proposal"), "{problems}");
    }
}
