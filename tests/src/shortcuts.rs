//! What makes tests faster, but would falsify the benchmarks and the chaos scenarios, which use the same harness.

use std::path::{Path, PathBuf};

/// Names the folder in which nodes share compiled code. An empty value makes a node compile for itself.
pub const CODE_CACHE_VARIABLE: &str = "ONRUSH_CODE_CACHE";

/// Cargo's target directory, if this program is a test. Cargo runs those from `TARGET/PROFILE/deps`.
fn target_of_test() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let folder = program.parent().filter(|folder| folder.ends_with("deps"))?;
    folder.ancestors().nth(2).map(Path::to_owned)
}

pub(crate) fn is_test() -> bool {
    target_of_test().is_some()
}

/// Where the nodes of all tests share compiled code.
pub(crate) fn code_cache() -> Option<PathBuf> {
    Some(target_of_test()?.join("tmp/compiled-code"))
}

/// Shortens graceful stops, unless a test has a table `[tune.node]` of its own.
pub(crate) fn with_quick_stop(settings: &str) -> String {
    if is_test() && !settings.contains("tune.node") {
        format!("{settings}\n[tune.node]\ndrain-notice = '500ms'\n")
    } else {
        settings.to_owned()
    }
}
