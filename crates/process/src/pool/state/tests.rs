use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

/// A process that can end, and a call that can be cancelled.
#[derive(Default)]
struct FakeMember {
    has_ended: AtomicBool,
    is_frozen: AtomicBool,
}

impl FakeMember {
    fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
    }
}

impl PooledProcess for FakeMember {
    fn id(&self) -> u32 {
        0
    }

    fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::SeqCst)
    }

    fn set_frozen(&self, is_frozen: bool) {
        self.is_frozen.store(is_frozen, Ordering::SeqCst);
    }
}

impl WaitingCall for FakeMember {
    fn is_cancelled(&self) -> bool {
        self.has_ended()
    }
}

const SECOND: Duration = Duration::from_secs(1);
const LIMITS: PoolLimits = PoolLimits {
    calls: 2,
    processes: 4,
    starts: 3,
    cores: 4,
    call_timeout: SECOND,
    idle_timeout: SECOND,
    may_freeze: false,
    backoff: Backoff { initial: SECOND, max: Duration::from_secs(60) },
};

/// A start that takes no processor time, and is always worth it.
const QUICK_START: StartCost = StartCost { elapsed: SECOND, computing: Duration::ZERO, run_delay: SECOND };

type FakePool = PoolState<FakeMember, FakeMember>;

/// A pool with these running processes.
fn pool_of(processes: &[Arc<FakeMember>]) -> FakePool {
    let mut pool = PoolState::with_limits(LIMITS);
    pool.starting = processes.len();
    for process in processes {
        pool.add_started(Arc::clone(process), QUICK_START);
    }
    pool
}

fn processes<const N: usize>() -> [Arc<FakeMember>; N] {
    std::array::from_fn(|_| Arc::default())
}

fn add_waiting(pool: &mut FakePool, calls: usize) {
    (0..calls).for_each(|_| pool.enqueue(FakeMember::default(), false));
}

#[test]
fn a_call_goes_to_the_process_with_the_fewest_calls() {
    let all = processes::<2>();
    let mut pool = pool_of(&all);
    let order: Vec<_> = std::iter::from_fn(|| pool.acquire()).collect();
    let number_of = |process: &Arc<FakeMember>| all.iter().position(|one| Arc::ptr_eq(one, process)).unwrap();
    assert_eq!(order.iter().map(number_of).collect::<Vec<_>>(), [0, 1, 0, 1], "until all are full");
    assert!(!pool.release(&all[1], true, Instant::now()));
    assert!(pool.acquire().is_some_and(|process| Arc::ptr_eq(&process, &all[1])));
}

#[test]
fn a_discarded_process_completes_its_calls_and_gets_no_more() {
    let all = processes::<1>();
    let mut pool = pool_of(&all);
    let now = Instant::now();
    assert!(pool.acquire().is_some() && pool.acquire().is_some());
    assert!(!pool.release(&all[0], false, now));
    assert!(pool.acquire().is_none());
    assert!(pool.release(&all[0], true, now));
    assert!(pool.members.is_empty());
}

#[test]
fn as_many_processes_start_as_waiting_calls_need_within_the_limits() {
    let mut pool = pool_of(&[]);
    let now = Instant::now();
    for (more_calls, expected) in [(1, 1), (1, 0), (1, 1), (6, 1), (50, 0)] {
        add_waiting(&mut pool, more_calls);
        assert_eq!(pool.plan_starts(now).starts, expected, "{} wait", pool.waiting.len());
    }
    for process in processes::<3>() {
        pool.add_started(process, QUICK_START);
    }
    assert_eq!(pool.plan_starts(now).starts, 1, "four processes are the limit");
}

#[test]
fn waiting_calls_are_served_in_order_and_cancelled_ones_are_skipped() {
    let mut pool = pool_of(&processes::<1>());
    add_waiting(&mut pool, 2);
    pool.waiting[0].call.end();
    assert!(pool.next_waiting().is_some());
    assert!(pool.next_waiting().is_none());
}

#[test]
fn the_backoff_doubles_with_each_failed_start() {
    let mut pool = pool_of(&[]);
    let mut now = Instant::now();
    pool.failures.was_repeated = true;
    let mut backoffs = Vec::new();
    for _ in 0..8 {
        add_waiting(&mut pool, 4);
        assert_eq!(pool.plan_starts(now).starts, 2);
        assert!(pool.record_failed_start("exit status: 1", now).is_empty(), "another process is starting");
        assert_eq!(pool.record_failed_start("exit status: 1", now).len(), 4);
        let left = pool.backoff_left(now).unwrap();
        assert_eq!(pool.plan_starts(now).starts, 0);
        backoffs.push(left.as_secs());
        now += left;
    }
    assert_eq!(backoffs, [1, 2, 4, 8, 16, 32, 60, 60]);
    assert_eq!(pool.backoff_left(now), None);
}

#[test]
fn idle_processes_are_evicted_except_for_warm_ones() {
    let all = processes::<3>();
    let mut pool = pool_of(&all);
    let later = Instant::now() + 2 * SECOND;
    assert!(pool.acquire().is_some());
    assert_eq!(pool.evict_idle(2, true, later).len(), 1);
    assert_eq!(pool.evict_idle(0, true, later).len(), 1, "a process with a call stays");
    pool.release(&all[0], true, later);
    assert_eq!(pool.evict_idle(0, true, later).len(), 0);
    assert_eq!(pool.members.len(), 1);
    pool.warm = 2;
    assert_eq!(pool.plan_starts(later).starts, 1);
}

