//! Weaknesses of a cluster that have cost nothing yet. Pure.

use std::collections::{BTreeMap, BTreeSet};

use onrush_catalog::{Catalog, ClusterHealth, MIN_REPLICAS, storage_nodes};
use onrush_types::{ClusterView, MemberReport, NodeId};

use crate::store_guard::voters_with_low_disk;

pub(super) fn find_warnings(
    health: &ClusterHealth,
    catalog: &Catalog,
    view: &ClusterView,
    voters: &BTreeSet<NodeId>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    warnings.extend(catalog.check_converted(view).err());
    warnings.extend(check_holders(catalog, voters));
    warnings.extend(check_zones(catalog, view, voters));
    warnings.extend(check_links(health, catalog, view));
    warnings.extend(check_disks(view, voters));
    warnings
}

/// Operators may take further machines for further copies.
fn check_holders(catalog: &Catalog, voters: &BTreeSet<NodeId>) -> Option<String> {
    let holders = storage_nodes(catalog, voters).len();
    let nodes = catalog.nodes.len();
    (holders < MIN_REPLICAS && holders < nodes).then(|| {
        format!(
            "objects and code are kept on only {holders} of {nodes} nodes, and the others cache. For {MIN_REPLICAS} \
             copies, give lasting machines the role storage or control"
        )
    })
}

fn check_zones(catalog: &Catalog, view: &ClusterView, voters: &BTreeSet<NodeId>) -> Option<String> {
    let mut voters_by_zone = BTreeMap::<&str, usize>::new();
    for node in catalog.nodes.values() {
        // Gossip has the zone before the node has registered it.
        if let Some(zone) = node.zone.as_deref().or_else(|| view.get(node.id)?.zone.as_deref()) {
            *voters_by_zone.entry(zone).or_default() += usize::from(voters.contains(&node.id));
        }
    }
    let (zone, count) = voters_by_zone.iter().find(|(_, count)| **count * 2 > voters.len())?;
    (catalog.nodes.len() > 1).then(|| {
        format!(
            "zone {zone} has {count} of {} voters, so there is no quorum without it. Run nodes with the role control \
             in three zones",
            voters.len()
        )
    })
}

fn check_disks(view: &ClusterView, voters: &BTreeSet<NodeId>) -> Option<String> {
    let names = voters_with_low_disk(view, voters);
    (!names.is_empty()).then(|| {
        format!(
            "the disk is almost full on {}. Unless most voters have space, keys, objects and calls accept only \
             deletes: free space, or enlarge the disk",
            names.join(", ")
        )
    })
}

/// Members that gossip only over TCP, from the reports and the names of their nodes.
pub(super) fn check_udp<'a>(reports: impl Iterator<Item = (&'a str, &'a MemberReport)>) -> Option<String> {
    let names: Vec<_> = reports.filter(|(_, report)| report.is_udp_blocked).map(|(name, _)| name).collect();
    (!names.is_empty()).then(|| {
        format!(
            "UDP is blocked on {}, so gossip uses TCP, where a busy node may look dead. Open the peer port for UDP, in \
             both directions",
            names.join(", ")
        )
    })
}

/// Members that gossip over UDP, but whose peer port does not answer this node over TCP.
fn check_links(health: &ClusterHealth, catalog: &Catalog, view: &ClusterView) -> Vec<String> {
    let Some(me) = catalog.nodes.get(&view.me) else { return Vec::new() };
    let mut warnings = Vec::new();
    for node in view.alive().filter(|node| node.ready) {
        // A deleted machine gossips no more, but counts as alive for some seconds.
        if !node.roles.ephemeral && health.nodes.get(&node.id).is_some_and(|node| !node.is_responding) {
            warnings.push(format!(
                "the link from {} to {} is broken: its gossip arrives, but {} does not answer over TCP",
                me.name, node.name, node.addresses.peer
            ));
        }
    }
    warnings
}
