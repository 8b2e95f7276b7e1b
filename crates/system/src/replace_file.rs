//! Replaces a file so that a crash leaves its old or its new content.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
};

use crate::sync_dir;

/// Writes and syncs `PATH.new`, renames it to `path`, and syncs the directory.
///
/// # Errors
/// The disk's.
pub fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    drop(file);

    fs::rename(&temporary, path)?;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    sync_dir(dir.unwrap_or(Path::new(".")))
}
