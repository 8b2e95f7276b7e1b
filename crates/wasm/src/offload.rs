//! Decides where a call computes: quick functions on the thread that has the request, all others on the guest threads.
//!
//! Offloading a call to another thread, and returning its reply, costs as much as a tiny function itself. But the
//! thread that has the request also serves connections, Raft and gossip. So only functions whose calls have been
//! quick stay there, and a call that takes longer moves to the guest threads while it runs.
//!
//! If quick calls ran as soon as they were read, their backlog would wait in the kernel and in tokio, where neither the
//! router nor the fair scheduler sees it. So a call yields while it holds its slot: the requests that are ready then
//! find the slots taken, and are forwarded, queued or refused like those of long calls.

use std::{
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use onrush_invoke::box_future;
use onrush_runtime::{CallPriority, Permit};
use onrush_system::thread_cpu_time;
use tokio::{
    runtime::Handle,
    task::{AbortHandle, JoinHandle},
    time::Instant,
};

use crate::run_queue::{is_backlogged, is_batch_over, yield_to_others};

/// The average before the first call.
const UNKNOWN: u64 = u64::MAX;

/// A function that computes for at most this long, in nanoseconds, is tiny. A small script takes about half of it.
const TINY: u64 = 100_000;

/// The moving average changes by 1/8 of the difference with each call.
const WEIGHT: u64 = 8;

/// A single call counts for at most this many times the quick limit. When the operating system preempts a thread
/// during a call, the call looks long. On a busy machine that happens to one in a few dozen, and two or three of them
/// must not make a quick function look long. One that has become long is offloaded after half a dozen calls.
const MAX_OUTLIER: u64 = 2;

/// A call that waits, as for a store, may compute this many times the quick limit in all, if none of its polls exceeds
/// the limit. It blocks its thread no longer than other quick calls, and offloading it costs two handovers per wait.
const QUICK_POLLS: u64 = 4;

/// Measures how long the calls of one version compute, and runs them on the right threads.
pub(crate) struct OffloadPolicy {
    /// Calls with at most this average are quick, in nanoseconds; 0 if all calls are offloaded.
    quick_limit: u64,
    /// A moving average, in nanoseconds.
    average: AtomicU64,
    /// The total of all calls that were not quick, in nanoseconds.
    long_total: AtomicU64,
    /// The compute time of all calls since it was last taken, in nanoseconds.
    unreported: AtomicU64,
}

/// Where a call computes, once its turn has come.
pub(crate) struct CallTurn {
    /// Whether it starts on the thread that has the request.
    pub(crate) is_quick: bool,
    pub(crate) priority: CallPriority,
}

impl OffloadPolicy {
    /// Versions whose calls compute for at most `quick_limit` on average are not offloaded.
    pub(crate) fn new(quick_limit: Duration) -> Self {
        Self {
            quick_limit: as_nanos(quick_limit),
            average: AtomicU64::new(UNKNOWN),
            long_total: AtomicU64::new(0),
            unreported: AtomicU64::new(0),
        }
    }

    /// Waits for the turn of a call. It waits here and not on the guest threads, where calls that have their turn would
    /// queue behind all that still wait.
    pub(crate) async fn wait_for_turn(&self, permit: &mut dyn Permit) -> CallTurn {
        let mut has_waited = false;
        let priority = poll_fn(|cx| {
            let turn = permit.poll_turn(cx);
            has_waited |= turn.is_pending();
            turn
        })
        .await;

        // On this thread, a queue of quick calls would take the core from guests and programs, whose priority is lower.
        let is_tiny = self.is_tiny();
        let is_quick = self.is_quick() && (is_tiny || !has_waited || !permit.has_rivals());
        // The queue adds too much to a tiny call, so those use it only on a thread that has no time to spare.
        if is_quick && (!is_tiny || is_backlogged() || has_waited && is_batch_over()) {
            yield_to_others().await;
            permit.start_clock();
        }
        CallTurn { is_quick, priority }
    }

    /// Starts the work of a call, with `is_quick` from its [`CallTurn`]. That of a quick function is
    /// polled here first, which is mostly enough: a task with its wake-ups and timers costs as much as a tiny
    /// function. Returns `None` if the work is done.
    pub(crate) fn start_call<W: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        create_work: impl FnOnce() -> W,
        is_quick: bool,
        guest_threads: &Handle,
    ) -> impl Future<Output = Option<AbortHandle>> {
        let clock = if is_quick && self.is_tiny() { ComputeClock::Wall } else { ComputeClock::ThreadCpu };
        // Boxed before anything else: the work has some kilobytes, which a future around it would copy once more.
        let policy = Arc::clone(self);
        let work = box_future(|| MeasuredWork { work: create_work(), policy, total: 0, longest_poll: 0, clock });
        async move {
            match Handle::try_current() {
                Ok(current) if is_quick => {
                    let mut work = Some(work);
                    poll_fn(|cx| {
                        Poll::Ready(work.take().and_then(|work| start_here(work, cx, &current, guest_threads)))
                    })
                    .await
                }
                _ => Some(guest_threads.spawn(work).abort_handle()),
            }
        }
    }

    /// Yields to other requests before the reply of a tiny function is written. So replies are written in a row, and
    /// their reader is woken once for all of them instead of once for each, which costs about as much as such a
    /// function. This delays the reply by the time that the others compute, so only tiny functions do it.
    pub(crate) async fn yield_if_tiny(&self) {
        if self.is_tiny() {
            yield_to_others().await;
        }
    }

    fn is_tiny(&self) -> bool {
        self.average.load(Ordering::Relaxed) <= TINY.min(self.quick_limit)
    }

    /// Whether calls start on the thread that has the request.
    fn is_quick(&self) -> bool {
        self.quick_limit > 0 && self.average.load(Ordering::Relaxed) <= self.quick_limit
    }

    /// The total compute time of all calls that were not quick.
    pub(crate) fn long_compute_time(&self) -> Duration {
        Duration::from_nanos(self.long_total.load(Ordering::Relaxed))
    }

    /// The work of each call has a reference to the policy, beside that of the version.
    pub(crate) fn running_calls(self: &Arc<Self>) -> usize {
        Arc::strong_count(self) - 1
    }

    /// The compute time of all calls since the last time.
    pub(crate) fn take_compute_time(&self) -> Duration {
        Duration::from_nanos(self.unreported.swap(0, Ordering::Relaxed))
    }

    /// Records the compute time of a call. Of two calls that end at the same moment, one may be lost, which does no
    /// harm.
    fn record_call(&self, total: u64, longest_poll: u64) {
        let nanos = longest_poll.max(total / QUICK_POLLS);
        let average = self.average.load(Ordering::Relaxed);
        self.average.store(updated_average(average, nanos, self.quick_limit), Ordering::Relaxed);
        if nanos > self.quick_limit {
            self.long_total.fetch_add(total, Ordering::Relaxed);
        }
    }
}

