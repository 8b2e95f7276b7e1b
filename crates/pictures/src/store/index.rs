//! Which files the store has, and which of them go first. Pure.

use std::collections::{BTreeMap, BTreeSet};

use onrush_cache::CacheSubject;
use onrush_types::Label;
use tokio::time::Instant;

use super::{FileKey, SourceKey, Variant};

/// Smaller files weigh this much, which bounds their number.
const MIN_WEIGHT: u64 = 64 << 10;
/// A file weighs at least this many times its subject, which bounds the memory of the index.
const SUBJECT_WEIGHT: u64 = 128;

#[derive(Default)]
pub(super) struct Index {
    files: BTreeMap<FileKey, IndexEntry>,
    bytes: u64,
    weight: u64,
}

struct IndexEntry {
    size: u64,
    weight: u64,
    subject: CacheSubject,
    used: Instant,
}

/// The files of one namespace, the least recently used last.
#[derive(Default)]
struct NamespaceFiles<'i> {
    weight: u64,
    files: Vec<(&'i FileKey, &'i IndexEntry)>,
}

impl Index {
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) const fn weight(&self) -> u64 {
        self.weight
    }

    pub(super) fn insert(&mut self, key: FileKey, size: u64, subject: CacheSubject, now: Instant) {
        self.remove(&key);
        let weight = size.max(MIN_WEIGHT).max(subject.size() as u64 * SUBJECT_WEIGHT);
        let entry = IndexEntry { size, weight, subject, used: now };
        self.bytes += size;
        self.weight += entry.weight;
        self.files.insert(key, entry);
    }

    /// Returns whether the file exists.
    pub(super) fn mark_used(&mut self, key: &FileKey, now: Instant) -> bool {
        self.files.get_mut(key).map(|entry| entry.used = now).is_some()
    }

    /// Without its master.
    pub(super) fn count(&self, source: &SourceKey) -> usize {
        self.files.range(source.file(Variant(1))..=source.file(Variant(u128::MAX))).count()
    }

    /// All files of the sources that have a file with a matching namespace and subject.
    pub(super) fn files_of_sources(&self, matches: impl Fn(&Label, &CacheSubject) -> bool) -> Vec<FileKey> {
        let matching = self.files.iter().filter(|(key, entry)| matches(&key.source.function.namespace, &entry.subject));
        let sources: BTreeSet<_> = matching.map(|(key, _)| &key.source).collect();
        let files_of =
            |source: &SourceKey| self.files.range(source.file(Variant::MASTER)..=source.file(Variant(u128::MAX)));
        sources.into_iter().flat_map(files_of).map(|(key, _)| key.clone()).collect()
    }

    /// The files of the selected sources that no URL or tag stands for.
    pub(super) fn anonymous_files(&self, is_selected: impl Fn(&SourceKey) -> bool) -> Vec<FileKey> {
        let files = self.files.iter().filter(|(key, entry)| entry.subject.is_anonymous() && is_selected(&key.source));
        files.map(|(key, _)| key.clone()).collect()
    }

    /// `is_removed` gets the time of each file's last use.
    pub(super) fn remove_where(&mut self, is_removed: impl Fn(&FileKey, Instant) -> bool) -> Vec<FileKey> {
        let removed = self.files.iter().filter(|(key, entry)| is_removed(key, entry.used));
        let keys = removed.map(|(key, _)| key.clone()).collect();
        self.remove_all(keys)
    }

    /// Returns the keys.
    pub(super) fn remove_all(&mut self, keys: Vec<FileKey>) -> Vec<FileKey> {
        keys.iter().for_each(|key| self.remove(key));
        keys
    }

    /// Removes the least recently used files of whichever namespace has the most, until `weight` is left. So a
    /// namespace that floods the cache loses only its own files (P15).
    pub(super) fn evict(&mut self, weight: u64) -> Vec<FileKey> {
        let mut namespaces = BTreeMap::<&Label, NamespaceFiles<'_>>::new();
        for (key, entry) in &self.files {
            let namespace = namespaces.entry(&key.source.function.namespace).or_default();
            namespace.weight += entry.weight;
            namespace.files.push((key, entry));
        }
        for namespace in namespaces.values_mut() {
            namespace.files.sort_unstable_by_key(|(_, entry)| std::cmp::Reverse(entry.used));
        }

        let mut keys = Vec::new();
        let mut left = self.weight;
        while left > weight
            && let Some(largest) = namespaces.values_mut().max_by_key(|namespace| namespace.weight)
            && let Some((key, entry)) = largest.files.pop()
        {
            largest.weight -= entry.weight;
            left -= entry.weight;
            keys.push(key.clone());
        }
        self.remove_all(keys)
    }

    fn remove(&mut self, key: &FileKey) {
        if let Some(entry) = self.files.remove(key) {
            self.bytes -= entry.size;
            self.weight -= entry.weight;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use onrush_types::FunctionName;

    use super::*;

    #[test]
    fn the_largest_namespace_loses_its_least_recently_used_files() {
        let name: Label = "web".parse().unwrap();
        let file = |namespace: &str, variant| {
            let function = FunctionName::new(namespace.parse().unwrap(), name.clone());
            SourceKey { function, digest: [0; 32] }.file(Variant(variant))
        };
        let start = Instant::now();
        let mut index = Index::default();
        index.insert(file("quiet", 1), 1, CacheSubject::new(&name), start);
        for variant in 1..=4_u64 {
            index.insert(
                file("flood", variant.into()),
                1,
                CacheSubject::new(&name),
                start + Duration::from_secs(variant),
            );
        }
        index.mark_used(&file("flood", 1), start + Duration::from_secs(9));

        assert_eq!(index.evict(3 * MIN_WEIGHT), [file("flood", 2), file("flood", 3)]);
        assert_eq!((index.bytes(), index.count(&file("flood", 1).source)), (3, 2));
    }
}
