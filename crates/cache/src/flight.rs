//! Single-flight execution: of identical concurrent calls, the first one leads and the others wait for its reply. A
//! flight lasts from the start of an execution until its reply is complete.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

use onrush_invoke::{CoalesceOptions, InvokeError, SharingKey};
use tokio::{sync::watch, time::Instant};

use crate::{cache_status::ForwardReason, shared_reply::SharedReply, validity::Validity};

#[derive(Clone)]
pub(crate) enum FlightState {
    Running,
    /// A reply for all calls whose requests match the leader's.
    Replied(Arc<SharedReply>),
    /// The execution failed; one of the waiting calls leads the next one.
    Failed(InvokeError),
    /// The execution failed, and all waiting calls get the failure (`share-errors`).
    FailedForAll(InvokeError),
    /// The reply is only for the leader; waiting calls run on their own.
    NotShareable,
}

/// One execution that other calls can wait for.
pub(crate) struct Flight {
    key: SharingKey,
    /// After a write or a purge, further calls need another execution.
    validity: Validity,
    started_at: Instant,
    state: watch::Sender<FlightState>,
}

impl Flight {
    /// A flight that other calls cannot join, because it is in no [`FlightTable`].
    pub(crate) fn unlisted(key: SharingKey, validity: Validity) -> (Arc<Self>, watch::Receiver<FlightState>) {
        let (state, watcher) = watch::channel(FlightState::Running);
        (Arc::new(Self { key, validity, started_at: Instant::now(), state }), watcher)
    }

    pub(crate) const fn validity(&self) -> &Validity {
        &self.validity
    }

    /// Whether further calls may have its reply.
    fn is_current(&self, coalesce: &CoalesceOptions) -> bool {
        let is_outdated = match &*self.state.borrow() {
            FlightState::Replied(reply) => reply.validity.is_outdated(),
            _ => self.validity.is_outdated(),
        };
        self.started_at.elapsed() < coalesce.lock_age && !is_outdated
    }

    /// Adds a waiting call, unless there are too many.
    fn watch(&self, coalesce: &CoalesceOptions) -> Option<watch::Receiver<FlightState>> {
        // One of the receivers is the leader's.
        let waiting = self.state.receiver_count().saturating_sub(1);
        u32::try_from(waiting).is_ok_and(|waiting| waiting < coalesce.waiters).then(|| self.state.subscribe())
    }

    /// Sends the outcome to all waiting calls, if there are any.
    pub(crate) fn publish(&self, state: FlightState) {
        self.state.send_replace(state);
    }

    /// Whether no outcome has been published yet.
    pub(crate) fn is_running(&self) -> bool {
        matches!(*self.state.borrow(), FlightState::Running)
    }

    /// Whether calls besides the leader wait.
    pub(crate) fn has_waiters(&self) -> bool {
        self.state.receiver_count() > 1
    }

    /// Waits until no call watches. Another one can join right after that.
    pub(crate) async fn wait_until_unwatched(&self) {
        self.state.closed().await;
    }
}

/// The part of a call in the execution of its request.
pub(crate) enum FlightRole<T> {
    /// Execute; other calls may wait for the reply.
    Lead(Arc<Flight>, watch::Receiver<FlightState>),
    /// Wait for a running execution.
    Wait(watch::Receiver<FlightState>),
    /// Execute without sharing: too many calls wait already, or too many flights are in progress.
    RunAlone,
    /// Execute without sharing, because the reply is not expected to be shareable.
    Bypass(ForwardReason),
    /// Nothing to execute: the reply has been stored in the meantime.
    Cached(T),
}

/// The flights that calls can join, by key.
pub(crate) struct FlightTable {
    shards: Vec<Mutex<FlightShard>>,
    count: AtomicUsize,
    max_flights: usize,
}

type FlightShard = HashMap<SharingKey, Arc<Flight>>;

/// Enough to keep lock contention between cores low.
const SHARDS: usize = 64;

