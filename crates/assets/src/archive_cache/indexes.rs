//! Reads the indexes of a site and of its parts. Parts that a site in memory has too are not read again.

use std::{collections::HashMap, mem, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use onrush_catalog::ArtifactError;
use onrush_types::ArtifactRef;
use serde::de::DeserializeOwned;
use tokio::{sync::SemaphorePermit, task::spawn_blocking};

use super::{ArchiveCache, block_at};
use crate::{
    archive::{ArchiveIndex, Extent, MAX_INDEX_BYTES, MAX_PARTS, PartFiles, TRAILER_BYTES, locate_index},
    site::{ArchiveFiles, Site},
};

/// Larger indexes are loaded one at a time, because each takes several times its size meanwhile.
const SMALL_INDEX_BYTES: u64 = 256 << 10;

/// How many parts of a site are opened concurrently. This node may have to pull them.
const CONCURRENT_PARTS: usize = 4;

type LoadedParts = HashMap<ArtifactRef, Arc<ArchiveFiles>>;

impl ArchiveCache {
    pub(crate) async fn list_parts(&self, archive: ArtifactRef) -> Result<Vec<ArtifactRef>, ArtifactError> {
        let extent = self.find_index(archive).await?;
        let _turn = self.acquire_load(extent.size).await;
        Ok(self.read_site_index(archive, extent).await?.parts)
    }

    pub(super) async fn load_site(&self, archive: ArtifactRef) -> Result<Arc<Site>, ArtifactError> {
        let extent = self.find_index(archive).await?;
        let mut turn = self.acquire_load(extent.size).await;
        let mut rules = self.read_site_index(archive, extent).await?;

        let mut parts = Vec::new();
        if !rules.parts.is_empty() {
            // Pulling the parts takes long, and other sites must not wait for it.
            drop(turn);
            let loaded = self.list_loaded_parts(&rules.parts);
            let extents = self.find_part_indexes(&rules.parts, &loaded).await?;
            let index_bytes = extent.size + extents.iter().map(|extent| extent.size).sum::<u64>();
            if index_bytes > MAX_INDEX_BYTES {
                let limit = MAX_INDEX_BYTES >> 20;
                let why = format!("the list of the files has more than {limit} MiB: use fewer files or shorter names");
                return Err(invalid(why));
            }

            turn = self.acquire_load(index_bytes).await;
            for (part, extent) in rules.parts.iter().zip(extents) {
                parts.push(match loaded.get(part) {
                    Some(files) => Arc::clone(files),
                    None => self.load_part(*part, extent).await?,
                });
            }
        }

        let site = check_on_blocking_thread(move || {
            let own_files = ArchiveFiles::new(archive, extent, mem::take(&mut rules.files))?;
            Site::new(rules, &own_files, parts)
        });
        let site = site.await?;
        drop(turn);
        Ok(Arc::new(site))
    }

    async fn acquire_load(&self, index_bytes: u64) -> Option<SemaphorePermit<'_>> {
        if index_bytes > SMALL_INDEX_BYTES { self.large_index_loads.acquire().await.ok() } else { None }
    }

    fn list_loaded_parts(&self, wanted: &[ArtifactRef]) -> LoadedParts {
        let mut found: HashMap<_, _> = wanted.iter().map(|part| (*part, None)).collect();
        for (_, site) in self.sites.iter() {
            for files in &site.parts {
                found.entry(files.archive).and_modify(|slot| *slot = Some(Arc::clone(files)));
            }
        }
        found.into_iter().filter_map(|(part, files)| Some((part, files?))).collect()
    }

    async fn find_part_indexes(
        &self,
        parts: &[ArtifactRef],
        loaded: &LoadedParts,
    ) -> Result<Vec<Extent>, ArtifactError> {
        let mut searches = Vec::new();
        for part in parts {
            searches.push(self.find_part_index(*part, loaded));
        }
        stream::iter(searches).buffered(CONCURRENT_PARTS).try_collect().await
    }

    async fn find_part_index(&self, part: ArtifactRef, loaded: &LoadedParts) -> Result<Extent, ArtifactError> {
        match loaded.get(&part) {
            Some(files) => Ok(files.index),
            None => self.find_index(part).await,
        }
    }

    async fn find_index(&self, archive: ArtifactRef) -> Result<Extent, ArtifactError> {
        let trailer = self.read(archive, archive.size.saturating_sub(TRAILER_BYTES)..archive.size).await?;
        locate_index(&trailer, archive.size).ok_or_else(|| invalid("the artifact is not an archive of static files"))
    }

    async fn load_part(&self, part: ArtifactRef, extent: Extent) -> Result<Arc<ArchiveFiles>, ArtifactError> {
        let PartFiles { files } = self.read_index(part, extent).await?;
        check_on_blocking_thread(move || ArchiveFiles::new(part, extent, files)).await.map(Arc::new)
    }

    async fn read_site_index(&self, archive: ArtifactRef, extent: Extent) -> Result<ArchiveIndex, ArtifactError> {
        let index: ArchiveIndex = self.read_index(archive, extent).await?;
        if index.parts.len() > MAX_PARTS {
            return Err(invalid(format!("at most {MAX_PARTS} parts, not {}", index.parts.len())));
        }
        Ok(index)
    }

    async fn read_index<T>(&self, archive: ArtifactRef, extent: Extent) -> Result<T, ArtifactError>
    where
        T: DeserializeOwned + Send + 'static,
    {
        let mut json = Vec::with_capacity(extent.size as usize);
        while (json.len() as u64) < extent.size {
            json.extend_from_slice(&self.read(archive, block_at(extent, json.len() as u64).range()).await?);
        }
        let parse = move || serde_json::from_slice::<T>(&json).map_err(|error| format!("its index: {error}"));
        check_on_blocking_thread(parse).await
    }
}

async fn check_on_blocking_thread<T, E>(
    check: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, ArtifactError>
where
    T: Send + 'static,
    E: std::fmt::Display + Send + 'static,
{
    spawn_blocking(check).await.map_err(|error| ArtifactError::Internal(error.to_string()))?.map_err(invalid)
}

fn invalid(why: impl std::fmt::Display) -> ArtifactError {
    ArtifactError::Rejected(format!("assets: {why}"))
}
