//! Settings of a group, and what must hold between them.

use std::{ops::Range, time::Duration};

use bytesize::ByteSize;
use onrush_types::{ClusterVersionRange, NodeId, to_millis};

use crate::storage::StorageConfig;

/// The range of election timeouts is divided into this many parts. Nodes with different parts do not campaign at the
/// same time.
const ELECTION_SLICES: u64 = 8;

/// Settings of a group. Where disks are slow, raise the timeouts: Raft waits for each fsync.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupConfig {
    /// The interval of a leader's heartbeats.
    pub heartbeat: Duration,
    /// The shortest silence after which a follower campaigns. It waits for the leader's lease in addition.
    pub election_min: Duration,
    /// The longest such silence. Each node has its own part of the range.
    pub election_max: Duration,
    /// Time limit for sending and installing a snapshot, to which a second is added for each MiB of it.
    pub install_snapshot_timeout: Duration,
    /// Number of entries after which a snapshot is built.
    pub snapshot_every: u64,
    /// Number of entries that are kept behind the snapshot, for followers that are slightly late.
    pub keep_behind_snapshot: u64,
    /// Maximum number of entries in one request to a follower.
    pub max_payload_entries: u64,
    /// Maximum size of a message between nodes. An entry has at most half of it.
    pub largest_message: ByteSize,
    /// Maximum number of waiting proposals. More are refused as overloaded.
    pub queue: usize,
    /// Maximum size of all commands that wait or are being proposed. More are refused as overloaded.
    pub queue_bytes: ByteSize,
    /// Maximum number of commands in one entry.
    pub batch: usize,
    /// Maximum size of the commands in one entry.
    pub batch_bytes: ByteSize,
    /// How long a leader waits for further proposals if several members have just made one; longer if agreement on the
    /// last entry took longer. For groups whose members batch their commands themselves, and zero for others.
    pub linger: Duration,
    /// Maximum number of entries that this node proposes at once.
    pub batches_in_flight: usize,
    /// Maximum number of waiting linearizable reads. More are refused as overloaded.
    pub reads_in_flight: usize,
    /// Upper limit for the deadline of a proposal or a read.
    pub longest_wait: Duration,
    /// Time limit for the leader's reply to a forwarded request, before the next attempt. A proposal waits longer while
    /// this node is in contact with that leader.
    pub forward_timeout: Duration,
    /// The first pause between two attempts. It doubles up to eight times this.
    pub retry_pause: Duration,
    /// A voter that is dead for this long is replaced.
    pub voter_dead_after: Duration,
    /// A member that lacks more log entries than this does not count as a voter, and does not become one.
    pub caught_up_lag: u64,
    /// The interval at which the leader compares the membership with its target.
    pub membership_interval: Duration,
    /// The versions that this node supports. A group at a newer one stops here.
    pub versions: ClusterVersionRange,
    /// Settings of the storage.
    pub storage: StorageConfig,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(400),
            election_max: Duration::from_millis(800),
            install_snapshot_timeout: Duration::from_secs(30),
            snapshot_every: 1_000,
            keep_behind_snapshot: 1_000,
            max_payload_entries: 64,
            largest_message: ByteSize::mib(1),
            queue: 4_096,
            queue_bytes: ByteSize::mib(64),
            batch: 128,
            batch_bytes: ByteSize::kib(512),
            linger: Duration::ZERO,
            batches_in_flight: 4,
            reads_in_flight: 1_024,
            longest_wait: Duration::from_secs(9),
            forward_timeout: Duration::from_secs(2),
            retry_pause: Duration::from_millis(25),
            voter_dead_after: Duration::from_mins(5),
            caught_up_lag: 100,
            membership_interval: Duration::from_millis(250),
            versions: ClusterVersionRange::SUPPORTED,
            storage: StorageConfig::default(),
        }
    }
}

