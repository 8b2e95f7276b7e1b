//! The purges that this node has applied, as a version vector and a bounded history for each namespace. Pure.
//!
//! Nodes compare their vectors, so any node can tell another one what it has missed. Purges that are no longer in a
//! history are replaced by one that drops the whole namespace.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use onrush_types::{Label, NodeId};
use serde::{Deserialize, Serialize};

use super::{
    history::{PurgeContent, PurgeHistory, PurgeId, PurgeMark},
    selection::Selector,
    stores::PurgedSet,
};

/// The history of one namespace: several thousand purges.
pub(super) const NAMESPACE_BYTES: usize = 4 << 20;
/// The histories of all namespaces.
pub(super) const NODE_BYTES: usize = 16 << 20;
/// The origins of one namespace. The oldest is forgotten first.
const MAX_ORIGINS: usize = 1_024;
/// What a message holds of one origin, beside its newest purge, and of all of them.
const ORIGIN_MESSAGE_BYTES: usize = 512 << 10;
const MESSAGE_BYTES: usize = 1 << 20;

pub(super) const DAY_MS: u64 = 24 * 3_600_000;
/// How long after its last purge other nodes are told of an origin.
pub(super) const OFFERED_MS: u64 = 7 * DAY_MS;
/// How long an origin is remembered. Longer, so that no node learns it again from a slower one.
const REMEMBERED_MS: u64 = OFFERED_MS + DAY_MS;

/// The newest purge of an origin that a node has applied, with all earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OriginVersion {
    pub(super) sequence: u64,
    /// When it was issued, by the clock of the node that holds this value.
    time_ms: u64,
}

/// By namespace and origin.
pub(super) type VersionVector = HashMap<Label, BTreeMap<u64, OriginVersion>>;

/// A purge on its way to another node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PurgeUpdate {
    namespace: Label,
    origin: u64,
    pub(super) sequence: u64,
    /// An age and not a time, so that no two clocks are compared.
    age_ms: u64,
    selectors: Vec<Selector>,
    repeated_by: Vec<NodeId>,
}

impl PurgeUpdate {
    /// At least half of its size in a message.
    fn size(&self) -> usize {
        size_of::<Self>()
            + size_of_val(self.repeated_by.as_slice())
            + self.selectors.iter().map(Selector::size).sum::<usize>()
    }
}

#[derive(Default)]
struct NamespaceJournal {
    history: Arc<PurgeHistory>,
    bytes: usize,
    origins: BTreeMap<u64, OriginVersion>,
    /// The origin of this process, unless it has been forgotten.
    own_origin: Option<u64>,
}

#[derive(Default)]
pub(super) struct Journal {
    namespaces: HashMap<Label, NamespaceJournal>,
    bytes: usize,
    /// The position of the newest record.
    pub(super) position: u64,
    /// The position of the last purge of all namespaces.
    cleared_at: u64,
    /// When this node last knew all purges of another one.
    pub(super) contact_ms: u64,
}

impl Journal {
    pub(super) fn restore(versions: VersionVector, contact_ms: u64) -> Self {
        let restore = |(name, origins)| (name, NamespaceJournal { origins, ..NamespaceJournal::default() });
        Self { namespaces: versions.into_iter().map(restore).collect(), contact_ms, ..Self::default() }
    }

    pub(super) fn mark(&mut self, namespace: &Label) -> PurgeMark {
        PurgeMark { history: Arc::clone(&self.open(namespace).history), position: self.position }
    }

    /// Applies a purge of this node. `random` becomes its origin, if it needs a new one.
    pub(super) fn issue(&mut self, namespace: &Label, content: PurgeContent, random: u64, now_ms: u64) -> PurgeId {
        let journal = self.open(namespace);
        // 0 is the origin of records that stay on this node.
        let origin = journal.own_origin.filter(|origin| journal.origins.contains_key(origin)).unwrap_or(random.max(1));
        journal.own_origin = Some(origin);
        let id = PurgeId { origin, sequence: journal.sequence_of(origin) + 1 };
        journal.set_version(id, now_ms);
        self.append(namespace, id, content);
        id
    }

