use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;

use super::*;
use crate::{
    raft_types::TypeConfig,
    storage::{LogStore, StateStore, open},
};

struct OnDisk;
struct InMemory;

impl StoreBuilder<TypeConfig<Counter>, LogStore<Counter>, StateStore<Counter>, TempDir> for OnDisk {
    async fn build(
        &self,
    ) -> Result<(TempDir, LogStore<Counter>, StateStore<Counter>), StorageError<TypeConfig<Counter>>> {
        let dir = TempDir::new().unwrap();
        let storage = open(&dir.path().join("raft"), &StorageConfig::default()).unwrap();
        Ok((dir, storage.log, storage.state))
    }
}

impl StoreBuilder<TypeConfig<Counter>, LogStore<Counter>, StateStore<Counter>, ()> for InMemory {
    async fn build(&self) -> Result<((), LogStore<Counter>, StateStore<Counter>), StorageError<TypeConfig<Counter>>> {
        let storage = open_memory(&MemoryDisk::new());
        Ok(((), storage.log, storage.state))
    }
}

#[tokio::test]
async fn the_storage_on_disk_passes_openrafts_suite() {
    Suite::test_all(OnDisk).await.unwrap();
}

#[tokio::test]
async fn the_storage_in_memory_passes_openrafts_suite() {
    Suite::test_all(InMemory).await.unwrap();
}
