//! The replicas of a stopped node: reads them, and makes the node the only member of new groups.

use std::{fs, io, path::Path};

use onrush_catalog::{Catalog, GroupRecord};
use onrush_kv::KeySpace;
use onrush_raft::{
    StateMachine as _,
    storage::{StorageConfig, StorageOpenError, read_member, reset_to_single_voter},
};
use onrush_system::DiskSpace;
use onrush_types::NodeId;

use crate::{
    HostError, StoreGroup,
    former_placement::was_replaced,
    group_host::{group_dir, list_groups},
    key_space_state::KeySpaceState,
    started_replicas,
};

/// What a stopped node has of a group.
#[derive(Debug, Clone)]
pub struct StoredReplica {
    /// The state with the whole log applied.
    pub state: KeySpace,
    /// The last log entry: term, leader and index, in the order in which Raft compares them.
    pub log_end: [u64; 3],
    /// Whether the group had moved to other nodes, so that this replica got no more writes.
    pub has_left: bool,
}

impl StoreGroup {
    /// The name in messages for operators.
    pub const fn label(self) -> &'static str {
        Self::name(self.id())
    }

    /// The group's record, if this catalog names it.
    pub fn record(self, catalog: &Catalog) -> Option<&GroupRecord> {
        catalog.groups.get(&self.id().0)
    }
}

/// Reads the replica of `node`, whose groups are in `dir`. `None` if it has no replica, or an empty log. `catalog` is
/// the newest one that is known. Blocks on the disk.
///
/// # Errors
/// [`HostError`]; each says what to do.
pub fn read_replica(
    dir: &Path,
    config: &StorageConfig,
    node: NodeId,
    group: StoreGroup,
    catalog: &Catalog,
) -> Result<Option<StoredReplica>, HostError> {
    if !list_groups(dir)?.contains(&group.id()) {
        return Ok(None);
    }
    let member = read_member::<KeySpaceState>(&group_dir(dir, group.id()), config)?;
    let Some(log_end) = member.log_end else { return Ok(None) };

    let has_left = was_replaced(catalog, group.id(), node) || !member.members.contains(&node);
    Ok(Some(StoredReplica { state: KeySpace::clone(member.state.view()), log_end, has_left }))
}

/// Makes `node` the only member of a group with this state, and enters the group into `catalog`. A damaged replica is
/// renamed to `ID.damaged`. Blocks on the disk, and can be repeated after an interruption.
///
/// # Errors
/// [`HostError`]; each says what to do.
pub fn install_group(
    dir: &Path,
    config: &StorageConfig,
    node: NodeId,
    group: StoreGroup,
    state: KeySpace,
    catalog: &mut Catalog,
) -> Result<(), HostError> {
    let path = group_dir(dir, group.id());
    let failed = |cause| HostError::Directory { path: path.clone(), cause };
    let state = KeySpaceState::new(on_disk(state, DiskSpace::of(dir.parent().unwrap_or(dir))));
    let reset = || reset_to_single_voter(&path, config, node, |old: &mut KeySpaceState| *old = state.clone());
    match reset() {
        Err(StorageOpenError::Damaged { .. }) => {
            fs::rename(&path, path.with_extension("damaged")).map_err(failed)?;
            reset()?
        }
        installed => installed?,
    };

    // The terms of the new group may be below those that this node had seen when it left the old one.
    match fs::remove_file(path.with_extension("left")) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
        Ok(()) | Err(_) => {}
    }
    started_replicas::clear(dir).map_err(failed)?;
    catalog.groups.insert(group.id().0, GroupRecord { founder: node, is_formed: false });
    Ok(())
}

/// A state that is stored as a table. The leader corrects the size of the disk.
pub(crate) fn on_disk(mut state: KeySpace, disk: Option<DiskSpace>) -> KeySpace {
    state.disk_bytes = disk.map_or(state.disk_bytes, |disk| disk.total).max(1);
    state
}

#[cfg(test)]
mod tests {
    use onrush_catalog::{Command, Proposal};
    use onrush_kv::{Change, Write, fake::proposal};
    use onrush_types::{ClusterId, RequestId, Roles};

    use super::*;

    fn state_with_key() -> KeySpace {
        let mut state = KeySpace::default();
        let write = Write::new("a".parse().unwrap(), Change::Set { value: "x".into(), expires_ms: None });
        state.apply(&proposal(1, vec![write])).unwrap();
        state
    }

    fn catalog_of_node_1() -> Catalog {
        let command = Command::FormCluster {
            cluster: ClusterId::new(),
            voters: 3,
            name: "n1".parse().unwrap(),
            peer: "127.0.0.1:7071".to_owned(),
            roles: Roles::default(),
        };
        let mut catalog = Catalog::default();
        catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command });
        catalog
    }

    #[test]
    fn an_installed_group_reads_back_and_replaces_a_damaged_one() {
        let dir = tempfile::tempdir().unwrap();
        let config = StorageConfig::default();
        let mut catalog = catalog_of_node_1();
        let read = |node, catalog: &Catalog| read_replica(dir.path(), &config, NodeId(node), StoreGroup::Keys, catalog);
        assert!(read(1, &catalog).unwrap().is_none());

        for _ in 0..2 {
            install_group(dir.path(), &config, NodeId(1), StoreGroup::Keys, state_with_key(), &mut catalog).unwrap();
            let replica = read(1, &catalog).unwrap().unwrap();
            assert!(replica.state.key_count() == 1 && !replica.has_left, "{replica:?}");
            assert!(read(2, &catalog).unwrap().unwrap().has_left, "node 2 is not a member");
            assert!(StoreGroup::Keys.record(&catalog).is_some());

            // Without its snapshot the group would be empty, since its log begins after that.
            fs::remove_file(dir.path().join("1/snapshot")).unwrap();
            assert!(read(1, &catalog).is_err());
        }
    }
}