/// Polls the work once on this thread, and spawns a task for the rest.
fn start_here(
    mut work: Pin<Box<MeasuredWork<impl Future<Output = ()> + Send + 'static>>>,
    cx: &mut Context<'_>,
    current: &Handle,
    guest_threads: &Handle,
) -> Option<AbortHandle> {
    // A panic ends only this call, as it would in its own task; the panic hook has reported it.
    let polled = catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx)));
    match polled {
        Ok(Poll::Pending) if work.is_long() => Some(guest_threads.spawn(for_guest_thread(work)).abort_handle()),
        // The first poll of the task registers its own waker, which replaces the one of this poll.
        Ok(Poll::Pending) => {
            let task = MovableTask { work: Some(work), moved: None, guest_threads: guest_threads.clone() };
            Some(current.spawn(task).abort_handle())
        }
        Ok(Poll::Ready(())) | Err(_) => None,
    }
}

/// Selects the clock for work that moves to a guest thread.
fn for_guest_thread<F>(mut work: Pin<Box<MeasuredWork<F>>>) -> Pin<Box<MeasuredWork<F>>> {
    *work.as_mut().project().clock = ComputeClock::ThreadCpu;
    work
}

/// Measures how long a poll computes.
#[derive(Debug, Clone, Copy)]
enum ComputeClock {
    /// For tiny functions, which are rarely preempted, and to which two system calls would add much.
    Wall,
    /// The CPU time of the thread. By the wall clock, quick functions on a busy core would look long, would therefore
    /// move to the guest threads, and would look longer still.
    ThreadCpu,
}

