//! The results and masters that this node owns: a bounded cache on disk, outside of Raft, quotas and backups.
//!
//! Nothing is synced, since each file has a checksum and can be made again.

mod file; // names and format
mod index; // which files exist, and which go first (pure)

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use moka::sync::Cache;
use onrush_cache::{CacheSubject, PurgedSet, PurgedStore};
use onrush_catalog::Catalog;
use onrush_system::{DiskReserve, DiskSpace, sync_dir};
use parking_lot::Mutex;
use tokio::{sync::OnceCell, task::spawn_blocking, time::Instant};
use tracing::{debug, warn};

pub(crate) use self::file::{FileKey, SourceKey, Variant};
use self::index::Index;
use crate::{job::Picture, metrics::set_cache_bytes};

/// On a small disk, the cache has at most a tenth.
const MAX_BYTES: u64 = 4 << 30;

/// Files that were not used for this long are removed, so that deleted photos do not linger.
const MAX_IDLE: Duration = Duration::from_secs(24 * 3_600);

/// For the files that were used within the last minute, of which masters are the largest.
const MEMORY_BYTES: u64 = 64 << 20;

/// The cache of one node.
pub struct ResultStore {
    directory: PathBuf,
    reserve: DiskReserve,
    /// Read from the directory at its first use.
    index: OnceCell<Mutex<Index>>,
    /// Valid only for files in the index.
    recent: Cache<FileKey, Picture>,
}

impl ResultStore {
    /// The directory is created with the first result.
    pub fn new(directory: PathBuf, reserve: DiskReserve) -> Arc<Self> {
        let recent = Cache::builder()
            .max_capacity(MEMORY_BYTES)
            .eviction_policy(moka::policy::EvictionPolicy::lru())
            .weigher(|_, picture: &Picture| picture.weight())
            .time_to_idle(Duration::from_secs(60))
            .build();
        Arc::new(Self { directory, reserve, index: OnceCell::new(), recent })
    }

    /// `None` also if the file is missing or damaged.
    pub(crate) async fn get(&self, key: &FileKey) -> Option<Picture> {
        let index = self.index().await;
        if !index.lock().mark_used(key, Instant::now()) {
            return None;
        }
        if let Some(picture) = self.recent.get(key) {
            return Some(picture);
        }

        let directory = self.directory.clone();
        let wanted = key.clone();
        match run_blocking(move || file::read(&directory, &wanted)).await {
            Ok(picture) => {
                self.recent.insert(key.clone(), picture.clone());
                Some(picture)
            }
            Err(error) => {
                debug!(file = %key, %error, "cannot read a stored picture, making it again");
                self.remove_files(|index| index.remove_all(vec![key.clone()])).await.ok();
                None
            }
        }
    }

    pub(crate) async fn count(&self, source: &SourceKey) -> usize {
        self.index().await.lock().count(source)
    }

    /// A result that cannot be written still counts as a variant, and is served while it is in memory.
    pub(crate) async fn put(&self, key: FileKey, picture: Picture, subject: CacheSubject) {
        let index = self.index().await;
        let size = picture.content.len() as u64;
        self.recent.insert(key.clone(), picture.clone());

        let directory = self.directory.clone();
        let reserve = self.reserve;
        let name = key.clone();
        let about = subject.clone();
        let written = run_blocking(move || {
            fs::create_dir_all(&directory)?;
            let space = DiskSpace::of(&directory);
            if reserve.allows(space, size) {
                file::write(&directory, &name, &picture, about)?;
            }
            Ok(space)
        });
        let space = written.await.inspect_err(|error| debug!(file = %key, %error, "cannot store a picture"));
        index.lock().insert(key, size, subject, Instant::now());

        let capacity = space.ok().flatten().map_or(MAX_BYTES, |space| MAX_BYTES.min(space.total / 10));
        // A tenth more than necessary, so that the index is rarely sorted.
        let evict = |index: &mut Index| if index.weight() > capacity { index.evict(capacity / 10 * 9) } else { vec![] };
        self.remove_files(evict).await.ok();
    }

    pub(crate) async fn remove_source(&self, source: &SourceKey) {
        self.remove_files(|index| index.remove_where(|key, _| key.source == *source)).await.ok();
    }

    /// Removes the results that a function has made of a source itself.
    pub(crate) async fn remove_anonymous(&self, source: &SourceKey) {
        let keys = self.index().await.lock().anonymous_files(|own| own == source);
        self.remove_files(|index| index.remove_all(keys)).await.ok();
    }

