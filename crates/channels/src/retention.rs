//! Bounds the age of events, and the memory of all channels on a node.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use onrush_types::Label;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::{
    ChannelName, Event,
    ring::{Ring, RingUsage},
};

/// How long events are kept for clients that reconnect.
pub(crate) const HISTORY: Duration = Duration::from_secs(5 * 60);

/// How long a latest value is kept without subscribers.
pub(crate) const LATEST_VALUE_RETENTION: Duration = Duration::from_secs(24 * 60 * 60);

/// Above this memory of a table, namespaces with more than their share lose history. A node has two tables.
pub(crate) const MAX_TABLE_BYTES: usize = 128 << 20;

/// What a full table is reduced to. The headroom makes evictions rare.
const TARGET_BYTES: usize = MAX_TABLE_BYTES / 8 * 7;

/// The memory of a channel beside its events.
const CHANNEL_OVERHEAD_BYTES: usize = 1 << 10;

/// Growth after which a sweep starts early.
const SWEEP_AFTER_BYTES: usize = 8 << 20;

/// Rings by name, each with what must live as long.
pub(crate) struct RingTable<T> {
    pub(crate) rings: Mutex<HashMap<ChannelName, (Arc<Ring>, T)>>,
}

impl<T> RingTable<T> {
    pub(crate) fn new() -> Self {
        Self { rings: Mutex::default() }
    }

    /// Expires events, removes the rings that are not wanted, and enforces the limit. Returns the memory it found.
    pub(crate) fn sweep(&self, is_wanted: impl Fn(&RingUsage) -> bool) -> usize {
        let now = Instant::now();
        let mut by_namespace = HashMap::<Label, usize>::new();
        let mut rings = self.rings.lock();
        rings.retain(|name, (ring, _)| {
            let usage = ring.expire(HISTORY, now);
            let is_kept = is_wanted(&usage);
            if is_kept {
                *by_namespace.entry(name.namespace().clone()).or_default() += usage.memory + CHANNEL_OVERHEAD_BYTES;
            }
            is_kept
        });

        let total = by_namespace.values().sum();
        if total > MAX_TABLE_BYTES {
            for name in evict_oldest(&rings, by_namespace) {
                rings.remove(&name);
            }
        }
        total
    }
}

/// Discards the oldest events of the namespaces above their share. Returns the channels that are no longer needed.
fn evict_oldest<T>(
    rings: &HashMap<ChannelName, (Arc<Ring>, T)>,
    mut by_namespace: HashMap<Label, usize>,
) -> Vec<ChannelName> {
    let share = TARGET_BYTES / by_namespace.len();
    let mut total: usize = by_namespace.values().sum();
    let rings: Vec<_> = rings.iter().map(|(name, (ring, _))| (name, ring)).collect();
    let oldest_of = |index: usize| Some((Reverse(rings[index].1.oldest_evictable()?), index));
    let mut oldest: BinaryHeap<_> = (0..rings.len()).filter_map(oldest_of).collect();

    let mut unused = Vec::new();
    while total > TARGET_BYTES
        && let Some((_, index)) = oldest.pop()
    {
        let (name, ring) = rings[index];
        let Some(used) = by_namespace.get_mut(name.namespace()).filter(|used| **used > share) else { continue };
        let (mut freed, is_unused) = ring.evict_oldest();
        if is_unused {
            freed += CHANNEL_OVERHEAD_BYTES;
            unused.push(name.clone());
        } else {
            oldest.extend(oldest_of(index));
        }
        *used = used.saturating_sub(freed);
        total = total.saturating_sub(freed);
    }
    unused
}

/// Starts a sweep early when events arrive quickly.
#[derive(Default)]
pub(crate) struct GrowthMeter {
    added_bytes: AtomicUsize,
    pub(crate) sweep_due: Notify,
}

impl GrowthMeter {
    pub(crate) fn add(&self, event: &Event) {
        if self.added_bytes.fetch_add(event.data.len() + CHANNEL_OVERHEAD_BYTES, Relaxed) > SWEEP_AFTER_BYTES {
            self.added_bytes.store(0, Relaxed);
            self.sweep_due.notify_one();
        }
    }
}
