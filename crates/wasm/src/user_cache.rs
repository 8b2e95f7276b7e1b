//! Compiled code that all nodes of a user share, so that `onrush dev` compiles nothing twice. Nodes copy the code into
//! their own [cache](crate::code_cache), and never map a file of this folder.
//!
//! An entry is the code followed by a checksum, and appears by a rename, so reading needs no lock. Its name has the
//! digest of the source and the hash of the compiler's version and settings, so other builds can share the folder.

use std::{
    fs::{self, DirBuilder, File, TryLockError},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use onrush_runtime::PrepareError;
use onrush_system::list_surplus;
use sha2::{Digest as _, Sha256};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tracing::{debug, warn};

use crate::code_cache::{create_private, remove_if_exists};

/// Above this size, the least recently used entries are removed.
const MAX_BYTES: u64 = 1 << 30;

const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The place of one artifact's code in the user's cache.
#[derive(Clone)]
pub(crate) struct UserCacheEntry {
    pub(crate) folder: PathBuf,
    /// The file name of the code in a node's cache.
    pub(crate) name: String,
}

impl UserCacheEntry {
    /// Writes the code to `target`: a copy of the entry, or the result of `compile`, which then becomes the entry.
    /// Waits up to `max_wait` for another process that compiles it. A cache that cannot be used only costs time.
    pub(crate) async fn copy_or_compile(
        &self,
        target: &Path,
        max_wait: Duration,
        compile: impl Future<Output = Result<(), PrepareError>>,
    ) -> Result<(), PrepareError> {
        if self.run_blocking(Self::copy_to, target).await.is_ok() {
            return Ok(());
        }
        let _lock = timeout(max_wait, self.lock()).await;
        match self.run_blocking(Self::copy_to, target).await {
            Ok(()) => return Ok(()),
            Err(error) => debug!(name = self.name, %error, "no usable code in the user's cache"),
        }

        compile.await?;
        if let Err(error) = self.run_blocking(Self::copy_from, target).await {
            warn!(folder = %self.folder.display(), %error, "cannot keep compiled code for the next start");
        }
        Ok(())
    }

    async fn run_blocking(&self, copy: fn(&Self, &Path) -> io::Result<()>, file: &Path) -> io::Result<()> {
        let entry = self.clone();
        let file = file.to_owned();
        spawn_blocking(move || copy(&entry, &file)).await?
    }

    /// Entries share a lock by the first digit of their digest, so that lock files never have to be removed. Polls,
    /// because a blocked thread would keep the node from stopping.
    async fn lock(&self) -> io::Result<File> {
        self.create_folder()?;
        let file = create_private(&self.folder.join(format!("{:.1}.lock", self.name)))?;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => sleep(LOCK_POLL_INTERVAL).await,
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }

    fn create_folder(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)
    }

    fn checksum(&self, code: &[u8]) -> [u8; 32] {
        Sha256::new().chain_update(&self.name).chain_update(code).finalize().into()
    }

    fn copy_to(&self, target: &Path) -> io::Result<()> {
        let mut file = File::open(self.folder.join(&self.name))?;
        let metadata = file.metadata()?;
        // The node runs this code unchecked.
        if metadata.uid() != rustix::process::geteuid().as_raw() || metadata.mode() & 0o022 != 0 {
            return Err(io::Error::other("other users can change it"));
        }

        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        let intact = content.split_last_chunk().filter(|(code, checksum)| self.checksum(code) == **checksum);
        let (code, _) = intact.ok_or_else(|| io::Error::other("its checksum is wrong"))?;
        file.set_modified(SystemTime::now()).unwrap_or_else(|error| debug!(%error, "cannot mark code as used"));
        create_private(target)?.write_all(code)
    }

    fn copy_from(&self, source: &Path) -> io::Result<()> {
        let mut content = fs::read(source)?;
        content.extend(self.checksum(&content));

        self.create_folder()?;
        let scratch = self.folder.join(format!("{}.{}.new", self.name, std::process::id()));
        let written = create_private(&scratch)?.write_all(&content);
        if let Err(error) = written.and_then(|()| fs::rename(&scratch, self.folder.join(&self.name))) {
            remove_if_exists(&scratch)?;
            return Err(error);
        }
        evict_oldest(&self.folder, MAX_BYTES)
    }
}