#[test]
fn a_burst_from_zero_starts_one_process_per_core_and_more_only_if_its_queue_lasts() {
    let mut pool = FakePool::with_limits(PoolLimits { cores: 1, ..LIMITS });
    let now = Instant::now();
    add_waiting(&mut pool, 50);
    assert_eq!(pool.plan_starts(now), StartPlan { starts: 1, is_deferred: false });
    pool.add_started(Arc::default(), StartCost { elapsed: SECOND, computing: SECOND, ..StartCost::default() });
    while pool.next_waiting().is_some() {}
    assert_eq!(pool.plan_starts(now), StartPlan { starts: 0, is_deferred: true });
    assert_eq!(pool.plan_starts(now + SECOND / 10), StartPlan { starts: 1, is_deferred: false });
}

#[test]
fn a_burst_survives_one_failed_start() {
    let mut pool = FakePool::with_limits(PoolLimits { cores: 1, ..LIMITS });
    let now = Instant::now();
    add_waiting(&mut pool, 50);
    for failed_calls in [0, 50] {
        assert_eq!(pool.plan_starts(now).starts, 1);
        assert_eq!(pool.record_failed_start("exit status: 1", now).len(), failed_calls);
    }
    assert_eq!((pool.backoff_left(now), pool.start_failure()), (Some(SECOND), Some("exit status: 1")));
}

#[test]
fn synchronous_calls_get_a_process_first() {
    let mut pool = pool_of(&[]);
    for is_background in [true, false, true, false] {
        pool.enqueue(FakeMember::default(), is_background);
    }
    assert_eq!(pool.waiting.iter().map(|queued| queued.is_background).collect::<Vec<_>>(), [false, false, true, true]);
}

#[test]
fn the_last_process_of_the_newest_version_is_frozen_until_a_call_comes() {
    let all = processes::<2>();
    let mut pool = pool_of(&all);
    pool.limits.may_freeze = true;
    let later = Instant::now() + 2 * SECOND;
    assert_eq!(pool.evict_idle(0, true, later).len(), 1);
    assert!(all[1].is_frozen.load(Ordering::SeqCst) && pool.frozen_idle_since().is_some());
    assert!(pool.acquire().is_some());
    assert!(!all[1].is_frozen.load(Ordering::SeqCst) && pool.take_frozen().is_none());

    pool.release(&all[1], true, later);
    assert_eq!(pool.evict_idle(1, true, later + SECOND).len(), 0);
    assert!(!all[1].is_frozen.load(Ordering::SeqCst), "a warm process keeps running");
    assert_eq!(pool.evict_idle(0, false, later + SECOND).len(), 1, "an older version keeps none");
}

#[test]
fn no_more_computing_processes_start_than_the_cores_can_serve() {
    let mut pool = pool_of(&processes::<3>());
    pool.limits.cores = 1;
    while pool.acquire().is_some() {}
    add_waiting(&mut pool, 10);

    let later = Instant::now() + SECOND;
    let mut sample_with = |runnable| {
        let usage = SampledUsage { runnable, ..SampledUsage::default() };
        pool.record_sample(&[(SECOND, usage); 3]);
        (pool.capacity(), pool.plan_starts(later).starts)
    };
    assert_eq!(sample_with(SECOND), (3, 0));
    assert_eq!(sample_with(Duration::ZERO), (8, 1));
}

/// Its processes compute so much that the cores allow one of them, with one call that waits for its head.
fn computing_pool(processes: &[Arc<FakeMember>], calls: usize) -> FakePool {
    let mut pool = pool_of(processes);
    pool.limits.calls = calls;
    let usage = SampledUsage { computing: 80 * SECOND, runnable: 80 * SECOND, memory_bytes: 0 };
    pool.record_sample(&[(20 * SECOND, usage)]);
    pool.limits.cores = 1;
    assert_eq!(pool.capacity(), 1);
    pool
}

#[test]
fn open_streams_do_not_count_against_the_limit_for_computing() {
    let all = processes::<1>();
    let mut pool = computing_pool(&all, 61);
    for open in 1..=60 {
        assert!(pool.acquire().is_some());
        assert!(pool.acquire().is_none(), "a call waits for its head");
        pool.count_answered(&all[0], true);
        assert_eq!(pool.capacity(), open + 1);
    }

    assert!(pool.acquire().is_some());
    pool.count_answered(&all[0], true);
    assert!(pool.acquire().is_none(), "the configured limit counts all calls");
}

#[test]
fn a_process_that_only_streams_does_not_keep_another_from_starting() {
    let all = processes::<1>();
    let mut pool = computing_pool(&all, 1);
    assert!(pool.acquire().is_some());
    add_waiting(&mut pool, 1);
    let now = Instant::now();
    assert_eq!([now, now + SECOND].map(|time| pool.plan_starts(time).starts), [0, 0]);

    pool.count_answered(&all[0], true);
    assert_eq!(pool.plan_starts(now + 2 * SECOND).starts, 1);
}
