//! Work that is deferred until after the reply, such as the cleanup of an instance.
//!
//! [`defer`] defers work, [`run_with_deferred`] runs a connection's task and the work that it has deferred, when its
//! thread is idle. So a call does not wait for the cleanup of earlier ones. The work stays with its connection: as a
//! task of its own it would wake other threads, which makes a burst of small calls cost a third more.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    mem,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::Context,
};

use tokio::task::yield_now;

type DeferredWork = Box<dyn FnOnce() + Send>;

/// Limit of deferred work per thread. Beyond it, work runs at once: an instance that waits for its cleanup holds
/// memory that the next instance would otherwise find in the CPU caches.
const MAX_DEFERRED: usize = 16;

/// How often a connection yields to others before it runs its deferred work on a thread that is never idle.
const MAX_YIELDS: u32 = 32;

thread_local! {
    /// The work deferred during the current poll. `None` outside of [`run_with_deferred`], where nothing would run it.
    static CURRENT: RefCell<Option<Vec<DeferredWork>>> = const { RefCell::new(None) };
    /// Counts the polls of connections that had something to do.
    static ACTIVE_POLLS: Cell<u64> = const { Cell::new(0) };
    /// Whether the last connection that waited for the thread to be idle succeeded. On a thread that is never idle,
    /// deferring has no benefit and makes a small call 10 % more expensive, because the deferred work leaves the CPU
    /// caches. Only one connection then goes on deferring, to find out when the thread is idle again.
    static LAST_WAIT_SUCCEEDED: Cell<bool> = const { Cell::new(true) };
    /// Number of deferred work items. Those of a connection that moves to another thread still count here.
    static DEFERRED_COUNT: Arc<AtomicUsize> = Arc::default();
}

/// Defers `work` until the current thread is idle, or the current task ends. Outside of [`run_with_deferred`] the
/// work is dropped at once without running, and so it is if the task is aborted.
pub fn defer(work: impl FnOnce() + Send + 'static) {
    let rejected = CURRENT.with_borrow_mut(|list| match list {
        Some(list) => {
            list.push(Box::new(work));
            None
        }
        None => Some(work),
    });
    // Dropped after the borrow has ended, because dropping it may defer other work.
    drop(rejected);
}

/// Runs `task`, and between its polls the work that it has deferred.
pub async fn run_with_deferred<T>(task: impl Future<Output = T>) -> T {
    let mut task = pin!(task);
    let mut queue = DeferredQueue::default();
    poll_fn(|cx| {
        let polled = queue.collect_from(|| task.as_mut().poll(cx));
        if polled.is_ready() {
            queue.run_all()
        } else {
            queue.run_if_idle(cx)
        }
        polled
    })
    .await
}

/// The deferred work of one task.
#[derive(Default)]
struct DeferredQueue {
    work: Vec<DeferredWork>,
    idle_wait: Option<IdleWait>,
}

/// A connection's wait for its thread to be idle.
struct IdleWait {
    slots: DeferralSlots,
    /// The thread's [`ACTIVE_POLLS`] at the last yield.
    active_polls: Option<u64>,
    yields_left: u32,
}

impl DeferredQueue {
    /// Polls the task and collects the work that it defers.
    fn collect_from<T>(&mut self, poll: impl FnOnce() -> T) -> T {
        let before = self.work.len();
        let scope = DeferralScope::enter(mem::take(&mut self.work));
        let polled = poll();
        self.work = scope.take_work();
        // A poll that only checks whether the thread is idle must not look like activity to others that do the same.
        if self.idle_wait.is_none() || self.work.len() > before {
            ACTIVE_POLLS.set(ACTIVE_POLLS.get().wrapping_add(1));
        }
        polled
    }

    /// Runs the work if no other connection was active since the last yield; otherwise yields again.
    fn run_if_idle(&mut self, cx: &mut Context<'_>) {
        if self.work.is_empty() {
            return;
        }
        let active_polls = ACTIVE_POLLS.get();
        let wait = self.idle_wait.get_or_insert_with(|| IdleWait {
            slots: DeferralSlots::none(),
            active_polls: None,
            yields_left: MAX_YIELDS + 1,
        });
        if !wait.slots.try_extend_to(self.work.len()) {
            return self.run_all();
        }
        let is_idle = wait.active_polls == Some(active_polls);
        if is_idle || wait.yields_left == 0 {
            LAST_WAIT_SUCCEEDED.set(is_idle);
            return self.run_all();
        }
        wait.active_polls = Some(active_polls);
        wait.yields_left -= 1;
        // The first poll of `yield_now` schedules a wake-up after all ready tasks have run and the sockets were
        // polled.
        let _pending = pin!(yield_now()).poll(cx);
    }

