//! The executable of the engine `v8`, so that no test downloads it.

use std::{env, path::PathBuf};

use crate::skip;

/// The pinned Deno, which nodes also find by the same variable. Without it, the current test is skipped.
pub fn find() -> Option<PathBuf> {
    let found = env::var_os("ONRUSH_DENO").filter(|path| !path.is_empty()).map(PathBuf::from);
    if found.is_none() {
        skip::missing_tool("ONRUSH_DENO does not name the Deno of tests/programs/deno.txt");
    }
    found
}
