//! Sets up the process, and runs a command.
//!
//! This crate is optimised for speed. Code belongs in `onrush-cli`, which compiles faster.
#[cfg(target_env = "gnu")]
mod static_resolver; // name resolution without shared libraries

use std::process::ExitCode;

/// mimalloc is fastest for many small allocations on many threads.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // An internal command that runs at each start of a program. It comes first, because calls wait for it.
    if std::env::args_os().nth(1).is_some_and(|command| command == onrush_sandbox::INIT_ARGUMENT) {
        return onrush_sandbox::run_init();
    }
    // The allocator requests huge pages. In a burst of connections, each small buffer would then cost the clearing of
    // 2 MiB (measured: half of the time of the thread that serves sockets), and an idle node would need a third more
    // memory. If the kernel refuses to disable them, the node is slower, but works.
    let _refused = rustix::thread::disable_transparent_huge_pages(true).is_err();
    // The unit grants the right to bind low ports. Programs must not inherit it, and bubblewrap refuses to start with
    // it. Capabilities are per thread, so this precedes all threads. Only kernels without ambient capabilities refuse.
    rustix::thread::clear_ambient_capability_set().ok();
    #[cfg(target_env = "gnu")]
    if cfg!(target_feature = "crt-static") {
        static_resolver::use_built_in_services();
    }
    onrush_cli::run()
}
