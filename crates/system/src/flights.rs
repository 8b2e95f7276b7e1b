//! Single-flight: concurrent callers with the same key share one piece of work.

use std::{collections::BTreeMap, sync::Arc};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared, WeakShared},
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The result of running work. The work is cancelled when the last copy is dropped.
pub type Flight<V> = Shared<BoxFuture<'static, V>>;

/// The work that is running, by its key. `P` tells those who join how far it is.
pub struct Flights<K, V, P = ()>(Arc<Mutex<FlightTable<K, V, P>>>);

struct FlightTable<K, V, P> {
    running: BTreeMap<K, TableEntry<V, P>>,
    started: u64,
}

struct TableEntry<V, P> {
    number: u64,
    flight: WeakShared<BoxFuture<'static, V>>,
    progress: P,
}

/// Removes a flight from the table when it ends or is cancelled, so that no caller joins finished work.
struct EntryGuard<K: Ord, V, P> {
    table: Arc<Mutex<FlightTable<K, V, P>>>,
    key: K,
    number: u64,
}

impl<K: Ord, V, P> Drop for EntryGuard<K, V, P> {
    fn drop(&mut self) {
        let mut table = self.table.lock();
        // A cancelled flight may have a successor already.
        if table.running.get(&self.key).is_some_and(|entry| entry.number == self.number) {
            table.running.remove(&self.key);
        }
    }
}

impl<K, V, P> Default for Flights<K, V, P> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(FlightTable { running: BTreeMap::new(), started: 0 })))
    }
}

impl<K: Ord + Clone + Send + 'static, V: Clone + Send + Sync + 'static, P: Clone + Send + 'static> Flights<K, V, P> {
    /// The running work with this key.
    pub fn find(&self, key: &K) -> Option<Flight<V>> {
        self.0.lock().running.get(key)?.flight.upgrade()
    }

    /// Joins the running work with this key, or the one that `start` returns. `start` must not use this table.
    pub fn join<W>(&self, key: K, start: impl FnOnce() -> (W, P)) -> (Flight<V>, P)
    where
        W: Future<Output = V> + Send + 'static,
    {
        let mut table = self.0.lock();
        if let Some(entry) = table.running.get(&key)
            && let Some(flight) = entry.flight.upgrade()
        {
            return (flight, entry.progress.clone());
        }
        let (work, progress) = start();
        table.started += 1;
        let number = table.started;
        let guard = EntryGuard { table: Arc::clone(&self.0), key: key.clone(), number };
        let work = work.map(move |result| {
            drop(guard);
            result
        });
        let flight = work.boxed().shared();
        let entry = flight.downgrade().map(|flight| TableEntry { number, flight, progress: progress.clone() });
        table.running.extend(entry.map(|entry| (key, entry)));
        (flight, progress)
    }
}

impl<K: Ord + Clone + Send + 'static, V: Clone + Send + Sync + 'static> Flights<K, V> {
    /// Like [`Self::join`], but new work goes on in a task after its callers have given up, so that later ones get its
    /// result.
    pub fn join_task(&self, key: K, work: impl Future<Output = V> + Send + 'static) -> Flight<V> {
        let mut is_new = false;
        let (flight, ()) = self.join(key, || {
            is_new = true;
            (work, ())
        });
        if is_new {
            tokio::spawn(flight.clone());
        }
        flight
    }
}

impl<K: Ord + Clone + Send + 'static, V: Clone + Send + Sync + 'static> Flights<K, Option<V>> {
    /// Runs `work`, which may borrow from its caller, unless that of another caller is running.
    ///
    /// # Errors
    /// The caller's own work has failed. After that, as after a cancellation, the next caller runs its work.
    pub async fn join_or_run<E>(&self, key: K, work: impl Future<Output = Result<V, E>>) -> Result<V, E> {
        loop {
            let mut own_result = None;
            let (flight, ()) = self.join(key.clone(), || {
                let (sender, receiver) = oneshot::channel();
                own_result = Some(sender);
                (receiver.map(Result::ok), ())
            });
            if let Some(sender) = own_result {
                let value = work.await?;
                sender.send(value.clone()).ok();
                // Ends the flight now, even if the other callers run later.
                flight.await;
                return Ok(value);
            }
            if let Some(value) = flight.await {
                return Ok(value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::future::{join, join3};
    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    async fn slowly<T>(value: T) -> T {
        sleep(SECOND * 2).await;
        value
    }

    #[tokio::test(start_paused = true)]
    async fn only_running_work_of_the_same_key_is_shared() {
        let flights = Flights::default();
        let fly = |key: char, value: u8| flights.join(key, || (slowly(value), ())).0;
        assert_eq!(join3(fly('a', 1), fly('a', 2), fly('b', 3)).await, (1, 1, 3));

        let ended = fly('a', 4);
        ended.clone().await;
        assert_eq!(fly('a', 5).await, 5);
        assert!(flights.0.lock().running.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn work_ends_with_its_last_caller_unless_it_has_a_task() {
        let flights = Flights::default();
        timeout(SECOND, flights.join((), || (slowly(1), ())).0).await.unwrap_err();
        assert!(flights.0.lock().running.is_empty());

        timeout(SECOND, flights.join_task((), slowly(2))).await.unwrap_err();
        assert_eq!(flights.join_task((), slowly(3)).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_caller_runs_its_work_after_a_failure_or_a_cancellation() {
        let flights = Flights::default();
        let run = |result: Result<u8, ()>| flights.join_or_run((), slowly(result));
        assert_eq!(join3(run(Err(())), run(Ok(1)), run(Ok(2))).await, (Err(()), Ok(1), Ok(1)));

        let (cancelled, next) = join(async { timeout(SECOND, run(Ok(3))).await }, run(Ok(4))).await;
        assert!(cancelled.is_err());
        assert_eq!(next, Ok(4));
    }
}
