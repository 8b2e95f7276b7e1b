//! Makes the names in a directory durable.

use std::{fs::File, io, path::Path};

/// "Bad file descriptor" on Linux. The standard library has no kind for it.
const EBADF: i32 = 9;

/// Makes created, renamed and deleted names in a directory durable.
///
/// Some network and FUSE file systems refuse to sync a directory. That is not an error: they offer nothing better.
///
/// # Errors
/// The disk's.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    match File::open(dir)?.sync_all() {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput || error.raw_os_error() == Some(EBADF) => Ok(()),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_that_cannot_sync_directories_is_accepted() {
        let proc = Path::new("/proc/self");
        let refusal = File::open(proc).unwrap().sync_all().unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::InvalidInput);
        sync_dir(proc).unwrap();
        sync_dir(&std::env::temp_dir()).unwrap();
        assert!(sync_dir(Path::new("/there is no such folder")).is_err());
    }
}
