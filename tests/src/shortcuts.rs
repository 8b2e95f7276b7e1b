//! What makes tests faster. The benchmarks and the chaos scenarios use parts of the same harness, and go without.

use std::{path::PathBuf, sync::LazyLock};

use cargo_metadata::MetadataCommand;

/// Names the folder in which nodes share compiled code. An empty value makes a node compile for itself.
pub const CODE_CACHE_VARIABLE: &str = "ONRUSH_CODE_CACHE";

/// Where the nodes of all tests share compiled code.
pub(crate) static CODE_CACHE: LazyLock<PathBuf> = LazyLock::new(|| {
    let workspace = MetadataCommand::new().current_dir(env!("CARGO_MANIFEST_DIR")).no_deps().exec();
    workspace.expect("cargo names its target directory").target_directory.join("tmp/compiled-code").into()
});

/// Shortens graceful stops, unless a test has a table `[tune.node]` of its own.
pub(crate) fn with_quick_stop(settings: &str) -> String {
    if settings.contains("tune.node") {
        settings.to_owned()
    } else {
        format!("{settings}\n[tune.node]\ndrain-notice = '500ms'\n")
    }
}
