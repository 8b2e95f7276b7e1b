//! What admission keeps for each function and each namespace while calls of theirs may come.

use std::{
    collections::HashMap,
    hash::Hash,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use onrush_types::{FunctionName, Label};

use crate::{
    adaptive_limit::AdaptiveLimit,
    call_ages::CallAges,
    hang_detector::{HangDetector, is_hang},
    moving_average::MovingAverage,
    share_claim::ShareClaim,
};

/// Under contention, asynchronous calls get a twentieth of what the synchronous calls of a namespace get.
const BACKGROUND_WEIGHT: i64 = 20;

/// The synchronous or the asynchronous calls of one function; all its versions share it. The two kinds are scheduled
/// separately, and hold the same permits.
#[derive(Debug)]
pub(crate) struct FunctionState {
    pub(crate) id: u64,
    pub(crate) namespace: Arc<NamespaceState>,
    pub(crate) running: Arc<RunningCalls>,
    /// Used only in the state that the table returns, for all kinds.
    pub(crate) claim: ShareClaim,
    pub(crate) hangs: HangDetector,
    /// The asynchronous calls of the function; set by the first one.
    background: OnceLock<Arc<Self>>,
    /// The calls that run on the shares of other workers; set by the first one.
    borrowing: OnceLock<Arc<Self>>,
    /// This node's share of the function's concurrency cap, as of the newest call.
    concurrency_cap: AtomicUsize,
    pub(crate) adaptive_limit: AdaptiveLimit,
    /// Nanoseconds that calls have computed since the load was last sampled.
    pub(crate) unsampled_compute: AtomicU64,
    /// Calls that were admitted since then.
    pub(crate) unsampled_calls: AtomicU64,
    /// Whether a call was refused since then, or has left the queue without running.
    pub(crate) was_refused: AtomicBool,
    /// Calls that were turned away since then, before they reached the worker.
    pub(crate) unsampled_shed: AtomicU64,
    /// How long a call computes in total.
    pub(crate) compute_time: MovingAverage,
    /// How long a call computes until it pauses.
    pub(crate) slice_time: MovingAverage,
    /// How long a call holds its permit.
    pub(crate) residence_time: MovingAverage,
    pub(crate) ages: CallAges,
}

/// The synchronous or the asynchronous calls of one namespace.
#[derive(Debug)]
pub(crate) struct NamespaceState {
    pub(crate) id: u64,
    /// The running calls of both kinds, then the computing ones of each, so that one operation changes two counts.
    calls: Arc<AtomicU64>,
    /// Nanoseconds that the queue has charged it since it last had no waiting or computing call.
    pub(crate) busy_time: AtomicU64,
}

/// The range of each count in [`NamespaceState::calls`].
const COUNT_RANGE: u64 = 1 << 20;

/// Set in the ids of functions and namespaces that stand for asynchronous calls.
const BACKGROUND_BIT: u64 = 1;
/// Set in the ids of functions that stand for calls with a borrowed permit.
const BORROWING_BIT: u64 = 2;

impl NamespaceState {
    const fn new(id: u64, calls: Arc<AtomicU64>) -> Self {
        Self { id, calls, busy_time: AtomicU64::new(0) }
    }

    pub(crate) const fn is_background(&self) -> bool {
        self.id & BACKGROUND_BIT != 0
    }

    /// What the scheduler charges for this compute time.
    pub(crate) const fn weigh(&self, nanos: i64) -> i64 {
        if self.is_background() { nanos.saturating_mul(BACKGROUND_WEIGHT) } else { nanos }
    }

    const fn computing_call(&self) -> u64 {
        if self.is_background() { COUNT_RANGE * COUNT_RANGE } else { COUNT_RANGE }
    }

    /// Calls of both kinds that hold a permit.
    pub(crate) fn running(&self) -> usize {
        (self.calls.load(Ordering::SeqCst) % COUNT_RANGE) as usize
    }

    /// Calls of this kind that hold a slot.
    pub(crate) fn computing(&self) -> usize {
        (self.calls.load(Ordering::SeqCst) / self.computing_call() % COUNT_RANGE) as usize
    }

    /// Whether its next call may start although all slots are taken.
    pub(crate) fn may_use_spare_slot(&self) -> bool {
        !self.is_background() && self.computing() == 0
    }

    /// A computing call returns its slot and keeps its permit.
    pub(crate) fn pause(&self) {
        self.calls.fetch_sub(self.computing_call(), Ordering::SeqCst);
    }

    /// A running call has a slot again.
    pub(crate) fn resume(&self) {
        self.calls.fetch_add(self.computing_call(), Ordering::SeqCst);
    }

    fn try_acquire(&self, limit: usize) -> bool {
        let change = |calls| ((calls % COUNT_RANGE) < limit as u64).then_some(calls + 1 + self.computing_call());
        self.calls.try_update(Ordering::SeqCst, Ordering::SeqCst, change).is_ok()
    }

    fn release(&self, is_computing: bool) {
        self.calls.fetch_sub(1 + if is_computing { self.computing_call() } else { 0 }, Ordering::SeqCst);
    }
}

/// The number of calls that hold a permit.
#[derive(Debug, Default)]
pub(crate) struct RunningCalls {
    count: AtomicUsize,
    /// The permits that other workers have borrowed, or wait for.
    loans: AtomicUsize,
    /// This node's share of the cap that the newest of them has named.
    lent_share: AtomicUsize,
}

/// Keeps a function within the cap of a borrower until it is dropped. This node's own versions may have a higher one.
pub(crate) struct LoanGuard(Arc<RunningCalls>);

impl LoanGuard {
    pub(crate) fn new(running: &Arc<RunningCalls>, share: usize) -> Self {
        running.lent_share.store(share, Ordering::SeqCst);
        running.loans.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(running))
    }
}

