//! The parts of archives that are in memory: their indexes, and their content in blocks. Both are bounded (LRU), and
//! concurrent misses share one read. The artifact store verifies what is read.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use metrics::Counter;
use moka::{policy::EvictionPolicy, sync::Cache};
use onrush_catalog::{ArtifactError, ArtifactStore, MAX_RANGE_BYTES};
use onrush_invoke::{Body, BodyError};
use onrush_types::{ArtifactRef, Digest};
use tokio::sync::OnceCell;

use crate::{
    archive::{ArchiveIndex, Extent, TRAILER_BYTES, locate_index},
    site::Site,
};

/// A client that reads slowly holds one block.
pub(crate) const BLOCK_BYTES: u64 = MAX_RANGE_BYTES;

const CONTENT_CACHE_BYTES: u64 = 256 << 20;
const INDEX_CACHE_BYTES: u64 = 256 << 20;

/// An estimate of what a site takes in memory for each byte of its index.
const MEMORY_PER_INDEX_BYTE: u64 = 5;

/// An estimate of what a cache takes for an entry, beside its content.
const ENTRY_BYTES: u64 = 256;

struct LoadedSite {
    site: Arc<Site>,
    memory_bytes: u64,
}

pub(crate) struct ArchiveCache {
    pub(crate) artifacts: Arc<dyn ArtifactStore>,
    sites: Cache<Digest, Arc<OnceCell<LoadedSite>>>,
    blocks: Cache<(Digest, Extent), Arc<OnceCell<Bytes>>>,
    read_bytes: Counter,
}

impl ArchiveCache {
    pub(crate) fn new(artifacts: Arc<dyn ArtifactStore>, read_bytes: Counter) -> Arc<Self> {
        let sites = Cache::builder().max_capacity(INDEX_CACHE_BYTES).eviction_policy(EvictionPolicy::lru());
        let sites = sites.weigher(|_, cell: &Arc<OnceCell<LoadedSite>>| {
            entry_weight(cell.get().map_or(0, |loaded| loaded.memory_bytes))
        });
        let blocks = Cache::builder().max_capacity(CONTENT_CACHE_BYTES).eviction_policy(EvictionPolicy::lru());
        let blocks = blocks.weigher(|(_, block): &(Digest, Extent), _| entry_weight(block.size));
        Arc::new(Self { artifacts, sites: sites.build(), blocks: blocks.build(), read_bytes })
    }

    /// # Errors
    /// [`ArtifactError::Rejected`] if the artifact is not a valid archive.
    pub(crate) async fn site(&self, archive: ArtifactRef) -> Result<Arc<Site>, ArtifactError> {
        let cell = self.sites.get_with(archive.digest, Arc::default);
        if let Some(loaded) = cell.get() {
            return Ok(Arc::clone(&loaded.site));
        }
        let site = Arc::clone(&Box::pin(cell.get_or_try_init(|| self.load_site(archive))).await?.site);
        // Weighs the entry again.
        self.sites.insert(archive.digest, cell);
        Ok(site)
    }

    async fn load_site(&self, archive: ArtifactRef) -> Result<LoadedSite, ArtifactError> {
        let invalid = |why: String| ArtifactError::Rejected(format!("assets: {why}"));
        let trailer = self.read(archive, archive.size.saturating_sub(TRAILER_BYTES)..archive.size).await?;
        let extent = locate_index(&trailer, archive.size);
        let extent = extent.ok_or_else(|| invalid("the artifact is not an archive of static files".to_owned()))?;
        let mut json = Vec::new();
        while (json.len() as u64) < extent.size {
            json.extend_from_slice(&self.read(archive, block_at(extent, json.len() as u64).range()).await?);
        }

        let parse = move || {
            let index: ArchiveIndex = serde_json::from_slice(&json).map_err(|error| format!("its index: {error}"))?;
            Site::new(index, extent.at).map_err(|error| error.to_string())
        };
        let site = tokio::task::spawn_blocking(parse).await;
        let site = site.map_err(|error| ArtifactError::Internal(error.to_string()))?.map_err(invalid)?;
        Ok(LoadedSite { site: Arc::new(site), memory_bytes: extent.size * MEMORY_PER_INDEX_BYTE })
    }

    /// A range of a file as a body. Its first block is read now, so that a lost archive gives an error status.
    pub(crate) async fn body(
        self: &Arc<Self>,
        archive: ArtifactRef,
        file: Extent,
        range: Range<u64>,
    ) -> Result<Body, ArtifactError> {
        if range.is_empty() {
            return Ok(Body::empty());
        }
        let first = self.chunk(archive, file, range.clone()).await?;
        if first.len() as u64 == range.end - range.start {
            return Ok(Body::whole(first));
        }

        let chunks = stream::try_unfold((Arc::clone(self), range), move |(cache, rest)| async move {
            if rest.is_empty() {
                return Ok(None);
            }
            let chunk = cache.chunk(archive, file, rest.clone()).await?;
            let rest = rest.start + chunk.len() as u64..rest.end;
            Ok(Some((Frame::data(chunk), (cache, rest))))
        });
        let chunks = chunks.map_err(|error: ArtifactError| BodyError::new(error.code(), error.to_string()));
        Ok(Body::stream(StreamBody::new(chunks)))
    }

    /// The start of a range of a file, up to the end of its block.
    pub(crate) async fn chunk(
        &self,
        archive: ArtifactRef,
        file: Extent,
        range: Range<u64>,
    ) -> Result<Bytes, ArtifactError> {
        let block = block_at(file, range.start);
        let cell = self.blocks.get_with((archive.digest, block), Arc::default);
        let bytes = match cell.get() {
            Some(bytes) => bytes,
            None => Box::pin(cell.get_or_try_init(|| self.read(archive, block.range()))).await?,
        };
        let offset = block.at - file.at;
        Ok(bytes.slice((range.start - offset) as usize..(range.end - offset).min(block.size) as usize))
    }

    /// Reads from the local copy. If that is missing or damaged, another one is pulled.
    async fn read(&self, archive: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        let bytes = match self.artifacts.read_range(archive, range.clone()).await {
            Ok(bytes) => bytes,
            Err(_) => {
                self.artifacts.open(archive).await?;
                self.artifacts.read_range(archive, range.clone()).await?
            }
        };
        if bytes.len() as u64 != range.end - range.start {
            return Err(ArtifactError::Internal(format!("the artifact {} is incomplete", archive.digest)));
        }
        self.read_bytes.increment(bytes.len() as u64);
        Ok(bytes)
    }
}

/// The block of a file that has the byte at `position`.
fn block_at(file: Extent, position: u64) -> Extent {
    let offset = position - position % BLOCK_BYTES;
    Extent { at: file.at + offset, size: (file.size - offset).min(BLOCK_BYTES) }
}

fn entry_weight(content_bytes: u64) -> u32 {
    u32::try_from(content_bytes + ENTRY_BYTES).unwrap_or(u32::MAX)
}
