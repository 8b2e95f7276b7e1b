//! The recent events of one channel. All readers share them, and each has only a position.

use std::{
    collections::VecDeque,
    sync::{Arc, OnceLock},
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use slab::Slab;
use tokio::time::Instant;

use crate::{Event, EventBatch, EventId, EventKind, event::PublicId};

/// Maximum number of events in a ring.
pub(crate) const MAX_EVENTS: usize = 4_096;

/// Maximum memory of a ring. Its data is less than a third of that, and so always fits into one gRPC message.
const MAX_RING_BYTES: usize = 4 << 20;

/// The memory of an event beside its data.
const EVENT_OVERHEAD_BYTES: usize = 256;

/// A latest value with readers is kept under memory pressure, up to this memory.
const SMALL_VALUE_BYTES: usize = 8 << 10;

/// A mirror without an owner for this long closes its subscribers, so that they try another gateway. Longer than gossip
/// takes to detect a dead node.
pub(crate) const MAX_INTERRUPTION: Duration = Duration::from_secs(15);

/// The number of earlier epochs whose end a mirror remembers.
const MAX_FORMER_EPOCHS: usize = 4;

/// An event in a ring, with its encodings. The first subscriber that needs an encoding creates it for all.
pub(crate) struct StoredEvent {
    pub(crate) id: EventId,
    pub(crate) kind: EventKind,
    pub(crate) data: Bytes,
    pub(crate) as_event_stream: OnceLock<Bytes>,
    pub(crate) as_envelope: OnceLock<Bytes>,
    pub(crate) published_at: Instant,
    memory: usize,
}

/// Where a subscriber starts.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StartPoint {
    /// A new client gets what was published since its function was called.
    Since(Instant),
    /// A client that reconnects; `None` if its id cannot be read.
    After(Option<PublicId>),
}

/// A subscriber's position.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cursor {
    Starting(StartPoint),
    Reading { last: EventId, generation: u64 },
}

/// What a subscriber reads next.
pub(crate) enum RingItem {
    /// The cursor has a new position, which may not follow from its previous one.
    Positioned {
        has_gap: bool,
    },
    Event(Arc<StoredEvent>),
    /// The next event was discarded before the subscriber read it.
    Overrun,
    /// The mirror has not reached an owner for [`MAX_INTERRUPTION`].
    Unreachable,
}

pub(crate) struct Ring(Mutex<RingState>);

struct RingState {
    /// The id of the newest event. `None` in a mirror before the owner's first batch.
    newest: Option<EventId>,
    events: VecDeque<Arc<StoredEvent>>,
    memory: usize,
    /// The forms of discarded events that connections had not yet written.
    unsent: Vec<Bytes>,
    /// When the newest discarded event was published.
    discarded_at: Option<Instant>,
    /// Counts the batches that did not continue a mirror's events.
    generation: u64,
    /// Where a mirror has left earlier epochs, the latest first. One returns if its owner was wrongly taken for dead.
    former_epochs: Vec<EventId>,
    /// Since when a mirror has failed to reach an owner, which may have had events.
    interrupted_at: Option<Instant>,
    /// An owner has released the channel, or a mirror has been interrupted for too long.
    is_closed: bool,
    last_used: Instant,
    readers: Slab<Option<Waker>>,
}

/// What [`retention`](crate::retention) needs to know of a ring.
pub(crate) struct RingUsage {
    pub(crate) memory: usize,
    pub(crate) has_latest_value: bool,
    /// `None` while it has readers.
    pub(crate) unused_for: Option<Duration>,
}

