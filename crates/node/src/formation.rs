//! When a new cluster is complete: when min(wanted voters, seeds) nodes vote. A node becomes ready for the first time
//! only then. Later starts never need a quorum again, because a marker in the data directory says that it happened.

use std::{
    collections::BTreeSet,
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use onrush_catalog::Catalog;
use onrush_catalog_raft::formation_voters;
use onrush_system::sync_dir;
use onrush_types::NodeId;
use tokio::sync::watch;

use crate::health::Health;

/// The marker's name in the data directory.
pub(crate) const MARKER_FILE: &str = "formed";

/// Waits until the cluster is complete, unless it was before, and writes the marker.
///
/// # Errors
/// The marker cannot be written.
pub(crate) async fn wait_until_formed(
    dir: &Path,
    seeds: usize,
    mut catalog: watch::Receiver<Arc<Catalog>>,
    mut voters: watch::Receiver<Arc<BTreeSet<NodeId>>>,
    health: &Health,
) -> anyhow::Result<()> {
    let marker = dir.join(MARKER_FILE);
    if tokio::fs::try_exists(&marker).await? {
        return Ok(());
    }
    loop {
        let missing = find_missing(&catalog.borrow_and_update(), &voters.borrow_and_update(), seeds);
        let Some(missing) = missing else { break };
        health.set_starting(missing);
        tokio::select! {
            changed = catalog.changed() => changed?,
            changed = voters.changed() => changed?,
        }
    }
    tokio::task::spawn_blocking(move || write_marker(&marker)).await??;
    Ok(())
}

/// What the cluster still lacks; none if it is complete.
fn find_missing(catalog: &Catalog, voters: &BTreeSet<NodeId>, seeds: usize) -> Option<String> {
    let Some(cluster) = &catalog.cluster else { return Some("the cluster is not formed yet".to_owned()) };
    // Once as many nodes have joined as there are seeds, those that were removed again or may not vote do not count.
    let able = catalog.nodes.values().filter(|node| node.roles.control).count();
    let all_joined = usize::try_from(catalog.last_node.0).is_ok_and(|joined| joined >= seeds);
    let needed = formation_voters(cluster.voters, if all_joined { seeds.min(able) } else { seeds });
    (voters.len() < needed).then(|| format!("{} of {needed} nodes vote; waiting for the others", voters.len()))
}

fn write_marker(marker: &PathBuf) -> io::Result<()> {
    File::create(marker)?.sync_all()?;
    marker.parent().map_or(Ok(()), sync_dir)
}

#[cfg(test)]
pub(crate) mod tests {
    use onrush_catalog::{Command, Proposal};
    use onrush_types::{ClusterId, RequestId, Roles};

    use super::*;

    pub(crate) fn catalog(voters: u8) -> Catalog {
        let mut catalog = Catalog::default();
        let command = Command::FormCluster {
            cluster: ClusterId::new(),
            voters,
            name: "a".parse().unwrap(),
            peer: "127.0.0.1:7071".into(),
            roles: Roles::default(),
        };
        catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command });
        catalog
    }

    fn voters(count: u64) -> BTreeSet<NodeId> {
        (1..=count).map(NodeId).collect()
    }

    #[test]
    fn the_wanted_voters_must_vote_or_the_largest_odd_number_of_seeds() {
        assert!(find_missing(&Catalog::default(), &voters(3), 3).is_some());
        assert!(find_missing(&catalog(3), &voters(2), 3).is_some());
        assert!(find_missing(&catalog(3), &voters(3), 5).is_none());
        assert!(find_missing(&catalog(3), &voters(1), 1).is_none(), "one seed forms a cluster alone");
        assert!(find_missing(&catalog(3), &voters(1), 0).is_none(), "without a seed list, a node is alone");
        assert!(find_missing(&catalog(5), &voters(3), 5).is_some());
    }

    #[tokio::test]
    async fn a_cluster_that_was_complete_once_is_ready_without_a_quorum() {
        let dir = tempfile::tempdir().unwrap();
        let health = Health::new();
        let catalogs = watch::Sender::new(Arc::new(catalog(3)));
        let all_voters = watch::Sender::new(Arc::new(voters(1)));
        let wait = || wait_until_formed(dir.path(), 3, catalogs.subscribe(), all_voters.subscribe(), &health);
        let first = wait();
        let join = async { all_voters.send_replace(Arc::new(voters(3))) };
        tokio::join!(async { first.await.unwrap() }, join);
        all_voters.send_replace(Arc::new(voters(0)));
        wait().await.unwrap();
    }
}
