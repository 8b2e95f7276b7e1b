//! Files that only their owner can read.

use std::{
    fs::{self, OpenOptions, Permissions},
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

use onrush_system::sync_dir;

use crate::TrustError;

/// Writes a file with mode 0600 atomically and durably: a temporary file is synced and renamed, then the directory is
/// synced.
pub(crate) fn write_private_file(file: &Path, content: &[u8]) -> Result<(), TrustError> {
    let temporary = file.with_extension("tmp");
    let write = || -> io::Result<()> {
        let mut to = OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(&temporary)?;
        // The mode above applies to new files only.
        to.set_permissions(Permissions::from_mode(0o600))?;
        to.write_all(content)?;
        to.sync_all()?;
        fs::rename(&temporary, file)?;
        file.parent().map_or(Ok(()), sync_dir)
    };
    write().map_err(|error| TrustError { what: "writing a secret file", why: format!("{}: {error}", file.display()) })
}
