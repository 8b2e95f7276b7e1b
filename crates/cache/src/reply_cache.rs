//! The stored replies by key and variant, and the keys whose replies cannot be shared (hit-for-miss). Bounded by
//! bytes and by count.

use std::{
    hash::{BuildHasher, Hasher},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName};
use moka::{Expiry, policy::EvictionPolicy, sync::Cache};
use onrush_invoke::{Compression, SharingKey, headers::is_added_header};
use onrush_seams::Entropy;
use onrush_system::ByteBudget;
use tokio::time::Instant;

use crate::{
    cache_status::ForwardReason,
    cached_buffer::{CacheBudget, CachedBuffer},
    cached_reply::CachedReply,
    config::Config,
    vary::{VaryBy, variant_key},
};

/// Approximate memory of a [`CacheEntry::Vary`] in bytes.
const VARY_WEIGHT: u32 = 512;
/// How long the headers of `Vary` are remembered. Independent of the replies, which may expire earlier.
const VARY_RETENTION: Duration = Duration::from_secs(3_600);
/// The key of [`CacheEntry::Reserved`]. All other keys are hashes, or those of [`form_key`].
const RESERVED_KEY: SharingKey = SharingKey([u8::MAX; 32]);

#[derive(Clone)]
enum CacheEntry {
    Reply {
        reply: Arc<CachedReply>,
        retention: Duration,
    },
    /// Under a primary key whose replies vary: the headers from which [`variant_key`] makes the keys of the replies.
    Vary(Arc<[HeaderName]>),
    /// Stands for the bytes of replies that are being received or sent, because moka's capacity is fixed.
    Reserved(u32),
}

/// What calls do without while the last reply for their key was not shared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HitForMiss {
    /// The reply was personal or too large.
    Sharing,
    /// The reply had no lifetime, or was slow. The next one may be stored.
    Waiting,
}

pub(crate) struct CacheLookup {
    /// The key of the request's variant; the primary key if no reply has varied so far.
    pub(crate) variant_key: SharingKey,
    pub(crate) reply: Result<Arc<CachedReply>, ForwardReason>,
}

pub(crate) struct ReplyCache {
    entries: Cache<SharingKey, CacheEntry, SecretHashBuilder>,
    /// Until when calls for a key bypass the cache.
    hit_for_miss: Cache<SharingKey, (HitForMiss, Instant), SecretHashBuilder>,
    /// Bytes inserted since the size limit was last enforced.
    unchecked_bytes: AtomicU64,
    check_after_bytes: u64,
    max_bytes: u64,
    budget: Arc<CacheBudget>,
    collecting: Arc<ByteBudget>,
    /// The weight of [`CacheEntry::Reserved`].
    reserved_bytes: AtomicU64,
    replies: AtomicU64,
}

impl ReplyCache {
    pub(crate) fn new(config: &Config, collecting: Arc<ByteBudget>, entropy: &dyn Entropy) -> Self {
        let max_bytes = config.cache_bytes.as_u64();
        let hash_builder = SecretHashBuilder([entropy.next_u64(), entropy.next_u64()]);
        let entries = Cache::builder()
            .max_capacity(max_bytes)
            .eviction_policy(EvictionPolicy::lru())
            .weigher(|_: &SharingKey, entry: &CacheEntry| entry.weight())
            .expire_after(EntryExpiry)
            .build_with_hasher(hash_builder.clone());
        let hit_for_miss = Cache::builder().max_capacity(config.marks).build_with_hasher(hash_builder);
        Self {
            entries,
            hit_for_miss,
            unchecked_bytes: AtomicU64::new(0),
            check_after_bytes: max_bytes / 64,
            max_bytes,
            budget: CacheBudget::new(max_bytes),
            collecting,
            reserved_bytes: AtomicU64::new(0),
            replies: AtomicU64::new(0),
        }
    }

    pub(crate) fn find(&self, key: SharingKey, request: &HeaderMap) -> CacheLookup {
        self.make_room_for_readers();
        match self.entries.get(&key) {
            Some(CacheEntry::Vary(names)) => {
                let variant_key = variant_key(key, &names, request);
                let reply =
                    self.valid_reply(variant_key, self.entries.get(&variant_key)).ok_or(ForwardReason::VaryMiss);
                CacheLookup { variant_key, reply }
            }
            entry => {
                CacheLookup { variant_key: key, reply: self.valid_reply(key, entry).ok_or(ForwardReason::UriMiss) }
            }
        }
    }

