//! The folder in which the processes of a version share compiled code. Only the engine writes there, but a script can
//! make it compile and store without end.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    time::Duration,
};

use onrush_system::measure_folder;
use tempfile::TempDir;
use tokio::{
    sync::{Mutex, Notify},
    task::spawn_blocking,
};
use tracing::warn;

/// The limit is this, plus a multiple of the script's files. A small script needs 4 MiB.
const BASE_BYTES: u64 = 32 << 20;
const BYTES_PER_SOURCE_BYTE: u64 = 8;

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct EngineCache {
    folder: TempDir,
    limit: u64,
    /// Held for the one process that measures the folder for all.
    watch: Mutex<()>,
    emptied: Notify,
}

impl EngineCache {
    /// `source` is the folder of the script. Blocks.
    pub(super) fn new(folder: TempDir, source: &Path) -> io::Result<Self> {
        // A sandbox may have another user. The folder above keeps other users of the host out.
        fs::set_permissions(&folder, Permissions::from_mode(0o777))?;
        let limit = BASE_BYTES + BYTES_PER_SOURCE_BYTE * measure_folder(source);
        Ok(Self { folder, limit, watch: Mutex::default(), emptied: Notify::new() })
    }

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Waits until the folder was emptied because it exceeded its limit, and returns that as a reason. Each process
    /// must end then, because the files that it has open would keep their space.
    pub(crate) async fn wait_until_emptied(&self) -> String {
        tokio::select! {
            () = self.emptied.notified() => {}
            () = self.empty_when_full() => self.emptied.notify_waiters(),
        }
        format!("it made its engine store more than {} MiB, as by importing generated modules", self.limit >> 20)
    }

    async fn empty_when_full(&self) {
        let _watch = self.watch.lock().await;
        // Also at the start, or short processes could fill it one after another.
        loop {
            let folder = self.path().to_owned();
            if spawn_blocking(move || measure_folder(&folder)).await.is_ok_and(|bytes| bytes > self.limit) {
                break;
            }
            tokio::time::sleep(INTERVAL).await;
        }
        let folder = self.path().to_owned();
        if let Ok(Err(error)) = spawn_blocking(move || empty_folder(&folder)).await {
            warn!(%error, "cannot empty the cache of a script's engine");
        }
    }
}

/// The folder itself stays, because sandboxes mount it.
fn empty_folder(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use onrush_system::BLOCK_BYTES;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_cache_is_emptied_and_ends_all_its_processes() {
        let source = tempfile::tempdir().unwrap();
        let cache = EngineCache::new(tempfile::tempdir().unwrap(), source.path()).unwrap();
        fs::create_dir(cache.path().join("a")).unwrap();
        let file = fs::File::create(cache.path().join("a/b")).unwrap();
        file.set_len(BASE_BYTES - BLOCK_BYTES).unwrap();
        let mut waiting = std::pin::pin!(cache.wait_until_emptied());
        assert!(tokio::time::timeout(3 * INTERVAL, &mut waiting).await.is_err());

        file.set_len(BASE_BYTES).unwrap();
        let both = async { tokio::join!(cache.wait_until_emptied(), waiting) };
        let (first, second) = tokio::time::timeout(3 * INTERVAL, both).await.unwrap();
        assert!(first.contains("more than 32 MiB") && first == second, "{first}");
        assert_eq!(fs::read_dir(cache.path()).unwrap().count(), 0);
    }
}