    fn run_all(&mut self) {
        self.idle_wait = None;
        self.work.drain(..).for_each(|work| work());
    }
}

/// A connection's share of the thread's [`MAX_DEFERRED`].
struct DeferralSlots {
    total: Arc<AtomicUsize>,
    taken: usize,
}

impl DeferralSlots {
    fn none() -> Self {
        Self { total: DEFERRED_COUNT.with(Arc::clone), taken: 0 }
    }

    /// Takes slots until there is one for each work item; returns whether there were enough.
    fn try_extend_to(&mut self, items: usize) -> bool {
        let missing = items.saturating_sub(self.taken);
        let limit = if LAST_WAIT_SUCCEEDED.get() { MAX_DEFERRED } else { 1 };
        if missing > 0 && self.total.load(Ordering::Relaxed) + missing > limit {
            return false;
        }
        self.total.fetch_add(missing, Ordering::Relaxed);
        self.taken += missing;
        true
    }
}

impl Drop for DeferralSlots {
    fn drop(&mut self) {
        self.total.fetch_sub(self.taken, Ordering::Relaxed);
    }
}

/// Lets the running task defer work. Holds the list of an outer [`run_with_deferred`] in the meantime.
struct DeferralScope {
    outer: Option<Vec<DeferredWork>>,
}

impl DeferralScope {
    fn enter(work: Vec<DeferredWork>) -> Self {
        Self { outer: CURRENT.replace(Some(work)) }
    }

    fn take_work(self) -> Vec<DeferredWork> {
        CURRENT.with_borrow_mut(|list| list.as_mut().map(mem::take)).unwrap_or_default()
    }
}