    /// Removes the files of removed functions and the idle ones, and gives way on a disk that is filling up.
    pub(crate) async fn sweep(&self, catalog: &Catalog) {
        self.recent.run_pending_tasks();
        let directory = self.directory.clone();
        let space = spawn_blocking(move || DiskSpace::of(&directory)).await.ok().flatten();
        let is_disk_low = !self.reserve.allows(space, 0);
        let now = Instant::now();
        let removed = self.remove_files(|index| {
            let mut removed = index.remove_where(|key, used| {
                now.saturating_duration_since(used) > MAX_IDLE || !catalog.functions.contains_key(&key.source.function)
            });
            if is_disk_low {
                removed.extend(index.evict(index.weight() / 2));
            }
            removed
        });
        if let Err(error) = removed.await {
            warn!(%error, "cannot remove stored pictures");
        }
    }

    /// Deletes the files that `select` takes out of the index.
    async fn remove_files(&self, select: impl FnOnce(&mut Index) -> Vec<FileKey>) -> io::Result<()> {
        let keys = {
            let mut index = self.index().await.lock();
            let keys = select(&mut index);
            set_cache_bytes(index.bytes());
            keys
        };
        keys.iter().for_each(|key| self.recent.invalidate(key));
        self.delete(keys).await
    }

    async fn delete(&self, keys: Vec<FileKey>) -> io::Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let directory = self.directory.clone();
        run_blocking(move || {
            let mut outcome = Ok(());
            for key in keys {
                outcome = outcome.and(ignore_missing(fs::remove_file(directory.join(key.to_string()))));
            }
            outcome.and(ignore_missing(sync_dir(&directory)))
        })
        .await
    }

    async fn index(&self) -> &Mutex<Index> {
        let load = || async {
            let directory = self.directory.clone();
            let now = Instant::now();
            Mutex::new(spawn_blocking(move || load_index(&directory, now)).await.unwrap_or_default())
        };
        self.index.get_or_init(load).await
    }
}

#[async_trait]
impl PurgedStore for ResultStore {
    /// A purge of one result removes everything that was made from its source. What a function has made itself, such
    /// as a card, may show any photo, so each purge in its namespace removes it.
    async fn remove_purged(&self, purged: &PurgedSet) -> io::Result<()> {
        let keys = {
            let index = self.index().await.lock();
            let mut keys = index.files_of_sources(|namespace, subject| purged.matches(namespace, subject));
            keys.extend(index.anonymous_files(|source| purged.has_namespace(&source.function.namespace)));
            keys
        };
        // The files go first: after a failure, the next attempt finds them in the index.
        self.delete(keys.clone()).await?;
        self.remove_files(|index| index.remove_all(keys)).await
    }
}

/// Removes the files that it cannot read.
fn load_index(directory: &Path, now: Instant) -> Index {
    let mut index = Index::default();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        match file::describe(&path) {
            Some((key, size, subject)) => index.insert(key, size, subject, now),
            None => fs::remove_file(&path).unwrap_or_else(|error| debug!(?path, %error, "cannot remove a file")),
        }
    }
    index
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Ok(()),
        _ => Err(error),
    })
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    spawn_blocking(work).await?
}

#[cfg(test)]
mod tests {
    use onrush_types::{FunctionName, Label};

    use super::*;

    async fn put_one(store: &ResultStore) -> (FileKey, Picture) {
        let name: Label = "web".parse().unwrap();
        let subject = CacheSubject::new(&name);
        let source = SourceKey { function: FunctionName::new(Label::default_namespace(), name), digest: [7; 32] };
        let key = source.file(Variant::of(None));
        let picture = Picture::new(&key, "image/png".to_owned(), "pixels".into());
        store.put(key.clone(), picture.clone(), subject).await;
        (key, picture)
    }

    #[tokio::test]
    async fn a_file_that_is_cut_or_missing_is_a_miss_and_foreign_files_go() {
        let directory = tempfile::tempdir().unwrap();
        let open = || ResultStore::new(directory.path().to_owned(), DiskReserve::default());
        let (key, picture) = put_one(&open()).await;
        let path = directory.path().join(key.to_string());
        let foreign = directory.path().join("foreign");
        fs::write(&foreign, "?").unwrap();
        assert_eq!(open().get(&key).await, Some(picture));
        assert!(!foreign.try_exists().unwrap());

        let indexed = open();
        assert_eq!(indexed.count(&key.source).await, 1);
        let content = fs::read(&path).unwrap();
        fs::write(&path, &content[..content.len() - 1]).unwrap();
        assert_eq!(open().get(&key).await, None);
        assert!(!path.try_exists().unwrap());
        assert_eq!((indexed.get(&key).await, indexed.count(&key.source).await), (None, 0));
    }

    #[tokio::test]
    async fn a_result_that_cannot_be_written_is_served_from_memory_and_counts() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let store = ResultStore::new(file.path().join("results"), DiskReserve::default());
        let (key, picture) = put_one(&store).await;
        assert_eq!((store.get(&key).await, store.count(&key.source).await), (Some(picture), 1));

        store.sweep(&Catalog::default()).await;
        assert_eq!(store.get(&key).await, None, "its function is not in the catalog");
    }
}
