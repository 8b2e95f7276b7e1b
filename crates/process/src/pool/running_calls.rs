//! The calls that a process is running. Only an engine says which of them a request belongs to. For other programs,
//! what a request inherits is estimated, in a way that never cuts work short.

use std::{collections::BTreeSet, sync::Arc};

use onrush_invoke::{CallStart, ParentCall};
use onrush_runtime::{CallLife, CallStopped};
use parking_lot::Mutex;
use slab::Slab;
use tokio::{sync::Notify, time::Instant};

/// How many stopped calls of an engine are remembered, because their handlers may still run.
const MAX_STOPPED: usize = 16_384;

/// One entry for each running call.
#[derive(Default)]
pub(crate) struct RunningCalls {
    table: Mutex<CallTable>,
    added: Notify,
}

#[derive(Default)]
struct CallTable {
    calls: Slab<RunningCall>,
    last_serial: u64,
    /// When the calls started that have timed out or were cancelled.
    stopped: BTreeSet<Instant>,
}

struct RunningCall {
    /// Tells a call from a later one with the same key.
    serial: u64,
    call: ParentCall,
    /// Only for the calls of an engine.
    life: Option<Arc<CallLife>>,
    /// Requests to the platform that are attributed to it and have no response yet.
    pending_requests: u32,
}

/// A request of the process to the platform, until its response arrives.
pub(crate) struct AttributedRequest<'a> {
    calls: &'a RunningCalls,
    /// The key and the serial number of its call.
    owner: Option<(usize, u64)>,
    pub(crate) parent: ParentCall,
}

/// The call to which a request of an engine belongs.
pub(crate) struct RequestOwner {
    pub(crate) parent: ParentCall,
    /// `None` if the request belongs to no running call.
    pub(crate) life: Option<Arc<CallLife>>,
}

impl RunningCalls {
    /// Returns the key for [`Self::remove`].
    pub(super) fn add(&self, call: ParentCall) -> usize {
        self.insert(call, None)
    }

    /// The same for a call that [`Self::find`] finds.
    pub(crate) fn insert(&self, call: ParentCall, life: Option<Arc<CallLife>>) -> usize {
        let mut table = self.table.lock();
        table.last_serial += 1;
        let serial = table.last_serial;
        let key = table.calls.insert(RunningCall { serial, call, life, pending_requests: 0 });
        drop(table);
        self.added.notify_one();
        key
    }

    /// Returns while a call runs, or if one has started since the last time.
    pub(crate) async fn wait_for_call(&self) {
        if self.is_empty() {
            self.added.notified().await;
        }
    }

    pub(crate) fn remove(&self, key: usize) {
        self.table.lock().calls.try_remove(key);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.table.lock().calls.is_empty()
    }

    /// Keeps refusing the requests of a call after it is removed.
    pub(crate) fn remember_stopped(&self, started: Instant) {
        let stopped = &mut self.table.lock().stopped;
        stopped.insert(started);
        if stopped.len() > MAX_STOPPED {
            stopped.pop_first();
        }
    }

    /// The call with this key and start; `None` if it has finished.
    pub(crate) fn find(&self, key: usize, started: Instant) -> Result<Option<RequestOwner>, CallStopped> {
        let table = self.table.lock();
        match table.calls.get(key).filter(|running| running.call.started == Some(CallStart::Exact(started))) {
            Some(running) => Ok(Some(RequestOwner { parent: running.call.clone(), life: running.life.clone() })),
            None if table.stopped.contains(&started) => Err(CallStopped),
            None => Ok(None),
        }
    }

    /// The lowest depth, which never cuts a chain early.
    pub(crate) fn lowest_depth(&self) -> u32 {
        self.table.lock().calls.iter().map(|(_, running)| running.call.depth).min().unwrap_or_default()
    }

    /// Attributes a request to the least deep call that is not waiting for the platform already. Without that
    /// exception, a cycle through this process would always count from its first call, and never end.
    pub(crate) fn attribute_request(&self) -> AttributedRequest<'_> {
        let mut table = self.table.lock();
        let calls = &mut table.calls;
        // No deadline is the latest one.
        let deadlines = calls.iter().map(|(_, running)| running.call.deadline);
        let deadline = deadlines.max_by_key(|deadline| (deadline.is_none(), *deadline)).flatten();
        let is_unambiguous = calls.len() == 1;
        let earliest = calls.iter().filter_map(|(_, running)| running.call.started).map(CallStart::instant).min();
        let started = earliest.map(if is_unambiguous { CallStart::Exact } else { CallStart::Earliest });
        let is_in_attempt = calls.iter().all(|(_, running)| running.call.is_in_attempt);
        let chosen = calls.iter_mut().min_by_key(|(_, running)| (running.pending_requests > 0, running.call.depth));
        let Some((key, running)) = chosen else {
            return AttributedRequest { calls: self, owner: None, parent: ParentCall::default() };
        };

        running.pending_requests += 1;
        // A request in the trace of another call would be worse than one without a trace.
        let trace = running.call.trace.clone().filter(|_| is_unambiguous);
        let parent = ParentCall { depth: running.call.depth, deadline, trace, started, is_in_attempt };
        AttributedRequest { calls: self, owner: Some((key, running.serial)), parent }
    }
}

impl Drop for AttributedRequest<'_> {
    fn drop(&mut self) {
        let Some((key, serial)) = self.owner else { return };
        if let Some(running) = self.calls.table.lock().calls.get_mut(key).filter(|running| running.serial == serial) {
            running.pending_requests -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use onrush_invoke::Deadline;

    use super::*;

    fn at_depth(depth: u32) -> ParentCall {
        ParentCall { depth, ..ParentCall::default() }
    }

    #[test]
    fn the_shortest_running_chain_counts() {
        let calls = RunningCalls::default();
        let [deep, first, second] = [9, 2, 2].map(|depth| calls.add(at_depth(depth)));
        let lowest_after = |ended| {
            calls.remove(ended);
            calls.lowest_depth()
        };
        assert_eq!([first, second, deep].map(lowest_after), [2, 9, 0]);
    }

    #[test]
    fn a_cycle_through_one_process_gets_deeper() {
        let calls = RunningCalls::default();
        calls.add(at_depth(0));
        let outer = calls.attribute_request();
        calls.add(at_depth(3));
        assert_eq!((outer.parent.depth, calls.attribute_request().parent.depth), (0, 3));

        drop(outer);
        assert_eq!(calls.attribute_request().parent.depth, 0);
    }

    #[test]
    fn concurrent_calls_pass_on_the_latest_deadline_and_no_trace() {
        let calls = RunningCalls::default();
        let start = Instant::now();
        let [early, late] = [1, 9].map(|seconds| ParentCall {
            depth: 0,
            deadline: Some(Deadline::after(Duration::from_secs(seconds))),
            trace: Some(seconds.into()),
            started: Some(CallStart::Exact(start + Duration::from_millis(seconds))),
            is_in_attempt: seconds == 1,
        });
        calls.add(early.clone());
        assert_eq!(calls.attribute_request().parent, early);

        calls.add(late.clone());
        let started = Some(CallStart::Earliest(start + Duration::from_millis(1)));
        assert_eq!(calls.attribute_request().parent, ParentCall { trace: None, started, ..late });

        calls.add(ParentCall { deadline: None, ..early });
        assert_eq!(calls.attribute_request().parent.deadline, None);
    }
}
