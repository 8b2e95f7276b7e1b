//! The resources of the machine (memory, disk space and CPU time), and the means to limit and share their use.
//!
//! Knows: control groups, `/proc` and file systems. Does not know: what uses the resources.
mod byte_budget; // limits the memory of many holders together
mod cache_folder; // measures and trims caches on disk
mod call_activity; // whether calls compete for the cores
mod control_group; // the control groups of this process
mod cores; // how many cores this process may use
mod cpu_time; // the CPU time of a thread or process
mod deferred_work; // runs work when its thread is idle
mod disk_reserve; // keeps bytes and inodes free for Raft
mod flights; // concurrent callers share one piece of work
mod gcra_table; // rate limits, with a bounded state for each caller
mod log_limit; // keeps repeated log lines from filling the disk
mod memory_limit; // how much memory this process may use
mod merge_sorted; // merges long streams in little memory
mod open_files; // the limit of open files; keeps some free for Raft
mod replace_file; // replaces a file atomically
mod sync_dir; // makes the names in a directory durable
mod turn_queue; // keeps floods of cheap work out of the run queue

pub use self::{
    byte_budget::{ByteBudget, ByteLease},
    cache_folder::{BLOCK_BYTES, list_surplus, measure_folder},
    call_activity::{has_busy_calls, set_busy_calls},
    control_group::ControlGroup,
    cores::available_cores,
    cpu_time::{process_cpu_time, thread_cpu_time},
    deferred_work::{defer, run_with_deferred},
    disk_reserve::{DiskLevel, DiskReserve, DiskSpace, Inodes},
    flights::{Flight, Flights},
    gcra_table::{GcraTable, RateQuota},
    log_limit::LogLimit,
    memory_limit::{MemoryHeadroom, MemoryLimit},
    merge_sorted::merge_sorted,
    open_files::{OpenFiles, open_file_limit, raise_open_file_limit},
    replace_file::replace_file,
    sync_dir::sync_dir,
    turn_queue::TurnQueue,
};