impl Ring {
    /// The ring of an owner has an epoch; a mirror learns it from the owner.
    pub(crate) fn new(epoch: Option<u64>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(RingState {
            newest: epoch.map(|epoch| EventId { epoch, sequence: 0 }),
            events: VecDeque::new(),
            memory: 0,
            unsent: Vec::new(),
            discarded_at: None,
            generation: 0,
            former_epochs: Vec::new(),
            interrupted_at: None,
            is_closed: false,
            last_used: Instant::now(),
            readers: Slab::new(),
        })))
    }

    pub(crate) fn newest(&self) -> Option<EventId> {
        self.0.lock().newest
    }

    /// Numbers an event as the owner.
    pub(crate) fn append(&self, event: &Event) -> EventId {
        let mut state = self.0.lock();
        let now = Instant::now();
        state.last_used = now;
        let id = state.push(event, now);
        wake_readers(state);
        id
    }

    /// Adds the owner's events to a mirror.
    pub(crate) fn apply(&self, batch: &EventBatch) {
        let now = Instant::now();
        let time_of = |age| now.checked_sub(age).unwrap_or(now);
        let mut state = self.0.lock();
        let was_interrupted = state.interrupted_at.take().is_some();
        state.is_closed = false;
        if state.newest != Some(batch.after) {
            let had_other_owner = state.newest.map_or(was_interrupted, |id| id.epoch != batch.after.epoch);
            if let Some(former) = state.newest.filter(|_| had_other_owner) {
                state.former_epochs.truncate(MAX_FORMER_EPOCHS - 1);
                state.former_epochs.insert(0, former);
            }
            state.discard(usize::MAX);
            state.discarded_at = if had_other_owner { Some(now) } else { batch.discarded_age.map(time_of) };
            state.newest = Some(batch.after);
            state.generation += 1;
        }
        for (event, age) in &batch.events {
            state.push(event, time_of(*age));
        }
        wake_readers(state);
    }

    pub(crate) fn set_interrupted(&self) {
        let mut state = self.0.lock();
        if state.interrupted_at.get_or_insert_with(Instant::now).elapsed() >= MAX_INTERRUPTION {
            state.is_closed = true;
            wake_readers(state);
        }
    }

    /// Ends the streams of the gateways that follow an owner's ring.
    pub(crate) fn close(&self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        wake_readers(state);
    }

    /// Discards events above this age, unless they continue a latest value.
    pub(crate) fn expire(&self, max_age: Duration, now: Instant) -> RingUsage {
        let mut state = self.0.lock();
        let has_latest_value = state.starts_with_latest();
        if !has_latest_value {
            let expired = state.events.partition_point(|event| now.duration_since(event.published_at) > max_age);
            state.discard(expired);
        }
        let unused_for = state.readers.is_empty().then(|| now.duration_since(state.last_used));
        state.unsent.retain(|form| !form.is_unique());
        let memory = state.memory + state.unsent.iter().map(Bytes::len).sum::<usize>();
        RingUsage { memory, has_latest_value, unused_for }
    }

    /// The time of what [`evict_oldest`](Self::evict_oldest) would free; `None` if there is nothing.
    pub(crate) fn oldest_evictable(&self) -> Option<Instant> {
        let state = self.0.lock();
        let has_readers = !state.readers.is_empty();
        // The owner would not send it to a mirror again.
        if has_readers && state.starts_with_latest() && state.memory <= SMALL_VALUE_BYTES {
            return None;
        }
        state.events.front().map(|event| event.published_at).or((!has_readers).then_some(state.last_used))
    }

    /// Discards the oldest event. Returns its memory, and whether the ring is left without events and readers.
    pub(crate) fn evict_oldest(&self) -> (usize, bool) {
        let mut state = self.0.lock();
        let memory = state.memory;
        state.discard(1);
        if state.events.len() <= state.events.capacity() / 4 {
            state.events.shrink_to_fit();
        }
        (memory - state.memory, state.events.is_empty() && state.readers.is_empty())
    }
}

/// Wakes outside the lock, which each reader takes next.
fn wake_readers(mut state: MutexGuard<'_, RingState>) {
    let wakers: Vec<_> = state.readers.iter_mut().filter_map(|(_, waker)| waker.take()).collect();
    drop(state);
    wakers.into_iter().for_each(Waker::wake);
}

