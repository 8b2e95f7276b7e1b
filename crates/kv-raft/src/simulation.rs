//! For deterministic simulation: groups on simulated disks, and what a replica knows about its group.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use onrush_catalog::{Catalog, GroupRecord};
use onrush_kv::KeySpace;
pub use onrush_raft::Departure;
use onrush_raft::{
    GroupId,
    storage::{
        Storage, StorageConfig, Table,
        memory_disk::{self, MemoryDisk, WriteDelay},
    },
};
use onrush_types::NodeId;

use crate::{GroupHost, HostError, StoreGroup, StoredGroups, key_space_state::KeySpaceState, recovery::on_disk};

/// A machine's disk, with a part for each of these groups. Others are stored in files.
#[derive(Debug, Clone)]
pub struct SimulatedDisk {
    /// The parts.
    pub parts: BTreeMap<StoreGroup, MemoryDisk>,
    /// How long writes take.
    pub write_delay: WriteDelay,
    /// Settings of the storage.
    pub config: StorageConfig,
}

/// The key of the row that stands for the file with a group's departure.
const DEPARTURE_KEY: &[u8] = b"departure";

impl SimulatedDisk {
    fn part(&self, group: GroupId) -> Option<&MemoryDisk> {
        self.parts.iter().find(|(known, _)| known.id() == group).map(|(_, part)| part)
    }

    /// The storage of a group; none if the group is stored elsewhere.
    pub(crate) fn open(&self, group: GroupId) -> Result<Option<Storage<KeySpaceState>>, HostError> {
        let Some(part) = self.part(group) else { return Ok(None) };
        Ok(Some(memory_disk::open_delayed(part, &self.config, self.write_delay.clone())?))
    }

    /// Makes `node` the only member of a group with this state, as [`install_group`](crate::install_group) does with a
    /// directory.
    ///
    /// # Errors
    /// [`HostError::Storage`] if the disk fails.
    pub fn install_group(
        &self,
        node: NodeId,
        group: StoreGroup,
        state: KeySpace,
        catalog: &mut Catalog,
    ) -> Result<(), HostError> {
        if let Some(part) = self.part(group.id()) {
            let state = on_disk(state, None);
            memory_disk::reset_to_single_voter(part, node, |old| *old = KeySpaceState::new(state))?;
            catalog.groups.insert(group.id().0, GroupRecord { founder: node, is_formed: false });
        }
        Ok(())
    }

    /// Replaces a replica with its departure.
    pub(crate) fn delete(&self, group: GroupId, departure: Departure) {
        if let Some(part) = self.part(group) {
            part.replace();
            part.put_row(Table::Meta, DEPARTURE_KEY.to_vec(), departure.to_string().into_bytes());
        }
    }
}

/// Whether a part has no replica. It may have a departure.
pub fn is_empty(disk: &MemoryDisk) -> bool {
    let mut rows = [Table::Log, Table::Meta, Table::State].into_iter().flat_map(|table| disk.rows(table));
    disk.snapshot().is_none() && rows.all(|(key, _)| key == DEPARTURE_KEY)
}

fn read_departure(disk: &MemoryDisk) -> Option<Departure> {
    let (_, row) = disk.rows(Table::Meta).into_iter().find(|(key, _)| key == DEPARTURE_KEY)?;
    String::from_utf8(row).ok()?.parse().ok()
}

impl StoredGroups {
    /// The groups on this disk, which will also have later ones.
    ///
    /// # Errors
    /// [`HostError::Storage`] if the disk fails.
    pub fn open_simulated(disk: SimulatedDisk) -> Result<Self, HostError> {
        let mut open = BTreeMap::new();
        for (group, _) in disk.parts.iter().filter(|(_, part)| !is_empty(part)) {
            open.extend(disk.open(group.id())?.map(|storage| (group.id(), storage)));
        }
        let departures =
            disk.parts.iter().filter_map(|(group, part)| Some((group.id(), read_departure(part)?))).collect();
        Ok(Self { open, departures, simulated_disk: Some(disk) })
    }
}

/// What a replica knows about its group.
#[derive(Debug, Clone)]
pub struct ReplicaState {
    /// The voters.
    pub voters: Arc<BTreeSet<NodeId>>,
    /// The leader.
    pub leader: Option<NodeId>,
    /// The index of the last applied log entry.
    pub applied_index: u64,
    /// The keys after it.
    pub keys: Arc<KeySpace>,
    /// When the node last left the group, and deleted its former replica.
    pub departure: Option<Departure>,
}

impl StoreGroup {
    /// The id in the reports of replicas.
    pub const fn report_id(self) -> u64 {
        self.id().0
    }
}

impl GroupHost {
    /// What this node's replica of a group knows; none if there is no replica here.
    pub fn replica(&self, group: StoreGroup) -> Option<ReplicaState> {
        let hosted = self.hosted(group.id())?;
        let voters = Arc::clone(&hosted.group.voters().borrow());
        let keys = Arc::clone(&hosted.group.view().borrow());
        let departure = self.stored.lock().departures.get(&group.id()).copied();
        let applied_index = hosted.group.applied_index();
        Some(ReplicaState { voters, leader: hosted.group.leader(), applied_index, keys, departure })
    }
}
