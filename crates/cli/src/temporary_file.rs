//! Files that replace an existing file only once they are complete.

use std::{fs::Permissions, io, os::unix::fs::PermissionsExt as _, path::Path};

use tempfile::{Builder, NamedTempFile};

/// Creates a temporary file in the folder of `target`. `persist` renames it to `target`; otherwise it is deleted when
/// it is dropped. Its name is unique, so that two commands never write to the same file.
pub(crate) fn create_beside(target: &Path, mode: u32) -> io::Result<NamedTempFile> {
    let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    Builder::new().prefix("onrush-").suffix(".part").permissions(Permissions::from_mode(mode)).tempfile_in(folder)
}
