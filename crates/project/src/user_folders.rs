//! The user's folders, as the XDG base directory specification defines them.

use std::{env, path::PathBuf};

/// The folder in `variable`, or else `default` in the home directory. Empty and relative values count as unset.
pub fn find_user_folder(variable: &str, default: &str) -> Option<PathBuf> {
    read_absolute_path(variable).or_else(|| Some(read_absolute_path("HOME")?.join(default)))
}

/// Where `dev` and `serve` keep compiled code for later starts.
pub fn code_cache_folder() -> Option<PathBuf> {
    Some(find_user_folder("XDG_CACHE_HOME", ".cache")?.join("onrush/compiled"))
}

/// Where the nodes of `start` share compiled code. Tests set it, because they start hundreds on one machine.
pub fn shared_code_folder() -> Option<PathBuf> {
    read_absolute_path("ONRUSH_CODE_CACHE")
}

fn read_absolute_path(variable: &str) -> Option<PathBuf> {
    env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}
