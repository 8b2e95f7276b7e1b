//! The recent purges of one namespace, and how entries in memory are compared with them.
//!
//! A purge visits no entries. Each entry remembers the position of the last purge that it was compared with, and is
//! compared with newer ones when it is used. If those are no longer known, it counts as purged.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use http::HeaderMap;
use onrush_invoke::CallStart;
use onrush_types::NodeId;
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::time::Instant;

use super::{selection::Selector, subject::CacheSubject};

/// The position of an entry's purge while there is none.
const NOT_PURGED: u64 = u64::MAX;

/// Identifies a purge in its namespace, on all nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PurgeId {
    /// A random number, which one process uses for its purges.
    pub(super) origin: u64,
    /// Counts the origin's purges from 1.
    pub(super) sequence: u64,
}

/// What a purge consists of.
#[derive(Clone)]
pub(super) struct PurgeContent {
    pub(super) selectors: Arc<[Selector]>,
    /// Nodes that issue the purge again when they get it.
    pub(super) repeated_by: Vec<NodeId>,
    /// The start of the call on this node that has issued it.
    pub(super) call: Option<Instant>,
}

impl PurgeContent {
    pub(super) fn new(selectors: impl Into<Arc<[Selector]>>) -> Self {
        Self { selectors: selectors.into(), repeated_by: Vec::new(), call: None }
    }
}

pub(super) struct PurgeRecord {
    /// Counts the purges of all namespaces in this process, from 1.
    pub(super) position: u64,
    pub(super) id: PurgeId,
    pub(super) content: PurgeContent,
    pub(super) bytes: usize,
    applied_at: Instant,
}

impl PurgeRecord {
    fn matches(&self, subject: &CacheSubject) -> bool {
        self.content.selectors.iter().any(|selector| selector.matches(subject))
    }
}

#[derive(Default)]
pub(super) struct PurgeHistory {
    /// The position of the newest record.
    latest: AtomicU64,
    records: RwLock<RecentRecords>,
}

#[derive(Default)]
pub(super) struct RecentRecords {
    pub(super) list: VecDeque<PurgeRecord>,
    /// The position and the time of the newest record that was dropped.
    dropped: Option<(u64, Instant)>,
}

impl RecentRecords {
    /// The records after a position, oldest first; `None` if some of them were dropped.
    pub(super) fn after(&self, position: u64) -> Option<impl Iterator<Item = &PurgeRecord>> {
        let is_complete = self.dropped.is_none_or(|(dropped, _)| dropped <= position);
        is_complete.then(|| self.list.range(self.list.partition_point(|record| record.position <= position)..))
    }
}

impl PurgeHistory {
    pub(super) fn read(&self) -> RwLockReadGuard<'_, RecentRecords> {
        self.records.read()
    }

    pub(super) fn latest(&self) -> u64 {
        self.latest.load(Ordering::Acquire)
    }

    /// Returns the bytes that the record takes.
    pub(super) fn push(&self, position: u64, id: PurgeId, content: PurgeContent) -> usize {
        let selectors: usize = content.selectors.iter().map(Selector::size).sum();
        // Twice, because the list grows by doubling.
        let bytes = 2 * size_of::<PurgeRecord>() + selectors + size_of_val(content.repeated_by.as_slice());
        self.records.write().list.push_back(PurgeRecord { position, id, content, bytes, applied_at: Instant::now() });
        self.latest.store(position, Ordering::Release);
        bytes
    }

    /// Returns the bytes that the record took.
    pub(super) fn drop_oldest(&self) -> usize {
        let mut records = self.records.write();
        let Some(oldest) = records.list.pop_front() else { return 0 };
        records.dropped = Some((oldest.position, oldest.applied_at));
        if records.list.capacity() > 4 * records.list.len() {
            records.list.shrink_to_fit();
        }
        oldest.bytes
    }

    /// The position of the first purge after `position` that matches, or may match.
    fn find_match(&self, position: u64, subject: &CacheSubject) -> Option<u64> {
        let records = self.read();
        let Some(mut newer) = records.after(position) else { return Some(position + 1) };
        newer.find(|record| record.matches(subject)).map(|record| record.position)
    }
}

/// A moment in the purges of a namespace. Take it before reading what is to be cached.
#[derive(Clone)]
pub struct PurgeMark {
    pub(super) history: Arc<PurgeHistory>,
    pub(super) position: u64,
}

impl PurgeMark {
    /// Whether a purge since the mark covers this entry. To ask repeatedly, use [`Self::watch`].
    pub fn is_purged(&self, subject: &CacheSubject) -> bool {
        self.has_later_purges() && self.history.find_match(self.position, subject).is_some()
    }

    /// Whether the namespace has had any purge since the mark.
    pub fn has_later_purges(&self) -> bool {
        self.history.latest() > self.position
    }

    /// Follows the purges since the mark for one entry.
    pub fn watch(self, subject: CacheSubject) -> PurgeWatch {
        PurgeWatch { compared: self.position.into(), purged_at: NOT_PURGED.into(), mark: self, subject }
    }
}

/// Tells whether one entry was purged. Each purge is compared with it once.
pub struct PurgeWatch {
    mark: PurgeMark,
    subject: CacheSubject,
    /// No purge up to this position matches.
    compared: AtomicU64,
    purged_at: AtomicU64,
}

impl PurgeWatch {
    /// Whether a purge since the mark covers the entry.
    pub fn is_purged(&self) -> bool {
        self.find_purge().is_some()
    }

    /// Whether such a purge had happened at this position.
    pub(crate) fn was_purged_at(&self, position: u64) -> bool {
        self.find_purge().is_some_and(|purged_at| purged_at <= position)
    }

    /// Whether a purge covers the entry since the start of a call. The call's own purges do not count: it has decided
    /// their order.
    pub(crate) fn was_purged_during(&self, call: CallStart) -> bool {
        let started = call.instant();
        let records = self.mark.history.read();
        let newer = records.list.iter().rev().take_while(|record| record.applied_at >= started);
        let mut foreign = newer.filter(|record| record.content.call.map(CallStart::Exact) != Some(call));
        records.dropped.is_some_and(|(_, applied_at)| applied_at >= started)
            || foreign.any(|record| record.matches(&self.subject))
    }

    /// The watch of the same entry from the same mark, now that its response is known.
    pub(crate) fn with_tags(&self, response: &HeaderMap) -> Self {
        self.mark.clone().watch(self.subject.clone().with_tags(response))
    }

    /// Approximate memory in bytes.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.subject.size()
    }

    fn find_purge(&self) -> Option<u64> {
        let latest = self.mark.history.latest();
        let compared = self.compared.load(Ordering::Relaxed);
        if latest <= compared {
            return None;
        }
        let known = Some(self.purged_at.load(Ordering::Relaxed)).filter(|position| *position != NOT_PURGED);
        let found = known.or_else(|| self.mark.history.find_match(compared, &self.subject));
        match found {
            Some(position) => self.purged_at.fetch_min(position, Ordering::Relaxed),
            None => self.compared.fetch_max(latest, Ordering::Relaxed),
        };
        found
    }
}
