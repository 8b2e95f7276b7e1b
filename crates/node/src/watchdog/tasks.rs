//! The tasks that the watchdog checks. docs/operate/troubleshooting.md lists them.

use onrush_blobs::StoreProgress;
use onrush_kv_raft::ReplicaProgress;
use onrush_progress::Progress;

const CHECK_DISK: &str = "Free space on the node's disk, and check that the disk works. If that does not help, restart \
                          the node";
const CHECK_CALLS: &str = "Check the quorum and the space of the group calls. If both are fine, restart the node: \
                           another voter takes over";

/// A task as operators see it.
#[derive(Debug, Clone)]
pub(crate) struct Task {
    /// What it works on.
    subject: &'static str,
    activity: &'static str,
    /// What to do if it has stalled.
    pub(super) remedy: &'static str,
}

impl Task {
    pub(crate) const DISPATCH: Self = Self::new("calls", "dispatch", CHECK_CALLS);
    pub(crate) const UPKEEP: Self = Self::new("calls", "upkeep", CHECK_CALLS);
    pub(crate) const SCHEDULES: Self = Self::new("calls", "schedules", CHECK_CALLS);
    pub(crate) const WORKFLOWS: Self = Self::new("calls", "workflows", CHECK_CALLS);
    pub(crate) const S3_COLLECTION: Self =
        Self::new("objects", "s3-collection", "Check the S3 service, and the settings in [tune.objects.s3]");
    pub(crate) const CERTIFICATE_ORDERS: Self = Self::new(
        "certificates",
        "orders",
        "Check the quorum and the way to the authority. If both are fine, restart the node: another voter takes over",
    );
    pub(crate) const CERTIFICATE_RENEWAL: Self = Self::new(
        "node",
        "certificate",
        "Check the node's disk, and that it reaches a node with the role control, before its certificate expires",
    );
    pub(crate) const SHARED_KEYS: Self =
        Self::new("node", "shared-keys", "Check the node's disk, and that it reaches the other nodes");
    pub(crate) const PURGES: Self = Self::new("node", "purges", CHECK_DISK);
    pub(crate) const STOPPED_REPLICAS: Self = Self::new("node", "replicas", "Free space on the node's disk");

    const fn new(subject: &'static str, activity: &'static str, remedy: &'static str) -> Self {
        Self { subject, activity, remedy }
    }

    pub(super) fn name(&self) -> String {
        format!("{}.{}", self.subject, self.activity)
    }
}

pub(super) fn list_replica_tasks(group: &'static str, replica: ReplicaProgress) -> [(Task, Progress); 7] {
    let ReplicaProgress { log, catch_up, apply, snapshot, purge, compaction, membership } = replica;
    let check_leader = "Check that the group has a quorum, that the node reaches its leader, and that the node's disk \
                        has space. Stop no other voter meanwhile";
    let check_voters = "Check the disks of this node and of the other voters. If they work, restart the node";
    let check_members = "Check that the group's nodes reach each other. If they do, restart this node: another voter \
                         takes over";
    [
        (Task::new(group, "log", CHECK_DISK), log),
        (Task::new(group, "catch-up", check_leader), catch_up),
        (Task::new(group, "apply", check_voters), apply),
        (Task::new(group, "snapshot", CHECK_DISK), snapshot),
        (Task::new(group, "purge", CHECK_DISK), purge),
        (Task::new(group, "compaction", CHECK_DISK), compaction),
        (Task::new(group, "membership", check_members), membership),
    ]
}

/// `content` is `artifacts` or `objects`.
pub(crate) fn list_store_tasks(content: &'static str, store: StoreProgress) -> [(Task, Progress); 2] {
    let check_copies =
        "Start or remove the nodes that are down, and check the space and the health of this node's disk";
    [(Task::new(content, "repair", check_copies), store.repair), (Task::new(content, "scrub", CHECK_DISK), store.scrub)]
}
