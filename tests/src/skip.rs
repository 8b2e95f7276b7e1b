//! Records that a test, or a part of it, did not run. A test that returns early would otherwise count as passed.
//!
//! `./x test` names a file in `ONRUSH_SKIPS`, and counts and prints its lines: `TEST: REASON`.

use std::{env, fs::OpenOptions, io::Write as _, path::PathBuf, thread};

/// Skips the current test because a tool is missing that `./x test` installs. The caller then returns.
///
/// # Panics
/// If `CI` is `true`: there, every such tool must be installed.
#[track_caller]
pub fn missing_tool(reason: &str) {
    let is_ci = env::var_os("CI").is_some_and(|value| value == "true");
    assert!(!is_ci, "a tool is missing in CI: {reason}; install it in scripts/gate.sh");
    record(reason);
}

/// Skips the current test because the machine lacks something that no package provides, such as a feature of the
/// kernel. Does not fail in CI. The caller then returns.
pub fn unsupported(reason: &str) {
    record(&format!("unsupported: {reason}"));
}

/// Skips the current test because sandboxes do not work: either bubblewrap is missing, or the kernel refuses it.
///
/// # Panics
/// As [`missing_tool`].
#[track_caller]
pub fn no_sandbox(reason: &str) {
    match find_program("bwrap") {
        Some(_) => unsupported(reason),
        None => missing_tool("bubblewrap is not installed"),
    }
}

/// Finds a program in the `PATH` or in `/usr/sbin`, where Debian installs servers.
#[must_use]
pub fn find_program(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&path).chain([PathBuf::from("/usr/sbin")]);
    folders.map(|folder| folder.join(name)).find(|program| program.is_file())
}

fn record(reason: &str) {
    // The test harness names each thread after its test.
    let line = format_line(thread::current().name().unwrap_or("a test"), reason);
    eprint!("skipped {line}");

    let Some(path) = env::var_os("ONRUSH_SKIPS") else { return };
    // A single appending write, so that lines of concurrent tests do not mix.
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("ONRUSH_SKIPS names a writable file");
}

fn format_line(test: &str, reason: &str) -> String {
    format!("{test}: {}\n", reason.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_of_several_lines_is_recorded_as_one() {
        assert_eq!(format_line("calls::retry", "no nginx:\n  not found\n"), "calls::retry: no nginx: not found\n");
    }
}