impl ComputeClock {
    /// Runs `work` and measures it, in nanoseconds.
    fn measure<T>(self, work: impl FnOnce() -> T) -> (T, u64) {
        match self {
            Self::Wall => {
                let start = Instant::now();
                let result = work();
                (result, as_nanos(start.elapsed()))
            }
            Self::ThreadCpu => {
                let start = thread_cpu_time();
                let result = work();
                (result, as_nanos(thread_cpu_time().saturating_sub(start)))
            }
        }
    }
}

/// The moving average after one more call.
fn updated_average(average: u64, nanos: u64, quick_limit: u64) -> u64 {
    let nanos = nanos.min(quick_limit.saturating_mul(MAX_OUTLIER));
    if average == UNKNOWN { nanos } else { average - average / WEIGHT + nanos / WEIGHT }
}

fn as_nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

pin_project_lite::pin_project! {
    /// The work of a call, with its compute time in nanoseconds.
    struct MeasuredWork<F> {
        #[pin]
        work: F,
        policy: Arc<OffloadPolicy>,
        total: u64,
        longest_poll: u64,
        clock: ComputeClock,
    }
}

impl<F: Future<Output = ()>> Future for MeasuredWork<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        let (polled, nanos) = this.clock.measure(|| this.work.poll(cx));
        this.policy.unreported.fetch_add(nanos, Ordering::Relaxed);
        *this.total = this.total.saturating_add(nanos);
        *this.longest_poll = nanos.max(*this.longest_poll);
        ready!(polled);
        this.policy.record_call(*this.total, *this.longest_poll);
        Poll::Ready(())
    }
}

impl<F> MeasuredWork<F> {
    /// Whether a single poll has computed for longer than the quick limit.
    fn is_long(&self) -> bool {
        self.longest_poll > self.policy.quick_limit
    }
}

/// Work that runs on this runtime, and moves to the guest threads once it is long.
struct MovableTask<F> {
    work: Option<Pin<Box<MeasuredWork<F>>>>,
    moved: Option<JoinHandle<()>>,
    guest_threads: Handle,
}

impl<F: Future<Output = ()> + Send + 'static> Future for MovableTask<F> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        if let Some(work) = &mut this.work {
            let polled = work.as_mut().poll(cx);
            if polled.is_ready() || !work.is_long() {
                return polled;
            }
            // The first poll of the new task registers its own waker, so later wake-ups reach it there.
            this.moved = this.work.take().map(|work| this.guest_threads.spawn(for_guest_thread(work)));
        }
        match &mut this.moved {
            // A panic on the guest thread was reported there.
            Some(moved) => Pin::new(moved).poll(cx).map(drop),
            None => Poll::Ready(()),
        }
    }
}

