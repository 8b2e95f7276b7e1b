//! What the last deploy of a folder has found out, in the user's cache. All of it is keyed by hashes of content, and
//! each deploy hashes every file, so neither a size nor a time can make it stale.
//!
//! The record has the number of archives, the archives with their keys, the hashes of harmless content, and a checksum.

use std::{collections::HashSet, path::Path};

use onrush_assets::{ContentHash, KnownArchives};
use onrush_types::{ArtifactRef, Digest};
use sha2::{Digest as _, Sha256};

use crate::local_cache::LocalCache;

/// The record of the largest site takes 3 MiB.
const CACHE_BYTES: u64 = 32 << 20;

/// A smaller site is packed too quickly to be worth a record.
const MIN_RECORDED_BYTES: u64 = 64 << 10;

pub(super) fn open_cache() -> LocalCache {
    LocalCache::of_user("sites", CACHE_BYTES)
}

pub(super) struct EarlierDeploy {
    cache: LocalCache,
    name: String,
    pub(super) archives: KnownArchives,
    /// The contents in which nothing private was found.
    pub(super) harmless: HashSet<ContentHash>,
}

impl EarlierDeploy {
    /// Empty if the record is missing, damaged, or from another release, whose checks may differ.
    pub(super) fn load(cache: LocalCache, folder: &Path) -> Self {
        let folder = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
        let name = Digest(Sha256::digest(folder.as_os_str().as_encoded_bytes()).into()).to_string();
        let record = cache.find(&name).and_then(|path| std::fs::read(path).ok());
        let (archives, harmless) = record.and_then(|record| decode(&record)).unwrap_or_default();
        Self { cache, name, archives, harmless }
    }

    /// After a failure, the next deploy only takes longer.
    pub(super) fn save(&self) {
        if self.archives.values().map(|archive| archive.size).sum::<u64>() < MIN_RECORDED_BYTES {
            return;
        }
        let mut record = (self.archives.len() as u64).to_le_bytes().to_vec();
        for (key, archive) in &self.archives {
            record.extend_from_slice(key);
            record.extend_from_slice(&archive.digest.0);
            record.extend_from_slice(&archive.size.to_le_bytes());
        }
        for hash in &self.harmless {
            record.extend_from_slice(hash);
        }
        let checksum = compute_checksum(&record);
        record.extend_from_slice(&checksum);

        self.cache.store(&self.name, record.as_slice()).ok();
        self.cache.trim();
    }
}

fn decode(record: &[u8]) -> Option<(KnownArchives, HashSet<ContentHash>)> {
    let (mut rest, checksum) = record.split_last_chunk::<32>()?;
    if *checksum != compute_checksum(rest) {
        return None;
    }
    let mut archives = KnownArchives::new();
    for _ in 0..u64::from_le_bytes(take_bytes(&mut rest)?) {
        let key = take_bytes(&mut rest)?;
        let digest = Digest(take_bytes(&mut rest)?);
        archives.insert(key, ArtifactRef { digest, size: u64::from_le_bytes(take_bytes(&mut rest)?) });
    }
    Some((archives, rest.as_chunks::<32>().0.iter().copied().collect()))
}

fn take_bytes<const COUNT: usize>(rest: &mut &[u8]) -> Option<[u8; COUNT]> {
    let (first, others) = rest.split_first_chunk::<COUNT>()?;
    *rest = others;
    Some(*first)
}

fn compute_checksum(content: &[u8]) -> [u8; 32] {
    Sha256::new_with_prefix(env!("CARGO_PKG_VERSION")).chain_update(content).finalize().into()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;
    use crate::{
        ProjectError,
        manifest::AssetFolder,
        package::assets::{PackedSite, list_with_cache},
    };

    /// A site of several parts, and a cache.
    struct Fixture {
        site: TempDir,
        cache: TempDir,
    }

    impl Fixture {
        fn new() -> Self {
            let fixture = Self { site: tempfile::tempdir().unwrap(), cache: tempfile::tempdir().unwrap() };
            for number in 0..400 {
                fs::write(fixture.site.path().join(format!("{number}.txt")), format!("{number:0200}")).unwrap();
            }
            fixture
        }

        fn pack(&self, missing: &[ArtifactRef]) -> Result<PackedSite, ProjectError> {
            let cache = LocalCache::new(Some(self.cache.path().to_owned()), CACHE_BYTES);
            list_with_cache(&AssetFolder::new(self.site.path().to_owned()), None, cache, &drop)?
                .plan()?
                .pack(missing, &drop)
        }

        /// Keeps the size and the time of the file.
        fn overwrite(&self, name: &str, text: &str) {
            let path = self.site.path().join(name);
            let modified = fs::metadata(&path).unwrap().modified().unwrap();
            fs::write(&path, format!("{text:200}")).unwrap();
            fs::File::open(&path).unwrap().set_modified(modified).unwrap();
        }
    }

    #[test]
    fn only_parts_that_have_changed_or_are_missing_are_packed_again() {
        let fixture = Fixture::new();
        let first = fixture.pack(&[]).unwrap();
        assert!(first.written.len() > 4);
        for (missing, written) in [(vec![], 1), (vec![first.written[1].id], 2)] {
            let again = fixture.pack(&missing).unwrap();
            assert_eq!((again.archive, again.written.len()), (first.archive, written));
        }

        fixture.overwrite("200.txt", "changed");
        let changed = fixture.pack(&[]).unwrap();
        assert!(changed.archive != first.archive && changed.written.len() == 2);
    }

    #[test]
    fn new_content_and_new_names_are_still_checked() {
        let fixture = Fixture::new();
        fixture.pack(&[]).unwrap();
        fixture.overwrite("200.txt", "postgres://shop:a1b2@db/shop");
        fs::rename(fixture.site.path().join("300.txt"), fixture.site.path().join("300.bak")).unwrap();
        for _ in 0..2 {
            let error = fixture.pack(&[]).unwrap_err().to_string();
            assert!(
                error.contains("200.txt (may have credentials)") && error.contains("300.bak (a backup)"),
                "{error}"
            );
        }
    }

    #[test]
    fn a_damaged_record_is_not_used() {
        let fixture = Fixture::new();
        let first = fixture.pack(&[]).unwrap();
        let path = fs::read_dir(fixture.cache.path()).unwrap().next().unwrap().unwrap().path();
        let record = fs::read(&path).unwrap();
        let mut with_other_digest = record.clone();
        with_other_digest[50] ^= 1;

        for damaged in [with_other_digest, record[..record.len() - 32].to_vec(), Vec::new()] {
            fs::write(&path, damaged).unwrap();
            let again = fixture.pack(&[]).unwrap();
            assert_eq!((again.archive, again.written.len()), (first.archive, first.written.len()));
        }
    }
}
