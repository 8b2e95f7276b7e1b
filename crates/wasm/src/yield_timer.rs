//! Makes the thread of an asynchronous call offer its core to other threads at short intervals.
//!
//! A low priority is not enough. Once Linux has chosen a guest over a runnable thread that has used its share, such as
//! the one that serves sockets, it chooses again only at its next timer tick: up to 4 ms later at 250 Hz. A signal
//! reaches any guest, also code without epoch checks, and its handler lets Linux choose earlier.
#![allow(unsafe_code, reason = "a signal handler and a POSIX timer; each block has its safety argument")]

use std::{
    io,
    pin::Pin,
    ptr,
    sync::atomic::{AtomicPtr, AtomicU64, Ordering::SeqCst},
    task::{Context, Poll},
    time::Duration,
};

use tracing::debug;

thread_local! {
    /// `None` if the system refuses it; guests then only have their low priority.
    static TIMER: Option<ThreadTimer> =
        ThreadTimer::new().inspect_err(|error| debug!(%error, "cannot create a timer for this guest thread")).ok();

    /// For the signal handler, which must not initialise anything: the timer, and its interval while a guest runs.
    static RUNNING_TIMER: AtomicPtr<libc::c_void> = const { AtomicPtr::new(ptr::null_mut()) };
    static INTERVAL_NANOS: AtomicU64 = const { AtomicU64::new(0) };
}

pin_project_lite::pin_project! {
    /// A guest whose thread yields at an interval while it computes.
    pub(crate) struct YieldingGuest<F> {
        #[pin]
        guest: F,
        interval: Duration,
    }
}

impl<F> YieldingGuest<F> {
    /// With an interval of zero, the thread never yields.
    pub(crate) const fn new(guest: F, interval: Duration) -> Self {
        Self { guest, interval }
    }
}

impl<F: Future> Future for YieldingGuest<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        if this.interval.is_zero() {
            return this.guest.poll(cx);
        }
        TIMER.with(|timer| {
            let _running = timer.as_ref().map(|timer| timer.start(*this.interval));
            this.guest.poll(cx)
        })
    }
}

/// Signals the thread that created it.
struct ThreadTimer(libc::timer_t);

/// Stops the timer when it is dropped.
struct RunningTimer<'a>(&'a ThreadTimer);

impl ThreadTimer {
    fn new() -> io::Result<Self> {
        // SAFETY: all zeros is a valid value of both structures, and all fields that matter are set.
        let (mut action, mut event): (libc::sigaction, libc::sigevent) = unsafe { std::mem::zeroed() };
        action.sa_sigaction = yield_core as *const () as usize;
        // On its own stack, because a guest's is small. Interrupted system calls are restarted.
        action.sa_flags = libc::SA_ONSTACK | libc::SA_RESTART;
        event.sigev_notify = libc::SIGEV_THREAD_ID;
        event.sigev_signo = libc::SIGRTMIN();
        event.sigev_notify_thread_id = rustix::thread::gettid().as_raw_nonzero().get();

        let mut timer = ptr::null_mut();
        // SAFETY: the pointers are valid during the calls, and `yield_core` does only what a signal handler may do.
        let is_created = unsafe {
            libc::sigaction(event.sigev_signo, &raw const action, ptr::null_mut()) == 0
                && libc::timer_create(libc::CLOCK_MONOTONIC, &raw mut event, &raw mut timer) == 0
        };
        if is_created { Ok(Self(timer)) } else { Err(io::Error::last_os_error()) }
    }

    fn start(&self, interval: Duration) -> RunningTimer<'_> {
        self.set_interval(interval);
        RunningTimer(self)
    }

    fn set_interval(&self, interval: Duration) {
        RUNNING_TIMER.with(|timer| timer.store(self.0, SeqCst));
        INTERVAL_NANOS.with(|nanos| nanos.store(interval.as_nanos().try_into().unwrap_or(u64::MAX), SeqCst));
        signal_once_after(interval);
    }
}

/// With a delay of zero, the timer stops.
fn signal_once_after(delay: Duration) {
    let it_value = libc::timespec { tv_sec: delay.as_secs().cast_signed(), tv_nsec: delay.subsec_nanos().into() };
    let setting = libc::itimerspec { it_interval: libc::timespec { tv_sec: 0, tv_nsec: 0 }, it_value };
    let timer = RUNNING_TIMER.with(|timer| timer.load(SeqCst));
    // SAFETY: `set_interval` has stored a timer that exists, and the pointer is valid during the call. It fails only
    // for invalid arguments.
    unsafe { libc::timer_settime(timer, 0, &raw const setting, ptr::null_mut()) };
}

impl Drop for ThreadTimer {
    fn drop(&mut self) {
        // SAFETY: the timer exists, and is not used again.
        unsafe { libc::timer_delete(self.0) };
    }
}

impl Drop for RunningTimer<'_> {
    fn drop(&mut self) {
        self.0.set_interval(Duration::ZERO);
    }
}

/// The next interval begins when the thread has its core back. A periodic timer would expire while others use the core,
/// and the guest would yield again before it has computed anything.
extern "C" fn yield_core(_: libc::c_int) {
    let interval = Duration::from_nanos(INTERVAL_NANOS.with(|nanos| nanos.load(SeqCst)));
    if !interval.is_zero() {
        std::thread::yield_now();
        signal_once_after(interval);
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::atomic::AtomicBool, thread};

    use onrush_system::thread_cpu_time;
    use rustix::thread::{CpuSet, NanosleepRelativeResult, Timespec, nanosleep, sched_getcpu, sched_setaffinity};

    use super::*;

    fn is_signalled_within(time: Duration) -> bool {
        matches!(nanosleep(&Timespec::try_from(time).unwrap()), NanosleepRelativeResult::Interrupted(_))
    }

    #[tokio::test]
    async fn the_thread_is_signalled_repeatedly_and_only_while_the_guest_is_polled() {
        let guest = async { (0..3).all(|_| is_signalled_within(Duration::from_secs(5))) };
        assert!(YieldingGuest::new(guest, Duration::from_millis(1)).await);
        let next_guest = async { is_signalled_within(Duration::from_millis(20)) };
        assert!(!YieldingGuest::new(next_guest, Duration::ZERO).await);
    }

    /// Computes for `time`, unless another thread finishes before.
    fn finishes_first(time: Duration, has_winner: &AtomicBool) -> bool {
        let end = thread_cpu_time() + time;
        while thread_cpu_time() < end && !has_winner.load(SeqCst) {}
        !has_winner.swap(true, SeqCst)
    }

    #[tokio::test]
    async fn a_guest_makes_progress_on_a_core_that_another_thread_never_leaves() {
        static HAS_WINNER: AtomicBool = AtomicBool::new(false);
        let mut core = CpuSet::new();
        core.set(sched_getcpu());
        sched_setaffinity(None, &core).unwrap();

        thread::spawn(|| finishes_first(Duration::from_secs(2), &HAS_WINNER));
        let guest = async { finishes_first(Duration::from_millis(30), &HAS_WINNER) };
        assert!(YieldingGuest::new(guest, Duration::from_micros(500)).await);
    }
}