impl GroupConfig {
    /// All violated rules, as messages that begin with the name of the setting.
    pub fn problems(&self) -> Vec<String> {
        let slice = self.election_max.saturating_sub(self.election_min).as_millis() / u128::from(ELECTION_SLICES);
        let rules = [
            (self.heartbeat.as_millis() >= 10, "heartbeat: must be at least 10ms"),
            (self.heartbeat.saturating_mul(3) <= self.election_min, "election-min: must be at least three heartbeats"),
            (slice >= 1, "election-max: must be at least 8ms above election-min"),
            (self.snapshot_every > 0, "snapshot-every: must be above 0"),
            (self.max_payload_entries > 0, "max-payload-entries: must be above 0"),
            (self.batch_bytes.0 <= self.largest_message.0 / 2, "largest-message: must be at least twice batch-bytes"),
            (self.batch_bytes <= self.queue_bytes, "queue-bytes: must not be below batch-bytes"),
            (self.queue_bytes.0 <= u64::from(u32::MAX >> 3), "queue-bytes: must be below 512MiB"),
            (self.queue > 0, "queue: must be above 0"),
            (self.batch > 0, "batch: must be above 0"),
            (self.batches_in_flight > 0, "batches-in-flight: must be above 0"),
            (self.reads_in_flight > 0, "reads-in-flight: must be above 0"),
            (!self.longest_wait.is_zero(), "longest-wait: must be above 0"),
            (self.longest_wait < Duration::from_secs(10), "longest-wait: must be below 10s"),
            (!self.membership_interval.is_zero(), "membership-interval: must be above 0"),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned()).collect()
    }

    /// A node's own part of the election timeouts, in milliseconds. A follower waits for the lease, which is the end of
    /// its part, and then for a timeout, so the whole range would delay each election.
    fn election_timeout(&self, node: NodeId) -> Range<u64> {
        let min = to_millis(self.election_min);
        let max = to_millis(self.election_max);
        let width = (max.saturating_sub(min) / ELECTION_SLICES).max(1);
        let start = min + node.0 % ELECTION_SLICES * width;
        start..start + width
    }

    /// A leader that has not heard from a quorum for this long proposes nothing.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        self.election_max
    }

    /// A follower that has not heard from a leader for this long has no quorum.
    pub(crate) fn leader_timeout(&self) -> Duration {
        self.election_max * 2
    }

    pub(crate) fn max_message_bytes(&self) -> usize {
        usize::try_from(self.largest_message.0).unwrap_or(usize::MAX)
    }

    /// These settings in openraft's form.
    pub(crate) fn openraft(&self, node: NodeId) -> openraft::Config {
        let election_timeout = self.election_timeout(node);
        openraft::Config {
            cluster_name: "onrush".to_owned(),
            heartbeat_interval: to_millis(self.heartbeat),
            election_timeout_min: election_timeout.start,
            election_timeout_max: election_timeout.end,
            install_snapshot_timeout: to_millis(self.install_snapshot_timeout),
            max_payload_entries: self.max_payload_entries,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            // The group cuts the log itself.
            max_in_snapshot_log_to_keep: u64::MAX,
            // Nodes of the previous release know neither pre-votes nor transfers, so the group hands over itself.
            enable_pre_vote: Some(false),
            removed_leader_step_down: openraft::StepDownPolicy::Never,
            // A former leader that campaigned at its start would end the term of its successor.
            enable_leader_restore: Some(false),
            ..openraft::Config::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_here_and_in_openraft() {
        let config = GroupConfig::default();
        assert_eq!(config.problems(), Vec::<String>::new());
        for node in 1..20 {
            config.openraft(NodeId(node)).validate().unwrap();
        }
    }

    #[test]
    fn neighbours_have_different_election_timeouts_within_the_range() {
        let config = GroupConfig::default();
        let timeouts: Vec<_> = (1..=8).map(|node| config.election_timeout(NodeId(node))).collect();
        for (i, one) in timeouts.iter().enumerate() {
            assert!(one.start >= 400 && one.end <= 800, "{one:?}");
            for other in &timeouts[i + 1..] {
                assert!(one.end <= other.start || other.end <= one.start, "{one:?} and {other:?} overlap");
            }
        }
    }

    #[test]
    fn each_violated_rule_is_reported() {
        let election_min = Duration::from_millis(200);
        let invalid = GroupConfig { snapshot_every: 0, election_min, ..GroupConfig::default() };
        let problems = invalid.problems().join("\n");
        assert!(problems.contains("snapshot-every") && problems.contains("election-min"), "{problems}");
    }
}
