//! Metrics of the cluster and the machine, as this node sees them. Handles are looked up once.

use metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, gauge};
use onrush_system::DiskSpace;

const MEMBERS: &str = "onrush_node_members";
const HAS_LEADER: &str = "onrush_node_has_leader";
const LEADER: &str = "onrush_node_leader_id";
const HAS_QUORUM: &str = "onrush_node_has_quorum";
const TERM: &str = "onrush_node_raft_term";
const APPLIED: &str = "onrush_node_applied_index";
const BUILD: &str = "onrush_build_info";
const TRACED: &str = "onrush_node_traced_calls_total";
const FREE_DISK: &str = "onrush_node_free_disk_bytes";
const FREE_INODES: &str = "onrush_node_free_disk_inodes";
const INODES: &str = "onrush_node_disk_inodes";
const DISK_LOW: &str = "onrush_node_disk_low";
const CERTIFICATE: &str = "onrush_node_certificate_remaining_seconds";

pub(crate) struct NodeMetrics {
    pub(crate) alive_members: Gauge,
    pub(crate) dead_members: Gauge,
    pub(crate) has_leader: Gauge,
    pub(crate) leader: Gauge,
    pub(crate) has_quorum: Gauge,
    pub(crate) term: Gauge,
    pub(crate) applied: Gauge,
    pub(crate) disk_low: Gauge,
}

impl NodeMetrics {
    pub(crate) fn new() -> Self {
        describe_gauge!(
            MEMBERS,
            "members as this node sees them, by `state`: `alive`, or `dead`, which includes stopped ones"
        );
        describe_gauge!(HAS_LEADER, "1 if this node knows the leader of the cluster, otherwise 0");
        describe_gauge!(LEADER, "id of the leader, 0 if this node knows none");
        describe_gauge!(HAS_QUORUM, "1 if deploys and other changes are possible through this node, otherwise 0");
        describe_gauge!(TERM, "term of the catalog's Raft group, which increases with each election");
        describe_gauge!(BUILD, "always 1, with the `version` of onrush");
        gauge!(BUILD, "version" => env!("CARGO_PKG_VERSION")).set(1.0);
        describe_gauge!(
            APPLIED,
            "index of the last change that this node has applied; a node far below the others is lagging"
        );
        describe_gauge!(DISK_LOW, "1 if the disk of the data directory has no space for the stores to grow");
        Self {
            disk_low: gauge!(DISK_LOW),
            alive_members: gauge!(MEMBERS, "state" => "alive"),
            dead_members: gauge!(MEMBERS, "state" => "dead"),
            has_leader: gauge!(HAS_LEADER),
            leader: gauge!(LEADER),
            has_quorum: gauge!(HAS_QUORUM),
            term: gauge!(TERM),
            applied: gauge!(APPLIED),
        }
    }
}

/// Exports the space of the data directory's disk.
pub(crate) fn set_disk_space(space: DiskSpace) {
    describe_gauge!(FREE_DISK, "free bytes on the disk of the data directory");
    gauge!(FREE_DISK).set(space.free as f64);
    if let Some(inodes) = space.inodes {
        describe_gauge!(FREE_INODES, "free inodes on the disk of the data directory, if its file system counts them");
        describe_gauge!(INODES, "all inodes on the disk of the data directory, if its file system counts them");
        gauge!(FREE_INODES).set(inodes.free as f64);
        gauge!(INODES).set(inodes.total as f64);
    }
}

/// Time until the node's certificate expires.
pub(crate) fn certificate_remaining() -> Gauge {
    describe_gauge!(
        CERTIFICATE,
        "seconds until this node's certificate expires; only on nodes without the role control, because the others \
         renew even an expired one"
    );
    gauge!(CERTIFICATE)
}

/// Calls whose traces were `sent` to the collector or `dropped`.
pub(crate) fn traced_calls(outcome: &'static str) -> Counter {
    describe_counter!(TRACED, "traced calls, by `outcome`: `sent` or `dropped`; only with a collector");
    counter!(TRACED, "outcome" => outcome)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    fn read(path: &str) -> String {
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).unwrap()
    }

    #[test]
    fn each_metric_has_a_help_text_and_a_conventional_name() {
        for file in [
            "blobs/src/metrics.rs",
            "cache/src/metrics.rs",
            "async-calls/src/metrics.rs",
            "clock/src/metrics.rs",
            "gateway/src/metrics.rs",
            "gateway/src/refusal_cache.rs",
            "gateway/src/refusal_shaper.rs",
            "node/src/metrics.rs",
            "objects/src/metrics.rs",
            "process/src/metrics.rs",
            "raft/src/metrics.rs",
            "router/src/metrics.rs",
            "server/src/metrics.rs",
            "kv-raft/src/metrics.rs",
            "worker/src/metrics.rs",
            "workflows/src/metrics.rs",
        ] {
            let source = read(&format!("crates/{file}"));
            let constants: Vec<_> = source.lines().filter_map(|line| line.split_once(": &str = \"onrush_")).collect();
            assert!(!constants.is_empty(), "{file}");
            for (declaration, name) in constants {
                let constant = declaration.rsplit(' ').next();
                let name = format!("onrush_{}", name.trim_end_matches("\";"));
                let mut descriptions = source.match_indices("describe_").map(|(at, _)| &source[at..]);
                let description = descriptions.find(|text| text.split(['(', ',']).nth(1).map(str::trim) == constant);
                let is_counter = description.map(|text| text.starts_with("describe_counter"));
                assert_eq!(is_counter, Some(name.ends_with("_total")), "{name} has no help text or a wrong suffix");
                // As `promtool check metrics` has it.
                let has_base_unit =
                    !["_days", "_hours", "_minutes", "_ms", "_percent"].iter().any(|unit| name.contains(unit));
                assert!(has_base_unit, "{name} is not in seconds, bytes or a ratio");
            }
        }
    }
}