    /// Applies a purge of another node, unless it is known. If `me` is to repeat it, it is issued again. Returns
    /// whether the whole namespace was dropped.
    pub(super) fn apply(&mut self, update: PurgeUpdate, me: Option<NodeId>, random: u64, now_ms: u64) -> bool {
        let PurgeUpdate { namespace, origin, sequence, age_ms, selectors, repeated_by } = update;
        let journal = self.open(&namespace);
        let known = journal.sequence_of(origin);
        if sequence <= known {
            return false;
        }
        let id = PurgeId { origin, sequence };
        journal.set_version(id, now_ms.saturating_sub(age_ms));

        let has_gap = sequence > known + 1;
        if has_gap {
            self.append(&namespace, PurgeId::default(), PurgeContent::new([Selector::Everything]));
        }
        let drops_everything = has_gap || selectors.contains(&Selector::Everything);
        let content = PurgeContent::new(selectors);
        let repetition = me.is_some_and(|me| repeated_by.contains(&me)).then(|| content.clone());
        self.append(&namespace, id, PurgeContent { repeated_by, ..content });
        if let Some(repetition) = repetition {
            self.issue(&namespace, repetition, random, now_ms);
        }
        drops_everything
    }

    /// Drops all entries of this node.
    pub(super) fn clear_all(&mut self) {
        for namespace in self.namespaces.keys().cloned().collect::<Vec<_>>() {
            self.append(&namespace, PurgeId::default(), PurgeContent::new([Selector::Everything]));
        }
        self.position += 1;
        self.cleared_at = self.position;
    }

    pub(super) fn versions(&self) -> VersionVector {
        let used = self.namespaces.iter().filter(|(_, journal)| !journal.origins.is_empty());
        used.map(|(name, journal)| (name.clone(), journal.origins.clone())).collect()
    }

    /// The same on nodes that would tell each other nothing.
    pub(super) fn digest(&self, now_ms: u64) -> u64 {
        // Origins are random, so different vectors have different sums.
        let hashes = self.offered(now_ms).map(|(_, id)| (id.origin | 1).wrapping_mul(id.sequence));
        hashes.fold(0, u64::wrapping_add)
    }

    /// What a node with this vector has missed, and whether that is all of it. Floods come last.
    pub(super) fn find_missed(&self, known: &VersionVector, now_ms: u64) -> (Vec<PurgeUpdate>, bool) {
        let known_sequence = |namespace: &Label, origin: u64| {
            known.get(namespace).and_then(|origins| origins.get(&origin)).map_or(0, |version| version.sequence)
        };
        let all = self.offered(now_ms).map(|(namespace, id)| (namespace, id, known_sequence(namespace, id.origin)));
        let mut missed: Vec<_> = all.filter(|(_, id, known)| id.sequence > *known).collect();
        missed.sort_unstable_by_key(|(_, id, known)| id.sequence - known);

        let mut updates = Vec::new();
        let mut bytes = 0;
        for (namespace, id, sequence) in missed {
            if bytes > MESSAGE_BYTES {
                return (updates, false);
            }
            let newer = self.updates_after(namespace, PurgeId { sequence, ..id }, now_ms);
            bytes += newer.iter().map(PurgeUpdate::size).sum::<usize>();
            updates.extend(newer);
        }
        (updates, true)
    }

    /// The newest purges of an origin after `known`, oldest first. The receiver notices if some are missing.
    pub(super) fn updates_after(&self, namespace: &Label, known: PurgeId, now_ms: u64) -> Vec<PurgeUpdate> {
        let origin = known.origin;
        let Some(journal) = self.namespaces.get(namespace) else { return Vec::new() };
        let Some(version) = journal.origins.get(&origin) else { return Vec::new() };
        let to_update = |sequence, selectors, repeated_by| {
            let age_ms = now_ms.saturating_sub(version.time_ms);
            PurgeUpdate { namespace: namespace.clone(), origin, sequence, age_ms, selectors, repeated_by }
        };

        let records = journal.history.read();
        let mut updates = Vec::new();
        let mut bytes = 0;
        for record in records.list.iter().rev().filter(|record| record.id.origin == origin) {
            bytes += record.bytes;
            if record.id.sequence <= known.sequence || bytes > ORIGIN_MESSAGE_BYTES {
                break;
            }
            let PurgeContent { selectors, repeated_by, .. } = &record.content;
            updates.push(to_update(record.id.sequence, selectors.to_vec(), repeated_by.clone()));
        }
        if updates.is_empty() && version.sequence > known.sequence {
            updates.push(to_update(version.sequence, vec![Selector::Everything], Vec::new()));
        }
        updates.reverse();
        updates
    }