impl RingState {
    fn push(&mut self, event: &Event, published_at: Instant) -> EventId {
        if event.kind == EventKind::Latest {
            self.discard(usize::MAX);
        }
        let newest = self.newest.get_or_insert(EventId { epoch: 0, sequence: 0 });
        newest.sequence += 1;
        let id = *newest;

        // Space for the encodings, in which a line break or another control character takes up to seven bytes.
        let controls = event.data.iter().filter(|byte| byte.is_ascii_control()).count();
        let memory = EVENT_OVERHEAD_BYTES + 3 * event.data.len() + 12 * controls;
        self.memory += memory;
        self.events.push_back(Arc::new(StoredEvent {
            id,
            kind: event.kind,
            // Copied, because a slice would keep the whole buffer of its connection.
            data: Bytes::copy_from_slice(&event.data),
            as_event_stream: OnceLock::new(),
            as_envelope: OnceLock::new(),
            published_at,
            memory,
        }));
        while self.events.len() > MAX_EVENTS || self.memory > MAX_RING_BYTES {
            self.discard(1);
        }
        id
    }

    fn discard(&mut self, count: usize) {
        for event in self.events.drain(..count.min(self.events.len())) {
            self.memory -= event.memory;
            let encodings = [&event.as_event_stream, &event.as_envelope].into_iter().filter_map(OnceLock::get);
            let is_unsent = |form: &&Bytes| form.len() > EVENT_OVERHEAD_BYTES && !form.is_unique();
            self.unsent.extend(encodings.chain([&event.data]).filter(is_unsent).cloned());
            self.discarded_at = self.discarded_at.max(Some(event.published_at));
        }
    }

    /// Whether the oldest event replaces all that were discarded.
    fn starts_with_latest(&self) -> bool {
        self.events.front().is_some_and(|event| event.kind == EventKind::Latest)
    }

    /// The sequence number before the oldest event.
    fn base(&self, newest: EventId) -> u64 {
        newest.sequence - self.events.len() as u64
    }

    /// The sequence number after which a subscriber continues; `None` if it may have missed events.
    fn locate(&self, start: StartPoint, newest: EventId) -> Option<u64> {
        let base = self.base(newest);
        // A client may come from a gateway that is slightly ahead of this one.
        let known = base..=newest.sequence + MAX_EVENTS as u64;
        match start {
            StartPoint::After(Some(id)) if known.contains(&id.sequence) && id.is_of_epoch(newest.epoch) => {
                Some(id.sequence)
            }
            _ if self.starts_with_latest() => Some(base),
            StartPoint::Since(since) if self.discarded_at.is_none_or(|discarded_at| discarded_at < since) => {
                Some(self.last_before(since, newest))
            }
            StartPoint::Since(_) | StartPoint::After(_) => None,
        }
    }

    /// The sequence number of the last event before this time.
    fn last_before(&self, time: Instant, newest: EventId) -> u64 {
        self.base(newest) + self.events.partition_point(|event| event.published_at < time) as u64
    }

    /// Where a subscriber continues after a gap: before the whole epoch, or else before the newest event, because at the
    /// oldest a slow reader would be overrun again. It gets no event from before its admission, and none twice.
    fn skip_gap(&self, called_at: Instant, newest: EventId) -> u64 {
        let base = self.base(newest);
        let oldest = if base == 0 { 0 } else { base.max(newest.sequence - 1) };
        let seen = self.former_epochs.iter().find(|id| id.epoch == newest.epoch).map_or(0, |id| id.sequence);
        oldest.max(seen).max(self.last_before(called_at, newest))
    }

    fn position(&self, start: StartPoint, called_at: Instant, newest: EventId, cursor: &mut Cursor) -> RingItem {
        let located = self.locate(start, newest);
        let last =
            EventId { epoch: newest.epoch, sequence: located.unwrap_or_else(|| self.skip_gap(called_at, newest)) };
        *cursor = Cursor::Reading { last, generation: self.generation };
        RingItem::Positioned { has_gap: located.is_none() }
    }