impl Drop for DeferralScope {
    fn drop(&mut self) {
        // After a panic of the task, this drops its work.
        drop(CURRENT.replace(self.outer.take()));
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::pending,
        pin::Pin,
        sync::{Mutex, PoisonError},
        task::{Poll, Waker},
    };

    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        join,
        net::UnixStream,
    };

    use super::*;

    /// Records events in order.
    #[derive(Clone, Default)]
    struct EventLog(Arc<Mutex<Vec<String>>>);

    impl EventLog {
        fn record(&self, event: impl Into<String>) {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).push(event.into());
        }

        fn record_later(&self, event: impl Into<String>) {
            let log = self.clone();
            let event = event.into();
            defer(move || log.record(event));
        }

        fn events(&self) -> Vec<String> {
            self.0.lock().unwrap().clone()
        }
    }

    /// A connection that receives `bytes` bytes, one after the other.
    async fn busy_connection(log: EventLog, bytes: usize) {
        let (mut near, mut far) = UnixStream::pair().unwrap();
        run_with_deferred(async {
            for byte in 1..=bytes {
                far.write_all(b"x").await.unwrap();
                assert_eq!(near.read(&mut [0; 2]).await.unwrap(), 1);
                log.record(format!("byte {byte}"));
            }
        })
        .await;
    }

    /// A connection that has answered a call, has deferred its cleanup, and waits for the next call.
    async fn idle_connection(log: EventLog) {
        run_with_deferred(async {
            log.record("reply");
            log.record_later("cleanup");
            pending::<()>().await;
        })
        .await;
    }

    /// Runs both connections until the idle one has cleaned up, and returns how many bytes the busy one had received
    /// by then.
    async fn bytes_before_cleanup(bytes: usize) -> usize {
        let log = EventLog::default();
        let idle = tokio::spawn(idle_connection(log.clone()));
        let busy = tokio::spawn(busy_connection(log.clone(), bytes));
        while !log.events().contains(&"cleanup".to_owned()) {
            yield_now().await;
        }
        let before = log.events().iter().position(|event| event == "cleanup").unwrap();
        idle.abort();
        busy.abort();
        drop(join!(idle, busy));
        before - 1
    }

    #[tokio::test]
    async fn deferred_work_waits_for_an_idle_thread_but_not_forever() {
        assert_eq!(bytes_before_cleanup(0).await, 0);
        assert_eq!(bytes_before_cleanup(5).await, 5);
        let bytes = bytes_before_cleanup(1_000).await;
        assert!((MAX_YIELDS as usize..MAX_YIELDS as usize + 3).contains(&bytes), "{bytes}");
    }

    #[tokio::test]
    async fn deferred_work_runs_when_its_task_ends() {
        let log = EventLog::default();
        run_with_deferred(async {
            log.record_later("outer, later");
            run_with_deferred(async { log.record_later("inner, later") }).await;
            log.record("outer");
        })
        .await;
        assert_eq!(log.events(), ["inner, later", "outer", "outer, later"]);
    }

    type Connection = Pin<Box<dyn Future<Output = ()>>>;

    /// Connections that have answered a call, each polled once.
    fn idle_connections(log: &EventLog, count: usize) -> Vec<Connection> {
        let mut connections: Vec<Connection> =
            (0..count).map(|_| Box::pin(idle_connection(log.clone())) as _).collect();
        connections.iter_mut().for_each(poll_once);
        connections
    }

    fn poll_once(connection: &mut Connection) {
        assert!(connection.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }

    fn cleanups(log: &EventLog) -> usize {
        log.events().iter().filter(|event| *event == "cleanup").count()
    }

    #[test]
    fn many_connections_defer_a_bounded_amount_of_work() {
        let log = EventLog::default();
        let mut connections = idle_connections(&log, MAX_DEFERRED + 2);
        assert_eq!(cleanups(&log), 2, "those beyond the limit");
        poll_once(&mut connections[0]);
        poll_once(&mut connections[0]);
        assert_eq!(cleanups(&log), 3, "the thread was idle");
        drop(connections);
        assert_eq!((cleanups(&log), DEFERRED_COUNT.with(|count| count.load(Ordering::Relaxed))), (3, 0));
    }

    #[test]
    fn one_connection_defers_a_bounded_amount_of_work() {
        let log = EventLog::default();
        let calls = log.clone();
        let mut connection: Connection = Box::pin(run_with_deferred(poll_fn(move |_| {
            calls.record_later("cleanup");
            Poll::Pending
        })));
        (0..MAX_DEFERRED).for_each(|_| poll_once(&mut connection));
        assert_eq!(cleanups(&log), 0);
        poll_once(&mut connection);
        assert_eq!(cleanups(&log), MAX_DEFERRED + 1);
    }

    #[test]
    fn a_thread_that_is_never_idle_defers_almost_nothing() {
        let log = EventLog::default();
        let mut idle = idle_connections(&log, 1).remove(0);
        let mut active: Connection = Box::pin(run_with_deferred(pending()));
        for _ in 0..=MAX_YIELDS {
            assert_eq!(cleanups(&log), 0);
            poll_once(&mut active);
            poll_once(&mut idle);
        }
        assert_eq!(cleanups(&log), 1, "after the last yield");
        let mut connections = idle_connections(&log, 5);
        assert_eq!(cleanups(&log), 5, "one still waits, to find out when the thread is idle");
        poll_once(&mut connections[0]);
        poll_once(&mut connections[0]);
        assert_eq!(cleanups(&log), 6, "the thread was idle");
        let _waiting = idle_connections(&log, 5);
        assert_eq!(cleanups(&log), 6, "all defer their cleanup again");
    }

    #[test]
    fn outside_of_a_task_or_after_a_panic_the_work_is_dropped() {
        let log = EventLog::default();
        let held = Arc::new(());
        let defer = || {
            let log = log.clone();
            let held = Arc::clone(&held);
            defer(move || {
                log.record("done");
                drop(held);
            });
        };
        defer();
        assert_eq!(Arc::strong_count(&held), 1);
        let task = run_with_deferred(async {
            defer();
            assert_eq!(Arc::strong_count(&held), 2, "deferred");
            panic!("on purpose");
        });
        let panics = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let _never = pin!(task).poll(&mut Context::from_waker(Waker::noop()));
        }));
        assert!(panics.is_err() && log.events().is_empty());
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
