//! Interfaces that a simulation replaces: the network ([`Network`]), and the wall clock with randomness
//! ([`WallClock`], [`Entropy`]). The store of Raft's log has openraft's own traits, and tests pause tokio's clock.
//! Besides, [`defer`] defers work until after a reply, [`MemoryLimit`] tells how much memory the process may use,
//! [`DiskReserve`] keeps a part of the disk free, [`NameCache`] survives slow name servers, [`LogLimit`] bounds
//! repeated log lines, and [`sync_dir`] makes the names in a directory durable.
//!
//! Knows: sockets, the operating system's clock, disks and control groups. Does not know: any protocol.
mod clock;
mod control_group;
mod deferred_work;
mod disk_reserve;
mod log_limit;
mod memory_limit;
mod name_cache;
mod net;
mod sync_dir;

pub use self::{
    clock::{Entropy, OsEntropy, SystemClock, WallClock},
    control_group::ControlGroup,
    deferred_work::{defer, run_with_deferred},
    disk_reserve::{DiskReserve, DiskSpace},
    log_limit::LogLimit,
    memory_limit::{MemoryHeadroom, MemoryLimit},
    name_cache::NameCache,
    net::{Connection, DatagramSocket, Listener, Network, Stream, TokioNetwork},
    sync_dir::sync_dir,
};