impl Drop for LoanGuard {
    fn drop(&mut self) {
        self.0.loans.fetch_sub(1, Ordering::SeqCst);
    }
}

impl RunningCalls {
    pub(crate) fn get(&self) -> usize {
        self.count.load(Ordering::SeqCst)
    }

    /// How many of them are lent, at most.
    pub(crate) fn lent(&self) -> usize {
        self.loans.load(Ordering::SeqCst).min(self.get())
    }

    fn loan_limit(&self) -> usize {
        if self.loans.load(Ordering::SeqCst) > 0 { self.lent_share.load(Ordering::SeqCst) } else { usize::MAX }
    }

    fn try_increment(&self, limit: usize) -> bool {
        let change = |calls| (calls < limit).then_some(calls + 1);
        self.count.try_update(Ordering::SeqCst, Ordering::SeqCst, change).is_ok()
    }

    fn decrement(&self) {
        self.count.fetch_sub(1, Ordering::SeqCst);
    }
}

impl FunctionState {
    fn new(id: u64, namespace: Arc<NamespaceState>, running: Arc<RunningCalls>) -> Arc<Self> {
        Arc::new(Self {
            id,
            namespace,
            running,
            claim: ShareClaim::default(),
            hangs: HangDetector::default(),
            background: OnceLock::new(),
            borrowing: OnceLock::new(),
            concurrency_cap: AtomicUsize::new(usize::MAX),
            adaptive_limit: AdaptiveLimit::default(),
            unsampled_compute: AtomicU64::new(0),
            unsampled_shed: AtomicU64::new(0),
            unsampled_calls: AtomicU64::new(0),
            was_refused: AtomicBool::new(false),
            compute_time: MovingAverage::default(),
            slice_time: MovingAverage::default(),
            residence_time: MovingAverage::default(),
            ages: CallAges::default(),
        })
    }

    /// The asynchronous calls of this function.
    pub(crate) fn background(&self) -> &Arc<Self> {
        self.background.get_or_init(|| {
            let calls = Arc::clone(&self.namespace.calls);
            let namespace = NamespaceState::new(self.namespace.id | BACKGROUND_BIT, calls);
            Self::new(self.id | BACKGROUND_BIT, Arc::new(namespace), Arc::clone(&self.running))
        })
    }

    /// The calls of this function that have a borrowed permit, and so do not count against this node's share.
    pub(crate) fn borrowing(&self) -> &Arc<Self> {
        self.borrowing.get_or_init(|| Self::new(self.id | BORROWING_BIT, Arc::clone(&self.namespace), Arc::default()))
    }

    /// This kind of calls, and the other kinds of which there were any.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.borrowing.get().map(Arc::as_ref)).flat_map(Self::with_background)
    }

    /// The kinds that hold the same permits as this one.
    pub(crate) fn with_background(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.background.get().map(Arc::as_ref))
    }

    /// Whether a call hangs now, or has recently done so until its deadline.
    pub(crate) fn is_hanging(&self) -> bool {
        self.kinds().any(|kind| {
            let usual = kind.residence_time.get();
            kind.hangs.has_hung_recently() || (!usual.is_zero() && is_hang(kind.ages.oldest(), usual))
        })
    }

    /// The id of the function's other kind of calls.
    pub(crate) const fn sibling_id(&self) -> u64 {
        self.id ^ BACKGROUND_BIT
    }

    /// Permits that the function may hold: the lowest of its concurrency cap, its borrowers' and its adaptive limit.
    pub(crate) fn permit_limit(&self) -> usize {
        self.concurrency_cap().min(self.running.loan_limit()).min(self.adaptive_limit.get())
    }

    /// Without the adaptive limit.
    pub(crate) fn concurrency_cap(&self) -> usize {
        self.concurrency_cap.load(Ordering::Relaxed)
    }

    pub(crate) fn set_concurrency_cap(&self, cap: usize) {
        // Each call sets it. An unchanged value is not written, so that cores do not contend for the cache line.
        if self.concurrency_cap.load(Ordering::Relaxed) != cap {
            self.concurrency_cap.store(cap, Ordering::Relaxed);
        }
    }

    pub(crate) fn record_refusal(&self) {
        if !self.was_refused.load(Ordering::Relaxed) {
            self.was_refused.store(true, Ordering::Relaxed);
        }
    }

    /// Counts one more call that runs and computes, if the limits of function and namespace allow it.
    pub(crate) fn try_acquire(&self, namespace_limit: usize) -> bool {
        self.try_acquire_within(namespace_limit, self.permit_limit())
    }

    /// The same, with `cap` as the only limit.
    pub(crate) fn try_acquire_beyond_shares(&self, cap: usize) -> bool {
        self.try_acquire_within(usize::MAX, cap)
    }

    fn try_acquire_within(&self, namespace_limit: usize, function_limit: usize) -> bool {
        if !self.namespace.try_acquire(namespace_limit) {
            return false;
        }
        let is_acquired = self.running.try_increment(function_limit);
        if !is_acquired {
            self.namespace.release(true);
        }
        is_acquired
    }

    /// A call has ended, or did not start after all.
    pub(crate) fn release(&self, is_computing: bool) {
        self.running.decrement();
        self.namespace.release(is_computing);
    }
}

