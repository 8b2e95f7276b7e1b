//! The entries of one function, with their size and the order of their use.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, Uri, header};
use onrush_invoke::SharingKey;
use tokio::time::Instant;

use super::hash_fields;
use crate::{
    cache_control::CacheControl,
    cacheability::ReplyHead,
    cached_buffer::UNTRACKED_BYTES,
    freshness::ReplyLifetime,
    purge::{EntryName, PurgeWatch},
    vary::variant_key,
};

/// Approximate memory of an entry, and of a header, besides their bytes.
const ENTRY_OVERHEAD: usize = 768;
const HEADER_OVERHEAD: usize = 160;

const FIRST_KEY: SharingKey = SharingKey([0; 32]);
const LAST_KEY: SharingKey = SharingKey([u8::MAX; 32]);

/// The entries of one resource are adjacent, so that a write can remove all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct EntryKey {
    resource: SharingKey,
    variant: SharingKey,
}

impl EntryKey {
    /// For a response that the function stores itself.
    pub(super) fn named(EntryName { cache, url }: &EntryName) -> Self {
        // Quoted, because a name may contain the separator.
        Self { resource: hash_fields(&["put", &format!("{cache:?}"), url]), variant: FIRST_KEY }
    }

    /// For an outgoing request. All headers count, except the directives for caches: a function sends the credentials
    /// of its users in headers of any name, and servers often omit these from `Vary`.
    pub(super) fn fetched(uri: &Uri, request: &HeaderMap) -> Self {
        let resource = hash_fields(&["fetch", &uri.to_string()]);
        let names = request.keys().filter(|name| ![header::CACHE_CONTROL, header::PRAGMA].contains(name));
        let mut names: Vec<_> = names.cloned().collect();
        names.sort_unstable_by(|a, b| a.as_str().cmp(b.as_str()));
        Self { resource, variant: variant_key(resource, &names, request) }
    }
}

#[derive(Clone)]
pub(super) enum Entry {
    Response(Arc<StoredResponse>),
    /// The last response was not stored, so identical requests do not wait for each other.
    HitForMiss {
        until: Instant,
    },
}

impl Entry {
    /// A purge ends a response too.
    pub(super) fn is_expired(&self, now: Instant) -> bool {
        match self {
            Self::Response(stored) => !stored.is_fresh(now, &CacheControl::default()) || stored.purges.is_purged(),
            Self::HitForMiss { until } => now >= *until,
        }
    }

    fn weight(&self) -> u64 {
        let Self::Response(stored) = self else { return ENTRY_OVERHEAD as u64 };
        let headers = stored.head.headers.iter();
        let headers = headers.map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD);
        (ENTRY_OVERHEAD + stored.purges.size() + stored.body.len() + headers.sum::<usize>()) as u64
    }
}

pub(super) struct StoredResponse {
    head: ReplyHead,
    body: Bytes,
    lifetime: ReplyLifetime,
    received_at: Instant,
    /// A hash of the request's headers that `Vary` names.
    selection: SharingKey,
    purges: PurgeWatch,
}

impl StoredResponse {
    pub(super) fn new(
        head: &ReplyHead,
        body: Bytes,
        lifetime: ReplyLifetime,
        request: &HeaderMap,
        purges: PurgeWatch,
    ) -> Arc<Self> {
        let selection = hash_selection(head, request);
        Arc::new(Self { head: head.to_compact(), body, lifetime, received_at: Instant::now(), selection, purges })
    }

    pub(super) fn is_for(&self, request: &HeaderMap) -> bool {
        hash_selection(&self.head, request) == self.selection
    }

    pub(super) fn is_fresh(&self, now: Instant, request_control: &CacheControl) -> bool {
        self.lifetime.is_fresh(self.age(now), request_control)
    }

    pub(super) fn to_response(&self, now: Instant) -> Response<Bytes> {
        let mut response = Response::new(self.body.clone());
        *response.status_mut() = self.head.status;
        *response.headers_mut() = self.head.headers.clone();
        response.headers_mut().insert(header::AGE, HeaderValue::from(self.age(now).as_secs()));
        response
    }

    fn age(&self, now: Instant) -> Duration {
        self.lifetime.initial_age + now.saturating_duration_since(self.received_at)
    }
}

fn hash_selection(head: &ReplyHead, request: &HeaderMap) -> SharingKey {
    variant_key(FIRST_KEY, head.shareable_vary().unwrap_or_default(), request)
}

/// Evicts the least recently used entry first.
#[derive(Default)]
pub(super) struct EntryTable {
    /// Each with the number of its last use.
    entries: BTreeMap<EntryKey, (Entry, u64)>,
    by_use: BTreeMap<u64, EntryKey>,
    uses: u64,
    /// The bodies of removed entries that calls still read. They count in `bytes`.
    held: Vec<Bytes>,
    bytes: u64,
}

impl EntryTable {
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn held_bytes(&self) -> u64 {
        self.held.iter().map(|body| body.len() as u64).sum()
    }

    /// Frees the bodies of removed entries that no call reads any more.
    pub(super) fn release_read_bodies(&mut self) {
        for body in self.held.extract_if(.., |body| body.is_unique()) {
            self.bytes -= body.len() as u64;
        }
    }

    /// Removes the entry if it has expired.
    pub(super) fn get(&mut self, key: &EntryKey, now: Instant) -> Option<Entry> {
        let (entry, last_use) = self.entries.get_mut(key)?;
        if entry.is_expired(now) {
            self.remove(key);
            return None;
        }
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(last_use, self.uses));
        self.by_use.insert(self.uses, *key);
        Some(entry.clone())
    }

    pub(super) fn insert(&mut self, key: EntryKey, entry: Entry) {
        self.remove(&key);
        self.uses += 1;
        self.bytes += entry.weight();
        self.by_use.insert(self.uses, key);
        self.entries.insert(key, (entry, self.uses));
    }

    pub(super) fn remove(&mut self, key: &EntryKey) -> Option<Entry> {
        let (entry, last_use) = self.entries.remove(key)?;
        self.by_use.remove(&last_use);
        self.bytes -= entry.weight();
        if let Entry::Response(stored) = &entry
            && stored.body.len() > UNTRACKED_BYTES
            && !stored.body.is_unique()
        {
            self.bytes += stored.body.len() as u64;
            self.held.push(stored.body.clone());
        }
        Some(entry)
    }

    /// Removes all variants of the key's resource.
    pub(super) fn remove_resource(&mut self, key: &EntryKey) {
        let variants = EntryKey { variant: FIRST_KEY, ..*key }..=EntryKey { variant: LAST_KEY, ..*key };
        while let Some((&variant, _)) = self.entries.range(variants.clone()).next() {
            self.remove(&variant);
        }
    }

    pub(super) fn shrink_to(&mut self, max_bytes: u64) {
        while self.bytes > max_bytes
            && let Some((_, &oldest)) = self.by_use.first_key_value()
        {
            self.remove(&oldest);
        }
    }
}
