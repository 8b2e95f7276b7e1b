//! The event loop of a call: microtasks, timers, and I/O that waits for the host.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, VecDeque},
};

use rquickjs::{Ctx, Function, Object, Persistent, Result, Undefined};
use wasip2::{clocks::monotonic_clock, io::poll};

use crate::{
    ambient::{Taint, reach_host},
    convert::define,
    http::{Operation, state_requests},
    interpreter::{call_hook, report_uncaught},
};

pub(crate) type Callback = Persistent<Function<'static>>;

thread_local! {
    /// By deadline in nanoseconds, then by id, which is the order of their creation.
    static TIMERS: RefCell<BTreeMap<(u64, u32), Callback>> = const { RefCell::new(BTreeMap::new()) };
    static DEADLINES: RefCell<BTreeMap<u32, u64>> = const { RefCell::new(BTreeMap::new()) };
    static LAST_TIMER: Cell<u32> = const { Cell::new(0) };
    static PENDING: RefCell<VecDeque<(Operation, Callback)>> = const { RefCell::new(VecDeque::new()) };
    static IS_FINISHED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn install(host: &Object<'_>) -> Result<()> {
    define(host, "startTimer", start_timer)?;
    define(host, "cancelTimer", |id: u32| drop(remove_timer(id)))?;
    define(host, "finishCall", || IS_FINISHED.set(true))
}

/// Calls `callback(error, value)` when the operation has finished.
pub(crate) fn submit(operation: Operation, callback: Function<'_>) {
    let callback = Persistent::save(&callback.ctx().clone(), callback);
    PENDING.with_borrow_mut(|pending| pending.push_back((operation, callback)));
}

/// Runs until the library finishes the call, or nothing can happen any more. What is still pending then is dropped.
pub(crate) fn run(ctx: &Ctx<'_>) {
    run_microtasks(ctx);
    while !IS_FINISHED.get() {
        let has_progress = run_due_timer(ctx) | run_finished_operations(ctx) | run_state_responses(ctx);
        if !has_progress && !wait_for_event() {
            call_hook(ctx, "abandonCall", ());
            break;
        }
    }

    IS_FINISHED.set(false);
    drop((TIMERS.take(), DEADLINES.take(), PENDING.take()));
    state_requests::clear();
}

pub(crate) fn run_microtasks(ctx: &Ctx<'_>) {
    while let Err(error) = ctx.drain_jobs() {
        if let Ok(exception) = error.into_value(ctx) {
            call_hook(ctx, "reportUncaught", (exception,));
        }
    }
}

fn start_timer<'js>(ctx: Ctx<'js>, milliseconds: f64, callback: Function<'js>) -> u32 {
    let id = LAST_TIMER.get().wrapping_add(1);
    LAST_TIMER.set(id);
    if reach_host(Taint::Timer) {
        let deadline = monotonic_clock::now().saturating_add((milliseconds * 1e6) as u64);
        DEADLINES.with_borrow_mut(|deadlines| deadlines.insert(id, deadline));
        TIMERS.with_borrow_mut(|timers| timers.insert((deadline, id), Persistent::save(&ctx, callback)));
    }
    id
}

fn remove_timer(id: u32) -> Option<Callback> {
    let deadline = DEADLINES.with_borrow_mut(|deadlines| deadlines.remove(&id))?;
    TIMERS.with_borrow_mut(|timers| timers.remove(&(deadline, id)))
}

fn next_timer() -> Option<(u64, u32)> {
    TIMERS.with_borrow(|timers| timers.keys().next().copied())
}

fn run_due_timer(ctx: &Ctx<'_>) -> bool {
    let due = next_timer().filter(|(deadline, _)| *deadline <= monotonic_clock::now());
    let Some(callback) = due.and_then(|(_, id)| remove_timer(id)) else { return false };

    report_uncaught(ctx, callback.restore(ctx).and_then(|callback| callback.call(())));
    run_microtasks(ctx);
    true
}

/// Tries each pending operation once.
fn run_finished_operations(ctx: &Ctx<'_>) -> bool {
    let mut has_progress = false;
    for _ in 0..PENDING.with_borrow(VecDeque::len) {
        let Some((mut operation, callback)) = PENDING.with_borrow_mut(VecDeque::pop_front) else { break };
        let Some(outcome) = operation.try_finish() else {
            PENDING.with_borrow_mut(|pending| pending.push_back((operation, callback)));
            continue;
        };
        let called = callback.restore(ctx).and_then(|callback| match outcome {
            Ok(value) => callback.call((Undefined, value)),
            Err(message) => callback.call((message,)),
        });
        report_uncaught(ctx, called);
        run_microtasks(ctx);
        has_progress = true;
    }
    has_progress
}

/// Takes the responses that have arrived. If nothing else can happen, it waits for them, which saves four host calls.
fn run_state_responses(ctx: &Ctx<'_>) -> bool {
    let mut has_progress = false;
    for _ in 0..state_requests::count_running() {
        let may_wait = PENDING.with_borrow(VecDeque::is_empty) && next_timer().is_none();
        if IS_FINISHED.get() || !state_requests::settle_next(ctx, may_wait) {
            break;
        }
        run_microtasks(ctx);
        has_progress = true;
    }
    has_progress
}

/// Blocks until a timer is due or an operation can continue. Returns false if there is nothing to wait for.
fn wait_for_event() -> bool {
    let mut events: Vec<_> =
        PENDING.with_borrow(|pending| pending.iter().filter_map(|(operation, _)| operation.subscribe()).collect());
    events.extend(state_requests::subscribe());
    events.extend(next_timer().map(|(deadline, _)| monotonic_clock::subscribe_instant(deadline)));
    if !events.is_empty() {
        poll::poll(&events.iter().collect::<Vec<_>>());
    }
    !events.is_empty()
}
