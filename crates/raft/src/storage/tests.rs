//! What the storage guarantees, on a real disk and on one in memory.
mod acknowledged; // what was acknowledged survives a power cut at any moment
mod crash; // what a crash or a power cut leaves
mod damage; // a disk that has lost or changed something is refused
mod directory; // who may open a directory
mod log_reads;
mod snapshots;
mod suite; // openraft's own tests

use openraft::{
    entry::RaftEntry as _,
    storage::{RaftLogStorageExt as _, RaftStateMachine as _},
};

use super::{StorageConfig, memory_disk, memory_disk::MemoryDisk};
use crate::{
    counter::{Addition, Counter},
    logged_commands::LoggedCommands,
    raft_types::{Entry, EntryPayload, LeaderId, LogId},
};

type CounterEntry = Entry<Counter>;
type CounterStorage = super::Storage<Counter>;

fn open_memory(disk: &MemoryDisk) -> CounterStorage {
    memory_disk::open(disk, &StorageConfig::default()).unwrap()
}

/// Does not wait for another process.
fn without_lock_wait() -> StorageConfig {
    StorageConfig { lock_wait: std::time::Duration::ZERO, ..StorageConfig::default() }
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id: 1 }, index)
}

fn blank(term: u64, index: u64) -> CounterEntry {
    CounterEntry::new_blank(log_id(term, index))
}

/// An entry of term 1 that adds these amounts. Each addition is a request of its own.
fn additions(index: u64, amounts: &[u64]) -> CounterEntry {
    let requests = index * 1_000..;
    let commands: Vec<_> =
        requests.zip(amounts).map(|(request, amount)| Addition { request, amount: *amount }).collect();
    CounterEntry { log_id: log_id(1, index), payload: EntryPayload::Normal(LoggedCommands::encode(&commands).unwrap()) }
}

/// Appends entries and applies them, like a leader with a quorum.
async fn commit(storage: &mut CounterStorage, entries: Vec<CounterEntry>) -> Vec<Vec<u64>> {
    storage.log.blocking_append(entries.clone()).await.unwrap();
    storage.state.apply_entries(entries).await.unwrap()
}

fn total(storage: &CounterStorage) -> u64 {
    storage.view.borrow().total
}
