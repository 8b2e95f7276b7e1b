//! Which blobs are the content of objects: a list of all metadata, page by page.

use std::{collections::BTreeSet, sync::Arc};

use futures::{
    FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use onrush_blobs::{BlobReference, BlobReferences, ReferenceStream};
use onrush_catalog::ArtifactError;
use onrush_kv::{AllEntries, KeyValueStore, StoreError};
use onrush_types::Digest;

use crate::metadata::content_of;

/// The objects of all stores.
pub(crate) struct ContentReferences {
    pub(crate) metadata: Arc<dyn KeyValueStore>,
    pub(crate) has_metadata: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl BlobReferences for ContentReferences {
    fn list(&self) -> ReferenceStream {
        // The store refreshes the catalog before it lists, so this is not outdated.
        if !(self.has_metadata)() {
            return stream::empty().boxed();
        }
        let pages = stream::try_unfold(AllEntries::new(Arc::clone(&self.metadata)), next_references);
        pages.map_err(|error| ArtifactError::Unavailable(error.to_string())).boxed()
    }

    fn find_names(&self, mut digests: BTreeSet<Digest>) -> BoxFuture<'static, Result<Vec<String>, ArtifactError>> {
        let mut entries = AllEntries::new(Arc::clone(&self.metadata));
        let names = async move {
            let mut names = Vec::new();
            while !digests.is_empty()
                && let Some((store, page)) = entries.next_page().await?
            {
                for (key, entry) in page {
                    if digests.remove(&content_of(&entry)?.digest) {
                        names.push(format!("{store}/{key}"));
                    }
                }
            }
            Ok(names)
        };
        names.map_err(|error: StoreError| ArtifactError::Unavailable(error.to_string())).boxed()
    }

    /// An upload copies its content itself, without a list of all objects.
    fn changes(&self) -> BoxStream<'static, ()> {
        stream::pending().boxed()
    }
}

async fn next_references(mut entries: AllEntries) -> Result<Option<(Vec<BlobReference>, AllEntries)>, StoreError> {
    let Some((_, page)) = entries.next_page().await? else { return Ok(None) };
    let reference = |entry| Ok(BlobReference { artifact: content_of(entry)?, is_newest: false });
    let references = page.iter().map(|(_, entry)| reference(entry)).collect::<Result<Vec<_>, StoreError>>()?;
    Ok(Some((references, entries)))
}