    fn read(&self, cursor: &mut Cursor, called_at: Instant) -> Option<RingItem> {
        let newest = self.newest?;
        let last = match *cursor {
            Cursor::Starting(start) => return Some(self.position(start, called_at, newest, cursor)),
            Cursor::Reading { last, generation } if generation != self.generation => {
                return Some(self.position(StartPoint::After(Some(last.into())), called_at, newest, cursor));
            }
            Cursor::Reading { last, .. } => last,
        };
        let index = match last.sequence.checked_sub(self.base(newest)) {
            Some(index) => index,
            None if self.starts_with_latest() => 0,
            None => return Some(RingItem::Overrun),
        };
        let event = self.events.get(usize::try_from(index).ok()?)?;
        *cursor = Cursor::Reading { last: event.id, generation: self.generation };
        Some(RingItem::Event(Arc::clone(event)))
    }

    fn batch_after(&self, after: Option<EventId>, newest: EventId) -> EventBatch {
        let base = self.base(newest);
        let known = after.filter(|id| id.epoch == newest.epoch);
        let sequence = known.map_or(base, |id| id.sequence.clamp(base, newest.sequence));
        let events = self.events.iter().skip((sequence - base) as usize);
        let with_age = |stored: &Arc<StoredEvent>| {
            (Event { kind: stored.kind, data: stored.data.clone() }, stored.published_at.elapsed())
        };
        EventBatch {
            after: EventId { epoch: newest.epoch, sequence },
            discarded_age: self.discarded_at.map(|discarded_at| discarded_at.elapsed()),
            events: events.map(with_age).collect(),
        }
    }
}

/// A reader's registration, which keeps the ring in use.
pub(crate) struct RingReader {
    ring: Arc<Ring>,
    key: usize,
}

impl RingReader {
    pub(crate) fn new(ring: &Arc<Ring>) -> Self {
        Self { key: ring.0.lock().readers.insert(None), ring: Arc::clone(ring) }
    }

    /// The next item for a subscriber whose function was called at `called_at`.
    pub(crate) fn poll_item(&self, cursor: &mut Cursor, called_at: Instant, cx: &Context<'_>) -> Poll<RingItem> {
        let mut state = self.ring.0.lock();
        match state.read(cursor, called_at) {
            Some(item) => Poll::Ready(item),
            None if state.is_closed => Poll::Ready(RingItem::Unreachable),
            None => self.wait(&mut state, cx),
        }
    }

    /// All events after `sent` for a gateway, also none if this is its first batch. `None` once the ring is closed.
    pub(crate) fn poll_batch(
        &self,
        sent: &mut Option<EventId>,
        is_first: bool,
        cx: &Context<'_>,
    ) -> Poll<Option<EventBatch>> {
        let mut state = self.ring.0.lock();
        match state.newest {
            Some(newest) if is_first || *sent != Some(newest) => {
                Poll::Ready(Some(state.batch_after(sent.replace(newest), newest)))
            }
            _ if state.is_closed => Poll::Ready(None),
            _ => self.wait(&mut state, cx),
        }
    }

    fn wait<T>(&self, state: &mut RingState, cx: &Context<'_>) -> Poll<T> {
        state.readers[self.key] = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for RingReader {
    fn drop(&mut self) {
        let mut state = self.ring.0.lock();
        let waker = state.readers.remove(self.key);
        state.last_used = Instant::now();
        drop(state);
        drop(waker);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_evicted_event_counts_until_it_is_sent() {
        let ring = Ring::new(Some(1));
        let memory = || ring.expire(Duration::MAX, Instant::now()).memory;
        ring.append(&Event { kind: EventKind::Message, data: "x".repeat(5_000).into() });
        let in_connections = vec![ring.0.lock().events[0].data.clone(); 3];

        ring.evict_oldest();
        assert_eq!(memory(), 5_000);
        drop(in_connections);
        assert_eq!(memory(), 0);
    }
}