impl<F> Drop for MovableTask<F> {
    fn drop(&mut self) {
        if let Some(moved) = &self.moved {
            moved.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread::{self, ThreadId};

    use parking_lot::Mutex;
    use proptest::prelude::*;
    use tokio::{sync::oneshot, task::yield_now};

    use super::*;

    const QUICK_LIMIT: u64 = 500_000;

    proptest! {
        #[test]
        fn the_average_stays_between_old_and_new(average in 0..10 * QUICK_LIMIT, nanos in 0..10 * QUICK_LIMIT) {
            let updated = updated_average(average, nanos, QUICK_LIMIT);
            let counted = nanos.min(QUICK_LIMIT * MAX_OUTLIER);
            prop_assert!(updated <= average.max(counted));
            prop_assert!(updated.saturating_add(WEIGHT) >= average.min(counted));
        }
    }

    #[test]
    fn one_outlier_is_forgotten_after_a_few_calls() {
        let mut average = updated_average(UNKNOWN, u64::MAX, QUICK_LIMIT);
        let mut calls = 0;
        while average > QUICK_LIMIT {
            average = updated_average(average, 20_000, QUICK_LIMIT);
            calls += 1;
        }
        assert!((3..10).contains(&calls), "{calls}");
    }

    #[test]
    fn a_quick_function_stays_quick_with_one_long_call_in_twenty_and_a_long_one_is_soon_detected() {
        let mut average = 170_000;
        for call in 0..10_000 {
            let nanos = if call % 20 < 1 || call % 400 < 2 { 10_000_000 } else { 170_000 };
            average = updated_average(average, nanos, QUICK_LIMIT);
            assert!(average <= QUICK_LIMIT, "call {call}: {average}");
        }
        let calls = (1..).find(|_| {
            average = updated_average(average, 5_000_000, QUICK_LIMIT);
            average > QUICK_LIMIT
        });
        assert!(calls <= Some(6), "{calls:?}");
    }

    #[test]
    fn a_call_with_a_few_short_polls_is_quick_and_one_with_many_or_a_long_one_is_not() {
        for (polls, each, expected) in [(2, 400_000, true), (20, 400_000, false), (1, 600_000, false)] {
            let policy = OffloadPolicy::new(Duration::from_nanos(QUICK_LIMIT));
            policy.record_call(polls * each, each);
            assert_eq!(policy.is_quick(), expected, "{polls} polls of {each} ns");
        }
    }

    /// Waits in the queue for one poll if `is_queued`, and counts how often its clock is started after a yield.
    #[derive(Default)]
    struct TurnPermit {
        is_queued: bool,
        has_rivals: bool,
        yields: u32,
    }

    impl Permit for TurnPermit {
        fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<CallPriority> {
            cx.waker().wake_by_ref();
            if std::mem::take(&mut self.is_queued) { Poll::Pending } else { Poll::Ready(CallPriority::Normal) }
        }

        fn poll_compute(&mut self, _: &mut Context<'_>) -> Poll<Result<(), onrush_invoke::InvokeError>> {
            Poll::Ready(Ok(()))
        }

        fn pause(&mut self) {}

        fn start_clock(&mut self) {
            self.yields += 1;
        }

        fn has_rivals(&self) -> bool {
            self.has_rivals
        }
    }

    #[tokio::test(start_paused = true)]
    async fn quick_calls_show_their_backlog_by_yielding_with_their_slot() {
        let turn = async |nanos, is_queued, has_rivals| {
            let policy = OffloadPolicy::new(Duration::from_nanos(QUICK_LIMIT));
            policy.record_call(nanos, nanos);
            let mut permit = TurnPermit { is_queued, has_rivals, yields: 0 };
            (policy.wait_for_turn(&mut permit).await.is_quick, permit.yields)
        };
        assert_eq!(turn(300_000, false, true).await, (true, 1));
        assert_eq!(turn(300_000, true, false).await, (true, 1));
        assert_eq!(turn(300_000, true, true).await, (false, 0), "it shares the guest threads with its rivals");
        assert_eq!(turn(900_000, false, false).await, (false, 0));

        assert_eq!(turn(20_000, false, true).await, (true, 0), "the thread has time to spare");
        assert_eq!(turn(20_000, true, true).await, (true, 0), "the batch goes on");
        tokio::time::advance(Duration::from_millis(2)).await;
        assert_eq!(turn(20_000, true, true).await, (true, 1), "the batch is over");
        tokio::join!(biased; yield_to_others(), tokio::time::advance(Duration::from_millis(50)));
        assert_eq!(turn(20_000, false, true).await, (true, 1), "the thread is backlogged");
    }

    /// A runtime with a single thread for guests.
    struct GuestThread {
        runtime: tokio::runtime::Runtime,
        id: ThreadId,
    }

    async fn start_guest_thread() -> GuestThread {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let id = runtime.spawn(async { thread::current().id() }).await.unwrap();
        GuestThread { runtime, id }
    }

    /// Runs a call whose work is polled `polls` times and computes for `busy` each time. Returns the threads of the
    /// polls.
    async fn poll_threads(
        policy: &Arc<OffloadPolicy>,
        guest_thread: &GuestThread,
        busy: Duration,
        polls: usize,
    ) -> Vec<ThreadId> {
        let threads = Arc::new(Mutex::new(Vec::new()));
        let (done, ended) = oneshot::channel();
        let seen = Arc::clone(&threads);
        let work = async move {
            for _ in 0..polls {
                seen.lock().push(thread::current().id());
                let start = thread_cpu_time();
                while thread_cpu_time() - start < busy {
                    std::hint::spin_loop();
                }
                yield_now().await;
            }
            done.send(()).unwrap();
        };
        policy.start_call(|| work, policy.is_quick(), guest_thread.runtime.handle()).await;
        ended.await.unwrap();
        threads.lock().clone()
    }

    #[tokio::test]
    async fn quick_functions_stay_and_long_calls_move_to_the_guest_threads() {
        let guest_thread = start_guest_thread().await;
        let here = thread::current().id();
        let policy = Arc::new(OffloadPolicy::new(Duration::from_millis(50)));
        let unknown = poll_threads(&policy, &guest_thread, Duration::ZERO, 1).await;
        assert_eq!(unknown, [guest_thread.id], "the first call is offloaded");
        while !policy.is_quick() {
            yield_now().await;
        }
        assert_eq!(poll_threads(&policy, &guest_thread, Duration::ZERO, 2).await, [here, here]);
        let long = poll_threads(&policy, &guest_thread, Duration::from_millis(60), 2).await;
        assert_eq!(long, [here, guest_thread.id], "it moves after the first poll");
        guest_thread.runtime.shutdown_background();
    }

    #[tokio::test]
    async fn work_that_never_waits_needs_no_task_even_if_it_panics() {
        let guest_thread = start_guest_thread().await;
        let policy = Arc::new(OffloadPolicy::new(Duration::from_secs(1)));
        policy.average.store(0, Ordering::Relaxed);
        let (done, ended) = oneshot::channel();
        let task =
            policy.start_call(|| async move { done.send(7).unwrap() }, true, guest_thread.runtime.handle()).await;
        assert!(task.is_none());
        assert_eq!(ended.await.unwrap(), 7);
        let (held, released) = oneshot::channel::<()>();
        let work = async move {
            let _held = held;
            panic!("on purpose");
        };
        assert!(policy.start_call(|| work, policy.is_quick(), guest_thread.runtime.handle()).await.is_none());
        assert!(released.await.is_err(), "what it held is dropped");
        guest_thread.runtime.shutdown_background();
    }

    #[tokio::test]
    async fn a_quick_limit_of_zero_offloads_all_calls() {
        let guest_thread = start_guest_thread().await;
        let policy = Arc::new(OffloadPolicy::new(Duration::ZERO));
        for _ in 0..3 {
            assert_eq!(poll_threads(&policy, &guest_thread, Duration::ZERO, 1).await, [guest_thread.id]);
        }
        guest_thread.runtime.shutdown_background();
    }

    #[tokio::test]
    async fn aborting_the_task_ends_work_that_has_moved() {
        let guest_thread = start_guest_thread().await;
        let policy = Arc::new(OffloadPolicy::new(Duration::from_nanos(1)));
        policy.average.store(0, Ordering::Relaxed);
        let (held, released) = oneshot::channel::<()>();
        let (started, moved) = oneshot::channel();
        let work = async move {
            yield_now().await;
            started.send(thread::current().id()).unwrap();
            std::future::pending::<()>().await;
            drop(held);
        };
        let task = policy.start_call(|| work, policy.is_quick(), guest_thread.runtime.handle()).await.unwrap();
        assert_eq!(moved.await.unwrap(), guest_thread.id);
        task.abort();
        assert!(released.await.is_err(), "what it held is dropped");
        guest_thread.runtime.shutdown_background();
    }
}
