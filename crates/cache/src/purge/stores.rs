//! Purges of caches that outlive the process, and the file that says which purges they have had.

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use onrush_types::Label;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::{Purges, journal::VersionVector, selection::Selector, subject::CacheSubject};

/// With more items, a set covers the whole namespace. That bounds the time of a scan.
const MAX_SELECTORS: usize = 4_096;

/// A cache on disk.
#[async_trait]
pub trait PurgedStore: Send + Sync {
    /// Removes each entry that matches, so that it stays removed after a crash. One call runs at a time. After an
    /// error or a cancellation, the next call has these purges again.
    ///
    /// # Errors
    /// The disk's. The node then does not confirm the purges.
    async fn remove_purged(&self, purged: &PurgedSet) -> io::Result<()>;
}

/// The purges that a [`PurgedStore`] has not had yet, those that its node has missed included.
pub struct PurgedSet {
    covers_all: bool,
    /// `None` covers the whole namespace. Asked for each entry of a store, where a hash would be most of the cost.
    namespaces: BTreeMap<Label, Option<Vec<Arc<[Selector]>>>>,
}

impl PurgedSet {
    pub(super) fn new(covers_all: bool) -> Self {
        Self { covers_all, namespaces: BTreeMap::new() }
    }

    pub(super) fn insert(&mut self, namespace: &Label, purges: Option<Vec<Arc<[Selector]>>>) {
        let is_small =
            |purges: &Vec<Arc<[Selector]>>| purges.iter().map(|one| one.len()).sum::<usize>() <= MAX_SELECTORS;
        self.namespaces.insert(namespace.clone(), purges.filter(is_small));
    }

    /// Whether anything was purged in a namespace.
    pub fn has_namespace(&self, namespace: &Label) -> bool {
        self.covers_all || self.namespaces.contains_key(namespace)
    }

    /// Whether an entry must be removed.
    pub fn matches(&self, namespace: &Label, subject: &CacheSubject) -> bool {
        match self.namespaces.get(namespace) {
            _ if self.covers_all => true,
            Some(Some(purges)) => purges.iter().flat_map(|one| one.iter()).any(|selector| selector.matches(subject)),
            Some(None) => true,
            None => false,
        }
    }
}

/// The content of the file. The default says that nothing is known, so the caches on disk are emptied.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct SavedState {
    pub(super) contact_ms: u64,
    pub(super) versions: VersionVector,
}

/// The first line of the file, before the hash of the rest.
const FORMAT: &str = "onrush-purges 1 ";

impl SavedState {
    /// The default if the file is missing, damaged or of another format.
    pub(super) async fn load(path: PathBuf) -> Self {
        let text = spawn_blocking(|| std::fs::read_to_string(path)).await.ok().and_then(Result::ok);
        text.as_deref().and_then(Self::decode).unwrap_or_default()
    }

    fn decode(text: &str) -> Option<Self> {
        let (hash, json) = text.strip_prefix(FORMAT)?.split_once('\n')?;
        serde_json::from_str(json).ok().filter(|_| blake3::hash(json.as_bytes()).to_hex().as_str() == hash)
    }

    fn encode(&self) -> io::Result<String> {
        let json = serde_json::to_string(self)?;
        Ok(format!("{FORMAT}{}\n{json}", blake3::hash(json.as_bytes()).to_hex()))
    }
}

impl Purges {
    /// Passes all purges so far to the stores. Concurrent callers share one pass.
    pub(super) async fn purge_stores(&self) -> io::Result<()> {
        let wanted = self.position();
        let mut stored = self.stored.lock().await;
        if *stored >= wanted {
            return Ok(());
        }
        let stores = self.stores.lock().clone();
        if stores.is_empty() {
            *stored = wanted;
            return Ok(());
        }

        let (position, purged) = {
            let journal = self.journal.lock();
            (journal.position, journal.purged_after(*stored))
        };
        for store in stores {
            store.remove_purged(&purged).await?;
        }
        *stored = position;
        Ok(())
    }

    /// Records on disk which purges this node has had, so that it knows after a restart what it has missed, and can
    /// tell other nodes what they have.
    ///
    /// # Errors
    /// The disk's.
    pub async fn save(&self) -> io::Result<()> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let wanted = self.position();
        let mut saved = Arc::clone(&self.saved).lock_owned().await;
        let (position, state) = {
            let journal = self.journal.lock();
            if saved.position >= wanted && journal.contact_ms.abs_diff(saved.contact_ms) < CONTACT_PRECISION_MS {
                return Ok(());
            }
            (journal.position, SavedState { contact_ms: journal.contact_ms, versions: journal.versions() })
        };
        self.purge_stores().await?;

        let path = cluster.file.clone();
        // The lock moves along, so that a cancelled caller lets no second writer in.
        spawn_blocking(move || {
            onrush_system::replace_file(&path, state.encode()?.as_bytes())?;
            *saved = SavedPosition { position, contact_ms: state.contact_ms };
            Ok(())
        })
        .await?
    }
}

/// What the file has.
#[derive(Default)]
pub(super) struct SavedPosition {
    position: u64,
    contact_ms: u64,
}

/// A node without purges writes its file once in this time.
const CONTACT_PRECISION_MS: u64 = 3_600_000;
