//! The resources of the machine: memory, disk space and CPU time.
//!
//! Knows: control groups, `/proc` and file systems. Does not know: what uses the resources.
mod control_group; // the control groups of this process
mod cpu_time; // the CPU time of a thread
mod deferred_work; // runs work when its thread is idle
mod disk_reserve; // keeps bytes and inodes free for Raft
mod log_limit; // keeps repeated log lines from filling the disk
mod memory_limit; // how much memory this process may use
mod open_files; // the limit of open files; keeps some free for Raft
mod replace_file; // replaces a file atomically
mod sync_dir; // makes the names in a directory durable

pub use self::{
    control_group::ControlGroup,
    cpu_time::thread_cpu_time,
    deferred_work::{defer, run_with_deferred},
    disk_reserve::{DiskLevel, DiskReserve, DiskSpace, Inodes},
    log_limit::LogLimit,
    memory_limit::{MemoryHeadroom, MemoryLimit},
    open_files::{OpenFiles, open_file_limit, raise_open_file_limit},
    replace_file::replace_file,
    sync_dir::sync_dir,
};
