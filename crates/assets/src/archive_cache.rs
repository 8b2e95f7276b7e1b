//! The parts of archives that are in memory: their indexes, and their content in blocks. Both are bounded, and
//! concurrent misses share one read. The artifact store verifies what is read.

mod indexes; // reads the indexes of a site and of its parts

use std::{hash::Hash, ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use metrics::Counter;
use onrush_cache::{CacheBudget, CachedBuffer};
use onrush_catalog::{ArtifactError, ArtifactStore, MAX_RANGE_BYTES};
use onrush_invoke::{Body, BodyError};
use onrush_server::SendfileCache;
use onrush_types::{ArtifactRef, Digest};
use quick_cache::{
    DefaultHashBuilder, OptionsBuilder, Weighter,
    sync::{Cache, DefaultLifecycle},
};
use tokio::sync::Semaphore;

use crate::{archive::Extent, site::Site};

pub(crate) const BLOCK_BYTES: u64 = MAX_RANGE_BYTES;

/// Includes what slow clients hold.
pub(crate) const CONTENT_CACHE_BYTES: u64 = 256 << 20;

/// Indexes may take 256 MiB. The rest is for the one that is being loaded, and for evicted ones that requests still use.
const INDEX_CACHE_BYTES: u64 = 176 << 20;

/// Maximum number of blocks that are being read. They are in memory before the cache counts them.
const MAX_BLOCK_READS: usize = 16;

/// An estimate of what a cache takes for an entry, beside its content.
const ENTRY_BYTES: u64 = 256;

/// The number of entries for which a cache remembers evicted keys.
const EXPECTED_ENTRIES: usize = 4_096;

/// Weighs entries by their memory.
#[derive(Clone)]
struct MemoryWeighter;

impl<K> Weighter<K, Arc<Site>> for MemoryWeighter {
    fn weight(&self, _: &K, site: &Arc<Site>) -> u64 {
        site.memory_bytes + ENTRY_BYTES
    }
}

impl<K> Weighter<K, Arc<CachedBuffer>> for MemoryWeighter {
    fn weight(&self, _: &K, block: &Arc<CachedBuffer>) -> u64 {
        block.size() as u64 + ENTRY_BYTES
    }
}

pub(crate) struct ArchiveCache {
    pub(crate) artifacts: Arc<dyn ArtifactStore>,
    pub(crate) sendfile: Arc<SendfileCache>,
    sites: Cache<Digest, Arc<Site>, MemoryWeighter>,
    blocks: Cache<(Digest, Extent), Arc<CachedBuffer>, MemoryWeighter>,
    budget: Arc<CacheBudget>,
    large_index_loads: Semaphore,
    block_reads: Semaphore,
    read_bytes: Counter,
}

impl ArchiveCache {
    pub(crate) fn new(artifacts: Arc<dyn ArtifactStore>, content_bytes: u64, read_bytes: Counter) -> Arc<Self> {
        let sites = new_cache(INDEX_CACHE_BYTES);
        let blocks = new_cache(content_bytes);
        let budget = CacheBudget::new(content_bytes);
        Arc::new(Self {
            artifacts,
            sendfile: Arc::default(),
            sites,
            blocks,
            budget,
            large_index_loads: Semaphore::new(1),
            block_reads: Semaphore::new(MAX_BLOCK_READS),
            read_bytes,
        })
    }

    /// # Errors
    /// [`ArtifactError::Rejected`] if the artifact is not a valid archive.
    pub(crate) async fn site(&self, archive: ArtifactRef) -> Result<Arc<Site>, ArtifactError> {
        if let Some(site) = self.loaded_site(archive) {
            return Ok(site);
        }
        Box::pin(self.sites.get_or_insert_async(&archive.digest, self.load_site(archive))).await
    }

    pub(crate) fn loaded_site(&self, archive: ArtifactRef) -> Option<Arc<Site>> {
        self.sites.get(&archive.digest)
    }

    /// A range of a file, if it is empty, or lies in the file's first block and that is in memory and can be lent.
    pub(crate) fn loaded_range(&self, archive: ArtifactRef, file: Extent, range: Range<u64>) -> Option<Bytes> {
        if range.is_empty() {
            return Some(Bytes::new());
        }
        let block = Some(block_at(file, 0)).filter(|block| range.end <= block.size)?;
        self.blocks.get(&(archive.digest, block))?.lend(range.start as usize..range.end as usize)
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

    /// The start of a range of a file, at most up to the end of its block.
    async fn chunk(&self, archive: ArtifactRef, file: Extent, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        let block = block_at(file, range.start);
        let key = (archive.digest, block);
        self.make_room_for_readers();
        let buffer = match self.blocks.get(&key) {
            Some(buffer) => buffer,
            None => Box::pin(self.blocks.get_or_insert_async(&key, self.load_block(archive, block))).await?,
        };
        let offset = block.at - file.at;
        Ok(buffer.read((range.start - offset) as usize..(range.end - offset).min(block.size) as usize))
    }

    fn make_room_for_readers(&self) {
        let capacity = self.budget.capacity(0);
        if capacity.abs_diff(self.blocks.capacity()) >= BLOCK_BYTES {
            self.blocks.set_capacity(capacity);
        }
    }

    async fn load_block(&self, archive: ArtifactRef, block: Extent) -> Result<Arc<CachedBuffer>, ArtifactError> {
        let _turn = self.block_reads.acquire().await;
        let content = self.sendfile.register(self.read(archive, block.range()).await?);
        Ok(CachedBuffer::new(content, &self.budget))
    }

    async fn read(&self, archive: ArtifactRef, range: Range<u64>) -> Result<Bytes, ArtifactError> {
        let bytes = self.artifacts.fetch_range(archive, range.clone()).await?;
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

/// With one shard, because an entry must fit into a shard, and the largest index takes more than half of the capacity.
fn new_cache<K: Eq + Hash, V: Clone>(capacity_bytes: u64) -> Cache<K, V, MemoryWeighter>
where
    MemoryWeighter: Weighter<K, V>,
{
    let mut options = OptionsBuilder::new();
    options.shards(1).weight_capacity(capacity_bytes).estimated_items_capacity(EXPECTED_ENTRIES);
    let options = options.build().expect("both capacities are set");
    Cache::with_options(options, MemoryWeighter, DefaultHashBuilder::default(), DefaultLifecycle::default())
}