    /// Like [`Self::find`], for a request without the platform's headers. Replies that vary by those are not found.
    pub(crate) fn find_early(&self, key: SharingKey, request: &HeaderMap) -> Option<Arc<CachedReply>> {
        self.make_room_for_readers();
        match self.entries.get(&key) {
            Some(CacheEntry::Vary(names)) if names.iter().any(is_added_header) => None,
            Some(CacheEntry::Vary(names)) => {
                let variant_key = variant_key(key, &names, request);
                self.valid_reply(variant_key, self.entries.get(&variant_key))
            }
            entry => self.valid_reply(key, entry),
        }
    }

    /// The reply of an entry, unless a write or a purge has made it invalid. The entry is then removed.
    fn valid_reply(&self, key: SharingKey, entry: Option<CacheEntry>) -> Option<Arc<CachedReply>> {
        let CacheEntry::Reply { reply, .. } = entry? else { return None };
        if reply.is_outdated() {
            self.remove(key);
            return None;
        }
        Some(reply)
    }

    /// A compressed form of a reply. It is an entry of its own, which only that reply leads to.
    pub(crate) fn find_form(&self, reply: &CachedReply, compression: Compression) -> Option<Arc<CachedReply>> {
        let CacheEntry::Reply { reply, .. } = self.entries.get(&form_key(reply.id, compression))? else { return None };
        Some(reply)
    }

    pub(crate) fn insert_form(&self, form: CachedReply, compression: Compression, retention: Duration) {
        self.insert(form_key(form.id, compression), Arc::new(form), retention);
    }

    /// An id that no other reply has.
    pub(crate) fn next_id(&self) -> u64 {
        self.replies.fetch_add(1, Ordering::Relaxed)
    }

    /// The key under which to store a reply that varies by the headers in `names`. Remembers those headers for
    /// [`Self::find`]. `None` if the replies for this key vary by too many headers.
    pub(crate) fn variant_key(&self, key: SharingKey, names: &[HeaderName], request: &HeaderMap) -> Option<SharingKey> {
        let known = match self.entries.get(&key) {
            Some(CacheEntry::Vary(known)) => Some(known),
            Some(CacheEntry::Reply { .. } | CacheEntry::Reserved(_)) | None => None,
        };
        if names.is_empty() && known.is_none() {
            return Some(key);
        }
        let vary = VaryBy::Headers(names.to_vec()).union(known.as_deref().unwrap_or_default());
        let VaryBy::Headers(all) = vary else { return None };
        if known.as_deref() != Some(&all) {
            self.entries.insert(key, CacheEntry::Vary(all.as_slice().into()));
        }
        Some(variant_key(key, &all, request))
    }

    /// A body to store. It is a copy, because a slice would keep the whole receive buffer in memory.
    pub(crate) fn copy_body(&self, bytes: &[u8]) -> Arc<CachedBuffer> {
        self.keep_body(Bytes::copy_from_slice(bytes))
    }

    /// A body to store, which has an allocation of its own.
    pub(crate) fn keep_body(&self, bytes: Bytes) -> Arc<CachedBuffer> {
        CachedBuffer::new(bytes, &self.budget)
    }

    /// Stores a reply for at most `retention`.
    pub(crate) fn insert(&self, variant_key: SharingKey, reply: Arc<CachedReply>, retention: Duration) {
        let entry = CacheEntry::Reply { reply, retention };
        let bytes = u64::from(entry.weight());
        self.hit_for_miss.invalidate(&variant_key);
        self.entries.insert(variant_key, entry);
        // moka enforces its limit in batches; large replies must not pile up between two of them.
        if self.unchecked_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > self.check_after_bytes {
            self.enforce_size();
        }
    }

    fn bytes_in_transit(&self) -> u64 {
        self.max_bytes - self.budget.capacity(self.collecting.used())
    }

    /// Slow clients hold more with each hit, also while nothing is stored. Call it after a large reservation too.
    pub(crate) fn make_room_for_readers(&self) {
        if self.bytes_in_transit() > self.reserved_bytes.load(Ordering::Relaxed) + self.check_after_bytes {
            self.enforce_size();
        }
    }

