//! Bounds what a process may allocate if its program has no control group.
#![allow(unsafe_code, reason = "sets the limit in the new process, before it becomes the program")]

use std::{io, os::unix::process::CommandExt as _, process::Command};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Limits the data of the process that `command` starts or becomes. The limit must not hold for this process: its
/// allocator may have reserved more already, and then it could not start another one.
pub(crate) fn limit_data(command: &mut Command, bytes: u64) {
    let set_limit = move || {
        // The node's own limit may be lower.
        let limit = Some(getrlimit(Resource::Data).maximum.map_or(bytes, |maximum| maximum.min(bytes)));
        setrlimit(Resource::Data, Rlimit { current: limit, maximum: limit }).map_err(io::Error::from)
    };
    // SAFETY: Between fork and exec, only functions that are safe in signal handlers may run. These are two system
    // calls, and nothing allocates.
    unsafe { command.pre_exec(set_limit) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_has_reserved_more_can_start_a_limited_one() {
        let reserved = std::hint::black_box(Vec::<u8>::with_capacity(1 << 30));
        let mut command = Command::new("sh");
        limit_data(command.args(["-c", "ulimit -d"]), 64 << 20);
        let output = command.output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), "65536\n");
        drop(reserved);
    }
}