/// Also counts and removes what a killed process has left. Other processes may remove files concurrently.
fn evict_oldest(folder: &Path, max_bytes: u64) -> io::Result<()> {
    let is_code = |path: &Path| path.extension().is_some_and(|extension| extension == "cwasm" || extension == "new");
    list_surplus(folder, max_bytes, is_code).iter().try_for_each(|path| remove_if_exists(path))
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, fs::Permissions, os::unix::fs::PermissionsExt as _};

    use super::*;

    struct TestCache {
        root: tempfile::TempDir,
        compilations: Cell<u32>,
    }

    impl TestCache {
        fn new() -> Self {
            Self { root: tempfile::tempdir().unwrap(), compilations: Cell::new(0) }
        }

        fn entry(&self, name: &str) -> UserCacheEntry {
            UserCacheEntry { folder: self.root.path().join("cache"), name: name.to_owned() }
        }

        /// Gets the code as a new node would. The code is its own name.
        async fn get(&self, name: &str, max_wait: Duration) {
            let target = tempfile::NamedTempFile::new().unwrap();
            let compile = async {
                self.compilations.set(self.compilations.get() + 1);
                tokio::fs::write(target.path(), name).await.unwrap();
                Ok(())
            };
            self.entry(name).copy_or_compile(target.path(), max_wait, compile).await.unwrap();
            assert_eq!(fs::read_to_string(target.path()).unwrap(), name);
        }
    }

    const WAIT: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn concurrent_nodes_compile_once_for_each_build() {
        let cache = TestCache::new();
        tokio::join!(cache.get("a-1.cwasm", WAIT), cache.get("a-1.cwasm", WAIT), cache.get("a-1.cwasm", WAIT));
        assert_eq!(cache.compilations.get(), 1);
        cache.get("a-2.cwasm", WAIT).await;
        cache.get("a-1.cwasm", WAIT).await;
        assert_eq!(cache.compilations.get(), 2);
    }

    #[tokio::test]
    async fn a_damaged_misplaced_or_exposed_entry_is_replaced() {
        let cache = TestCache::new();
        cache.get("a.cwasm", WAIT).await;
        cache.get("b.cwasm", WAIT).await;
        let path = cache.root.path().join("cache/a.cwasm");
        let faults: [&dyn Fn() -> io::Result<()>; 4] = [
            &|| fs::write(&path, ""),
            &|| fs::write(&path, [b"x", &fs::read(&path)?[1..]].concat()),
            &|| fs::copy(path.with_file_name("b.cwasm"), &path).map(drop),
            &|| fs::set_permissions(&path, Permissions::from_mode(0o666)),
        ];
        for fault in faults {
            fault().unwrap();
            cache.compilations.set(0);
            cache.get("a.cwasm", WAIT).await;
            cache.get("a.cwasm", WAIT).await;
            assert_eq!(cache.compilations.get(), 1);
        }
    }

    #[tokio::test]
    async fn a_stuck_process_or_an_unusable_folder_only_costs_a_compilation() {
        let cache = TestCache::new();
        let _lock = cache.entry("a.cwasm").lock().await.unwrap();
        cache.get("a.cwasm", Duration::ZERO).await;
        fs::remove_dir_all(cache.root.path().join("cache")).unwrap();
        fs::write(cache.root.path().join("cache"), "not a folder").unwrap();
        cache.get("a.cwasm", WAIT).await;
        assert_eq!(cache.compilations.get(), 2);
    }

    #[test]
    fn the_least_recently_used_files_are_evicted() {
        let folder = tempfile::tempdir().unwrap();
        let paths = ["a.lock", "b.cwasm.7.new", "c.cwasm", "d.cwasm", "e.cwasm"].map(|name| folder.path().join(name));
        for (seconds, path) in (0..).zip(&paths) {
            fs::write(path, "12345").unwrap();
            File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
        }
        evict_oldest(folder.path(), 2 * onrush_system::BLOCK_BYTES).unwrap();
        assert_eq!(paths.map(|path| path.is_file()), [true, false, false, true, true]);
    }
}