    fn enforce_size(&self) {
        // The peak, because the allocator keeps the freed chunks of received bodies for the next ones.
        let reserved = self.max_bytes - self.budget.capacity(self.collecting.take_peak());
        self.unchecked_bytes.store(0, Ordering::Relaxed);
        self.reserved_bytes.store(reserved, Ordering::Relaxed);
        if reserved == 0 {
            self.entries.invalidate(&RESERVED_KEY);
        } else {
            self.entries.insert(RESERVED_KEY, CacheEntry::Reserved(u32::try_from(reserved).unwrap_or(u32::MAX)));
        }
        // moka frees evicted entries two epochs later, and each run advances the epoch. Entries may have many MiB.
        for _ in 0..3 {
            self.entries.run_pending_tasks();
        }
    }

    pub(crate) fn remove(&self, variant_key: SharingKey) {
        self.entries.invalidate(&variant_key);
    }

    /// Keeps calls for this key from waiting for each other for a while.
    pub(crate) fn mark_hit_for_miss(&self, variant_key: SharingKey, kind: HitForMiss, until: Instant) {
        self.hit_for_miss.insert(variant_key, (kind, until));
    }

    pub(crate) fn find_hit_for_miss(&self, variant_key: SharingKey, now: Instant) -> Option<HitForMiss> {
        self.hit_for_miss.get(&variant_key).filter(|(_, until)| now < *until).map(|(kind, _)| kind)
    }

    /// Bytes of all entries, as of the last time that the limit was enforced.
    pub(crate) fn bytes(&self) -> u64 {
        self.entries.weighted_size()
    }

    /// Enforces all limits; returns the bytes and the number of entries, and the number of hit-for-miss keys.
    #[cfg(test)]
    pub(crate) fn enforce_limits(&self) -> (u64, u64, u64) {
        self.entries.run_pending_tasks();
        self.hit_for_miss.run_pending_tasks();
        (self.entries.weighted_size(), self.entries.entry_count(), self.hit_for_miss.entry_count())
    }
}

/// Its second half is zero, which that of a hash is not.
fn form_key(reply: u64, Compression { coding, level, min_size }: Compression) -> SharingKey {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&reply.to_le_bytes());
    key[8..10].copy_from_slice(&min_size.to_le_bytes());
    key[10..12].copy_from_slice(&[coding as u8, level as u8]);
    SharingKey(key)
}

impl CacheEntry {
    fn weight(&self) -> u32 {
        match self {
            Self::Reply { reply, .. } => reply.weight(),
            Self::Vary(_) => VARY_WEIGHT,
            Self::Reserved(bytes) => *bytes,
        }
    }

    const fn retention(&self) -> Duration {
        match self {
            Self::Reply { retention, .. } => *retention,
            Self::Vary(_) | Self::Reserved(_) => VARY_RETENTION,
        }
    }
}

/// Removes entries that can no longer be used. Freshness is decided elsewhere, by tokio's clock.
struct EntryExpiry;

#[allow(clippy::disallowed_types, reason = "moka's own clock, which only decides when memory is freed")]
impl Expiry<SharingKey, CacheEntry> for EntryExpiry {
    fn expire_after_create(&self, _: &SharingKey, entry: &CacheEntry, _: std::time::Instant) -> Option<Duration> {
        Some(entry.retention())
    }

    fn expire_after_update(
        &self,
        _: &SharingKey,
        entry: &CacheEntry,
        _: std::time::Instant,
        _: Option<Duration>,
    ) -> Option<Duration> {
        Some(entry.retention())
    }
}

/// Keys are hashes already. Mixing in a secret keeps clients from choosing keys that collide in the map.
#[derive(Clone)]
pub(crate) struct SecretHashBuilder([u64; 2]);

impl BuildHasher for SecretHashBuilder {
    type Hasher = SecretHasher;

    fn build_hasher(&self) -> SecretHasher {
        SecretHasher { secret: self.0, hash: 0 }
    }
}

/// Folds the first 16 bytes of a key with the secret.
pub(crate) struct SecretHasher {
    secret: [u64; 2],
    hash: u64,
}

impl Hasher for SecretHasher {
    fn write(&mut self, bytes: &[u8]) {
        let word = |at: usize| {
            let bytes = bytes.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
            u64::from_le_bytes(bytes.unwrap_or_default())
        };
        let product = u128::from(word(0) ^ self.secret[0]) * u128::from((word(8) ^ self.secret[1]) | 1);
        // Both halves: the low one alone ignores the high bits.
        let high = (product >> 64) as u64;
        let low = product as u64;
        self.hash ^= high ^ low;
    }

    /// All keys have the same length, so it is not hashed.
    fn write_usize(&mut self, _: usize) {}

    fn finish(&self) -> u64 {
        self.hash
    }
}