/// Functions and namespaces by name; unused entries are dropped.
#[derive(Debug, Default)]
pub(crate) struct FunctionTable {
    last_id: u64,
    functions: HashMap<FunctionName, Weak<FunctionState>>,
    namespaces: HashMap<Label, Weak<NamespaceState>>,
}

impl FunctionTable {
    pub(crate) fn get_or_insert(&mut self, name: &FunctionName) -> Arc<FunctionState> {
        if let Some(function) = self.functions.get(name).and_then(Weak::upgrade) {
            return function;
        }
        let namespace = self.namespace(&name.namespace);
        let function = FunctionState::new(self.next_id(), namespace, Arc::default());
        drop_unused(&mut self.functions);
        self.functions.insert(name.clone(), Arc::downgrade(&function));
        function
    }

    fn namespace(&mut self, name: &Label) -> Arc<NamespaceState> {
        if let Some(namespace) = self.namespaces.get(name).and_then(Weak::upgrade) {
            return namespace;
        }
        let namespace = Arc::new(NamespaceState::new(self.next_id(), Arc::default()));
        drop_unused(&mut self.namespaces);
        self.namespaces.insert(name.clone(), Arc::downgrade(&namespace));
        namespace
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 2 * BORROWING_BIT;
        self.last_id
    }
}

/// Runs only when the table has doubled, so that its cost per insertion is constant.
fn drop_unused<K: Eq + Hash, V>(table: &mut HashMap<K, Weak<V>>) {
    if table.len().is_power_of_two() {
        table.retain(|_, state| state.strong_count() > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(namespace: &str, function: &str) -> FunctionName {
        FunctionName::new(namespace.parse().unwrap(), function.parse().unwrap())
    }

    #[test]
    fn functions_of_a_namespace_share_its_state_and_unused_entries_are_dropped() {
        let mut table = FunctionTable::default();
        let a = table.get_or_insert(&name("x", "a"));
        let b = table.get_or_insert(&name("x", "b"));
        let other = table.get_or_insert(&name("y", "a"));
        assert!(Arc::ptr_eq(&a.namespace, &b.namespace) && !Arc::ptr_eq(&a.namespace, &other.namespace));
        assert!(Arc::ptr_eq(&a, &table.get_or_insert(&name("x", "a"))));
        for number in 0..1_000 {
            table.get_or_insert(&name("z", &format!("f-{number}")));
        }
        assert!(table.functions.len() < 10, "{}", table.functions.len());
    }

    #[test]
    fn both_kinds_of_calls_share_the_permits_and_compute_separately() {
        let function = FunctionTable::default().get_or_insert(&name("x", "a"));
        let background = function.background();
        function.set_concurrency_cap(1);
        assert!(background.try_acquire(2) && !function.try_acquire(2));
        assert_eq!((function.namespace.running(), function.namespace.computing()), (1, 0));
        assert_eq!((background.namespace.running(), background.namespace.computing()), (1, 1));
        assert_eq!((function.sibling_id(), background.sibling_id()), (background.id, function.id));
    }

    #[test]
    fn a_call_needs_a_permit_of_its_function_and_of_its_namespace() {
        let mut table = FunctionTable::default();
        let a = table.get_or_insert(&name("x", "a"));
        let b = table.get_or_insert(&name("x", "b"));
        a.set_concurrency_cap(1);
        assert!(a.try_acquire(2) && !a.try_acquire(2));
        assert!(b.try_acquire(2) && !b.try_acquire(2), "the namespace is full");
        a.release(true);
        assert!(b.try_acquire(2));
        assert_eq!((a.running.get(), b.running.get()), (0, 2));
        assert_eq!((a.namespace.running(), a.namespace.computing()), (2, 2));
        b.namespace.pause();
        b.release(false);
        assert_eq!((b.namespace.running(), b.namespace.computing()), (1, 1));
    }
}
