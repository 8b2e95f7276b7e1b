//! One unpacked copy of each package and layer, shared by all versions that use it.

use std::{collections::HashMap, sync::Arc, time::Duration};

use onrush_runtime::PrepareError;
use onrush_types::Digest;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Unpacked artifacts by their digests.
pub(crate) struct UnpackCache<T>(Mutex<HashMap<Digest, CacheEntry<T>>>);

struct CacheEntry<T> {
    /// Locked while the artifact is unpacked.
    slot: Arc<Mutex<Option<Arc<T>>>>,
    last_used: Instant,
}

impl<T> Default for UnpackCache<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> UnpackCache<T> {
    /// The copy of an artifact. Blocks, also while another thread unpacks it.
    pub(crate) fn get_or_unpack(
        &self,
        digest: Digest,
        unpack: impl FnOnce() -> Result<T, PrepareError>,
    ) -> Result<Arc<T>, PrepareError> {
        let slot = {
            let mut entries = self.0.lock();
            let new = || CacheEntry { slot: Arc::default(), last_used: Instant::now() };
            Arc::clone(&entries.entry(digest).or_insert_with(new).slot)
        };
        let mut slot = slot.lock();
        match &*slot {
            Some(unpacked) => Ok(Arc::clone(unpacked)),
            None => Ok(Arc::clone(slot.insert(Arc::new(unpack()?)))),
        }
    }

    /// Drops the copy of an artifact if it must not be used again. Its users keep it. Blocks.
    pub(crate) fn discard_if(&self, digest: Digest, is_unusable: impl FnOnce(&T) -> bool) {
        let slot = self.0.lock().get(&digest).map(|entry| Arc::clone(&entry.slot));
        if let Some(slot) = slot {
            slot.lock().take_if(|unpacked| is_unusable(unpacked));
        }
    }

    /// All copies, except those that are being unpacked.
    pub(crate) fn list(&self) -> Vec<(Digest, Arc<T>)> {
        let entries = self.0.lock();
        entries.iter().filter_map(|(digest, entry)| Some((*digest, entry.slot.try_lock()?.clone()?))).collect()
    }

    /// Removes the copies that no version has used for this long. Dropping them deletes their files.
    pub(crate) fn take_unused(&self, unused_for: Duration) -> Vec<Arc<T>> {
        let now = Instant::now();
        let mut entries = self.0.lock();
        let unused = entries.extract_if(|_, entry| {
            // Without another reference to the slot, no thread holds its lock.
            let is_used = Arc::strong_count(&entry.slot) > 1
                || entry.slot.lock().as_ref().is_some_and(|unpacked| Arc::strong_count(unpacked) > 1);
            if is_used {
                entry.last_used = now;
            }
            !is_used && now - entry.last_used >= unused_for
        });
        unused.filter_map(|(_, entry)| entry.slot.lock().take()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_artifact_is_unpacked_once_and_kept_for_a_while_after_its_last_use() {
        const MINUTE: Duration = Duration::from_secs(60);
        let cache = UnpackCache::default();
        let digest = Digest([1; 32]);
        assert!(cache.get_or_unpack(digest, || Err(PrepareError::Failed(String::new()))).is_err());
        let used = cache.get_or_unpack(digest, || Ok("first")).unwrap();
        assert_eq!(*cache.get_or_unpack(digest, || Ok("second")).unwrap(), "first");

        tokio::time::advance(MINUTE).await;
        assert!(cache.take_unused(MINUTE).is_empty());
        drop(used);
        assert!(cache.take_unused(MINUTE).is_empty());
        tokio::time::advance(MINUTE).await;
        assert_eq!(cache.take_unused(MINUTE).len(), 1);
    }
}
