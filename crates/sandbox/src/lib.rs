//! Isolation of programs from their host, in layers.
//!
//! Bubblewrap starts a program in namespaces of its own, with the files that it may see. The init process inside is
//! this executable again ([`run_init`]): it drops the remaining privileges, applies landlock and seccomp, and becomes
//! the program. A control group limits what the program uses. Each layer is probed once, when the node starts,
//! because kernel versions do not tell what works in this container.
//!
//! A program has no network but loopback. Its Runtime API listens inside the sandbox, on a socket that the init process
//! creates there and passes to the node: a socket stays in the network namespace in which it was created, so no process
//! has to forward bytes. The same holds for the addresses that stand for the hosts of `egress`. For HTTP servers it is
//! the other way round: the init process stays and passes connections to the server's port.
//!
//! Reasons and alternatives: `docs/internals/design/programs.md`.
//!
//! Knows: the kernel's means of isolation, and what a process tree uses. Does not know: packages, images and calls.
mod bubblewrap; // which files a program sees
mod cgroups; // limits of memory, processes and processor time
mod command_streams; // pipes and terminals of one-off commands; unsafe
mod config;
mod confinement; // the layers that the operator requires, and that the host has
mod data_limit; // bounds allocations without a control group; unsafe
mod disposable; // the usual places for temporary files, caches and logs
mod egress_addresses; // how a program sees the hosts of `egress`
mod etc_files; // the files of /etc that a sandbox has for itself
mod first_process; // signals, and programs that are process 1; unsafe
mod image_root; // makes an image the root of a sandbox
mod init; // what runs inside the sandbox before the program and, for a server, beside it
mod init_process; // the node's side of it
mod landlock;
mod launch; // one process, from its sandbox to the running program
mod privileges; // how the init process gives them up
mod probe; // which layers this host supports
mod process_tree; // a process and its descendants
mod protocol; // messages between the node and the init process
mod read_only_image; // what calls may write in an image; unsafe
mod sandbox; // what all processes of a version have in common
mod seccomp;
mod start_clock; // what a start takes
mod writable_layer; // the files that a program changes, in memory

pub use self::{
    command_streams::{CommandStreams, NodeStreams},
    config::Config,
    confinement::{Confinement, Isolation, MissingLayer, missing_sandbox_layers},
    disposable::{DISPOSABLE_FOLDERS, find_disposable, is_disposable, is_of_tools},
    egress_addresses::{EgressDestination, PATTERN_ADDRESS},
    etc_files::network_files,
    init::{TEMPORARY_FOLDERS, find_shell_exit_code, run_init, to_exit_code},
    launch::{EgressListener, Launch, ProgramHandle, RunningProgram, WrittenFolder},
    process_tree::{ProcessTree, ThreadTimes, is_alive},
    read_only_image::WritableImagePaths,
    sandbox::{
        DEPENDENCIES_ROOT, ENGINE_CACHE, ENGINE_PATH, Sandbox, SandboxEngine, SandboxError, SandboxFiles, SandboxImage,
        TASK_ROOT,
    },
    start_clock::{StartClock, StartCost, bound_own_time},
    writable_layer::{WritablePath, WritablePaths},
};

/// The argument that makes the node's executable call [`run_init`] and nothing else.
pub const INIT_ARGUMENT: &str = "confine";

/// The executable that only calls [`run_init`]. The node's own executable works too, but takes some milliseconds
/// longer to start.
pub const INIT_EXECUTABLE: &str = "onrush-confine";