    /// All purges after a position.
    pub(super) fn purged_after(&self, position: u64) -> PurgedSet {
        let mut purged = PurgedSet::new(self.cleared_at > position);
        for (namespace, journal) in self.namespaces.iter().filter(|(_, journal)| journal.history.latest() > position) {
            let records = journal.history.read();
            let newer = records.after(position);
            purged.insert(namespace, newer.map(|all| all.map(|one| Arc::clone(&one.content.selectors)).collect()));
        }
        purged
    }

    /// Forgets old origins, and the namespaces that neither they nor any entry refer to. `stored` is the position up
    /// to which the caches on disk are purged.
    pub(super) fn forget_old(&mut self, stored: u64, now_ms: u64) {
        self.namespaces.retain(|_, journal| {
            journal.origins.retain(|_, version| now_ms.saturating_sub(version.time_ms) < REMEMBERED_MS);
            !journal.origins.is_empty() || Arc::strong_count(&journal.history) > 1 || journal.history.latest() > stored
        });
        self.bytes = self.namespaces.values().map(|journal| journal.bytes).sum();
    }

    pub(super) fn has_namespace(&self, namespace: &Label) -> bool {
        self.namespaces.contains_key(namespace)
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    fn open(&mut self, namespace: &Label) -> &mut NamespaceJournal {
        self.namespaces.entry(namespace.clone()).or_default()
    }

    /// The newest purge of each origin that other nodes are told of.
    fn offered(&self, now_ms: u64) -> impl Iterator<Item = (&Label, PurgeId)> {
        self.namespaces.iter().flat_map(move |(namespace, journal)| {
            let origins = journal.origins.iter();
            let recent = origins.filter(move |(_, version)| now_ms.saturating_sub(version.time_ms) < OFFERED_MS);
            recent.map(move |(&origin, version)| (namespace, PurgeId { origin, sequence: version.sequence }))
        })
    }

    /// A full node drops records of the largest namespace, so that a flood loses only its own entries (P15).
    fn append(&mut self, namespace: &Label, id: PurgeId, content: PurgeContent) {
        self.position += 1;
        let journal = self.namespaces.entry(namespace.clone()).or_default();
        let bytes = journal.history.push(self.position, id, content);
        journal.bytes += bytes;
        self.bytes += bytes;
        while journal.bytes > NAMESPACE_BYTES {
            self.bytes -= journal.drop_oldest();
        }
        while self.bytes > NODE_BYTES
            && let Some(largest) = self.namespaces.values_mut().max_by_key(|journal| journal.bytes)
        {
            self.bytes -= largest.drop_oldest();
        }
    }
}

impl NamespaceJournal {
    fn sequence_of(&self, origin: u64) -> u64 {
        self.origins.get(&origin).map_or(0, |version| version.sequence)
    }

    fn set_version(&mut self, id: PurgeId, time_ms: u64) {
        if self.origins.len() >= MAX_ORIGINS
            && !self.origins.contains_key(&id.origin)
            && let Some((&oldest, _)) = self.origins.iter().min_by_key(|(_, version)| version.time_ms)
        {
            self.origins.remove(&oldest);
        }
        self.origins.insert(id.origin, OriginVersion { sequence: id.sequence, time_ms });
    }

    fn drop_oldest(&mut self) -> usize {
        let bytes = self.history.drop_oldest();
        self.bytes -= bytes;
        bytes
    }
}