impl FlightTable {
    pub(crate) fn new(max_flights: usize) -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        Self { shards, count: AtomicUsize::new(0), max_flights }
    }

    /// Joins the flight for this key or starts one. `find_cached` looks into the cache again under the lock: an
    /// execution stores its reply before it leaves the table, so a call that finds no flight may find the reply.
    /// Only a leader calls `observe`, which takes a lock that all keys share.
    pub(crate) fn join_or_lead<T>(
        &self,
        key: SharingKey,
        observe: impl FnOnce() -> Validity,
        coalesce: &CoalesceOptions,
        find_cached: impl FnOnce() -> Option<T>,
    ) -> FlightRole<T> {
        let mut shard = self.lock_shard(key);
        if let Some(flight) = shard.get(&key).filter(|flight| flight.is_current(coalesce)) {
            return flight.watch(coalesce).map_or(FlightRole::RunAlone, FlightRole::Wait);
        }
        if let Some(cached) = find_cached() {
            return FlightRole::Cached(cached);
        }
        if self.count.load(Ordering::Relaxed) >= self.max_flights {
            return FlightRole::RunAlone;
        }
        let (flight, watcher) = Flight::unlisted(key, observe());
        if shard.insert(key, Arc::clone(&flight)).is_none() {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        FlightRole::Lead(flight, watcher)
    }

    /// Joins the flight for this key, if there is one with room.
    pub(crate) fn join(&self, key: SharingKey, coalesce: &CoalesceOptions) -> Option<watch::Receiver<FlightState>> {
        self.lock_shard(key).get(&key).filter(|flight| flight.is_current(coalesce))?.watch(coalesce)
    }

    /// Closes a flight to further calls.
    pub(crate) fn remove(&self, flight: &Arc<Flight>) {
        self.remove_from(&mut self.lock_shard(flight.key), flight);
    }

    /// Closes a flight if no call watches it and `is_unused`; returns whether it did.
    pub(crate) fn remove_if_unwatched(&self, flight: &Arc<Flight>, is_unused: impl FnOnce() -> bool) -> bool {
        let mut shard = self.lock_shard(flight.key);
        let removes = flight.state.receiver_count() == 0 && is_unused();
        if removes {
            self.remove_from(&mut shard, flight);
        }
        removes
    }

    /// A flight that was too old or outdated may have been replaced by another one, which must stay.
    fn remove_from(&self, shard: &mut FlightShard, flight: &Arc<Flight>) {
        if shard.get(&flight.key).is_some_and(|listed| Arc::ptr_eq(listed, flight)) {
            shard.remove(&flight.key);
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn lock_shard(&self, key: SharingKey) -> MutexGuard<'_, FlightShard> {
        let shard = &self.shards[usize::from(key.0[31]) % SHARDS];
        shard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const KEY: SharingKey = SharingKey([1; 32]);

    fn coalesce() -> CoalesceOptions {
        CoalesceOptions { waiters: 2, share_errors: false, lock_age: Duration::from_secs(5) }
    }

    fn join_or_lead(flights: &FlightTable) -> FlightRole<()> {
        flights.join_or_lead(KEY, Validity::lasting, &coalesce(), || None)
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_call_leads_and_a_bounded_number_waits() {
        let flights = FlightTable::new(9);
        let FlightRole::Lead(flight, leader) = join_or_lead(&flights) else { panic!() };
        let FlightRole::Wait(one) = join_or_lead(&flights) else { panic!() };
        let FlightRole::Wait(two) = join_or_lead(&flights) else { panic!() };
        assert!(matches!(join_or_lead(&flights), FlightRole::RunAlone));
        drop((leader, one, two));
        assert!(!flights.remove_if_unwatched(&flight, || false));
        assert!(flights.remove_if_unwatched(&flight, || true));
        assert_eq!(flights.count(), 0);
        assert!(matches!(
            flights.join_or_lead(KEY, Validity::lasting, &coalesce(), || Some(())),
            FlightRole::Cached(())
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_flight_is_replaced_and_its_end_does_not_remove_the_new_one() {
        let flights = FlightTable::new(9);
        let FlightRole::Lead(old, _watcher) = join_or_lead(&flights) else { panic!() };
        tokio::time::advance(Duration::from_secs(5)).await;
        let FlightRole::Lead(_new, _new_watcher) = join_or_lead(&flights) else { panic!() };
        assert!(matches!(join_or_lead(&flights), FlightRole::Wait(_)));
        flights.remove(&old);
        assert_eq!(flights.count(), 1);
        assert!(matches!(join_or_lead(&flights), FlightRole::Wait(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_flights_is_bounded() {
        let flights = FlightTable::new(1);
        let FlightRole::Lead(..) = join_or_lead(&flights) else { panic!() };
        let other = flights.join_or_lead(SharingKey([2; 32]), Validity::lasting, &coalesce(), || None::<()>);
        assert!(matches!(other, FlightRole::RunAlone));
    }
}
