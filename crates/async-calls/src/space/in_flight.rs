//! Shares this node's write queue between namespaces by the same rule as the store: a namespace gets at most twice the
//! space that remains free.

use std::collections::BTreeMap;

use onrush_types::Label;
use parking_lot::Mutex;

use crate::batch_writer::{MAX_PENDING_BYTES, MAX_PENDING_CLIENTS};

/// The minimum charge per write, so that the byte limit also bounds the queue's length.
const MIN_BYTES: usize = MAX_PENDING_BYTES / MAX_PENDING_CLIENTS;

/// The writes for new calls and runs that wait on this node.
#[derive(Default)]
pub(crate) struct WritesInFlight(Mutex<QueuedBytes>);

#[derive(Default)]
struct QueuedBytes {
    total: usize,
    by_namespace: BTreeMap<Label, usize>,
}

/// Holds one write's share of the queue until it is dropped.
pub(super) struct WritePermit<'a> {
    writes: &'a WritesInFlight,
    namespace: &'a Label,
    bytes: usize,
}

impl WritesInFlight {
    /// `None` if the namespace has used up its part of the queue.
    pub(super) fn try_acquire<'a>(&'a self, namespace: &'a Label, bytes: usize) -> Option<WritePermit<'a>> {
        let bytes = bytes.max(MIN_BYTES);
        let QueuedBytes { total, by_namespace } = &mut *self.0.lock();
        let own = by_namespace.get(namespace).copied().unwrap_or_default();
        if own + bytes > 2 * MAX_PENDING_BYTES.saturating_sub(*total + bytes) {
            return None;
        }
        *total += bytes;
        by_namespace.insert(namespace.clone(), own + bytes);
        Some(WritePermit { writes: self, namespace, bytes })
    }
}

impl Drop for WritePermit<'_> {
    fn drop(&mut self) {
        let QueuedBytes { total, by_namespace } = &mut *self.writes.0.lock();
        *total -= self.bytes;
        let Some(own) = by_namespace.get_mut(self.namespace) else { return };
        *own -= self.bytes;
        if *own == 0 {
            by_namespace.remove(self.namespace);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flood_leaves_room_for_the_next_namespace() {
        let writes = WritesInFlight::default();
        let namespaces = ["a", "b", "c"].map(|name| name.parse::<Label>().unwrap());
        let flood = |namespace| std::iter::from_fn(|| writes.try_acquire(namespace, 0)).collect::<Vec<_>>();
        let permits = namespaces.each_ref().map(flood);
        assert_eq!(permits.each_ref().map(Vec::len), [16_384, 5_461, 1_820]);

        drop(permits);
        assert!(writes.0.lock().by_namespace.is_empty());
        assert_eq!(flood(&namespaces[2]).len(), 16_384);
    }
}
