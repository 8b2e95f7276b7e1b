//! Turns one node's data or a backup into a new cluster, after a cluster has lost its quorum or all its nodes.

use std::{path::PathBuf, sync::Arc};

use onrush_catalog::{Catalog, NodeRecord};
use onrush_raft::storage::{self, StorageConfig, StorageOpenError};
use onrush_types::{ClusterId, Label, NodeId, Roles};

use crate::{DataDir, DataDirError, NodeIdentity, catalog_state::CatalogState};

/// Why there is no new cluster.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Dir(#[from] DataDirError),
    /// The Raft storage cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageOpenError),
    /// The directory has no data of a node.
    #[error("{}: this directory does not contain a node of a cluster", .0.display())]
    NoNode(PathBuf),
    /// A backup must not replace a node's data.
    #[error("{}: this is a node of cluster {cluster}; restore into an empty directory", path.display())]
    NotEmpty {
        /// The directory.
        path: PathBuf,
        /// Its cluster.
        cluster: ClusterId,
    },
    /// The backup is of a cluster that was never formed.
    #[error("there is no cluster in this backup")]
    EmptyBackup,
}

/// The first node of a new cluster.
#[derive(Debug, Clone)]
pub struct RecoveredNode {
    /// The node's identity.
    pub identity: NodeIdentity,
    /// Its catalog.
    pub catalog: Arc<Catalog>,
}

/// What a stopped node has of the catalog.
#[derive(Debug, Clone)]
pub struct StoredCatalog {
    /// The node's identity.
    pub identity: NodeIdentity,
    /// The catalog with the whole log applied.
    pub catalog: Arc<Catalog>,
    /// The last log entry: term, leader and index, in the order in which Raft compares them.
    pub log_end: Option<[u64; 3]>,
    /// When the last change was proposed, in milliseconds since 1970, unless the log was cut after it.
    pub last_write_ms: Option<u64>,
}

impl DataDir {
    /// Reads the catalog of the node in this directory. Does not change anything. Blocks on the disk.
    ///
    /// # Errors
    /// [`RecoveryError`].
    pub fn inspect(&self, config: &StorageConfig) -> Result<StoredCatalog, RecoveryError> {
        let identity = self.identity()?.ok_or_else(|| RecoveryError::NoNode(self.path().to_owned()))?;
        let member = storage::read_member::<CatalogState>(&self.raft_dir(identity.node)?, config)?;
        let catalog = Arc::clone(member.state.catalog());
        let last_write_ms = member.last_command.map(|proposal| proposal.at_ms);
        Ok(StoredCatalog { identity, catalog, log_end: member.log_end, last_write_ms })
    }

    /// Makes the node in this directory the only member of a new cluster with this catalog of its old cluster. Other
    /// nodes of the old cluster can join only as new nodes. Blocks on the disk.
    ///
    /// # Errors
    /// [`RecoveryError`].
    pub fn recover(&self, config: &StorageConfig, mut catalog: Catalog) -> Result<RecoveredNode, RecoveryError> {
        let old = self.identity()?.ok_or_else(|| RecoveryError::NoNode(self.path().to_owned()))?;
        let identity = NodeIdentity { cluster: ClusterId::new(), formation: None, replaces: Some(old.cluster), ..old };
        let record = catalog.nodes.get(&identity.node).map(|record| NodeRecord::clone(record));
        let record = record.unwrap_or_else(|| new_record(identity.node, &identity.name));
        catalog.reset_cluster(identity.cluster, NodeRecord { cordoned: false, ..record });
        self.install_catalog(config, identity, catalog)
    }

    /// Makes this empty directory the first node of a new cluster with the catalog of a backup. Tokens are dropped:
    /// they are valid for the old cluster's authority. Blocks on the disk.
    ///
    /// # Errors
    /// [`RecoveryError`].
    pub fn restore(
        &self,
        config: &StorageConfig,
        backup: Catalog,
        name: Label,
    ) -> Result<RecoveredNode, RecoveryError> {
        let (identity, catalog) = self.prepare_restore(backup, name)?;
        self.install_catalog(config, identity, catalog)
    }

    /// As [`restore`](Self::restore), with the catalog on a disk in memory.
    ///
    /// # Errors
    /// [`RecoveryError`].
    #[cfg(feature = "test-util")]
    pub fn restore_in_memory(
        &self,
        disk: &storage::memory_disk::MemoryDisk,
        backup: Catalog,
        name: Label,
    ) -> Result<(), RecoveryError> {
        let (identity, catalog) = self.prepare_restore(backup, name)?;
        storage::memory_disk::reset_to_single_voter(disk, identity.node, |state| *state = CatalogState::new(catalog))?;
        Ok(self.write_identity(&identity)?)
    }

    /// The identity and the catalog of the first node of a restored cluster.
    fn prepare_restore(&self, mut backup: Catalog, name: Label) -> Result<(NodeIdentity, Catalog), RecoveryError> {
        if let Some(identity) = self.identity()? {
            return Err(RecoveryError::NotEmpty { path: self.path().to_owned(), cluster: identity.cluster });
        }
        let old = backup.cluster.as_ref().ok_or(RecoveryError::EmptyBackup)?.id;
        let cluster = ClusterId::new();
        let node = backup.last_node.next();
        backup.tokens.clear();
        backup.reset_cluster(cluster, new_record(node, &name));
        Ok((NodeIdentity { cluster, node, name, formation: None, replaces: Some(old) }, backup))
    }

    /// Replaces the catalog on disk and makes this node its only voter.
    fn install_catalog(
        &self,
        config: &StorageConfig,
        identity: NodeIdentity,
        catalog: Catalog,
    ) -> Result<RecoveredNode, RecoveryError> {
        let replace = |state: &mut CatalogState| *state = CatalogState::new(catalog);
        let state = storage::reset_to_single_voter(&self.raft_dir(identity.node)?, config, identity.node, replace)?;
        // The last step: until then the node does not start, and the command can be repeated.
        self.write_identity(&identity)?;
        Ok(RecoveredNode { identity, catalog: Arc::clone(state.catalog()) })
    }
}

/// The address is corrected when the node starts.
fn new_record(id: NodeId, name: &Label) -> NodeRecord {
    NodeRecord {
        id,
        name: name.clone(),
        peer: "localhost:7071".to_owned(),
        roles: Roles::default(),
        cordoned: false,
        zone: None,
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::Revision;

    use super::*;
    use crate::CatalogStorage;

    #[tokio::test]
    async fn the_end_of_the_log_counts_although_the_catalog_is_behind() {
        let home = tempfile::tempdir().unwrap();
        let dir = DataDir::open(home.path()).unwrap();
        let name = "a".parse().unwrap();
        let identity =
            NodeIdentity { cluster: ClusterId::new(), node: NodeId(1), name, formation: None, replaces: None };
        dir.write_identity(&identity).unwrap();
        let config = StorageConfig::default();
        let mut storage: CatalogStorage = storage::open(&dir.raft_dir(NodeId(1)).unwrap(), &config).unwrap();
        storage.append_blank(7, 0).await.unwrap();
        storage.append_blank(7, 1).await.unwrap();
        drop(storage);
        let node = dir.inspect(&config).unwrap();
        assert_eq!((node.catalog.revision, node.log_end), (Revision(0), Some([7, 1, 1])));
    }
}
