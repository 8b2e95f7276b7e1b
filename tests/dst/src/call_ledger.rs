//! What clients and workers observe of asynchronous calls, and what must hold for them.

use std::collections::{BTreeMap, BTreeSet};

use onrush_async_calls::record::{CallEnd, EndedCall};
use onrush_types::InvocationId;

/// How the notes about attempts begin whose node has failed.
const LOST: &str = "the node that";

/// An asynchronous call, seen from outside. Times are numbers of events.
#[derive(Debug, Default)]
struct ObservedCall {
    /// The machine of its client.
    machine: usize,
    /// How often its function may run for it.
    max_executions: usize,
    /// Calls with the same number run in the order in which they were accepted.
    order: Option<u32>,
    sent_at: u64,
    /// When its client learned that it was accepted.
    accepted_at: Option<u64>,
    /// Whether its client was told that it will never run.
    is_refused: bool,
    /// The numbers of the attempts that ran, and when they began.
    executions: Vec<(u32, u64)>,
    /// How it ended, and the number of its last attempt.
    end: Option<(CallEnd, u32)>,
    /// Attempts whose node has failed.
    lost_attempts: usize,
}

/// All asynchronous calls of a run.
#[derive(Debug, Default)]
pub(crate) struct CallLedger {
    /// The number of events so far.
    now: u64,
    window_start: u64,
    calls: BTreeMap<InvocationId, ObservedCall>,
    violations: Vec<String>,
}

/// The numbers of calls of some kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct CallCounts {
    pub(crate) accepted: u64,
    pub(crate) repeated: u64,
    pub(crate) lost_attempts: u64,
    pub(crate) dead_letters: u64,
}

impl CallLedger {
    fn next_event(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    /// A client sends a call.
    pub(crate) fn send(&mut self, id: InvocationId, machine: usize, retries: u32, order: Option<u32>) {
        let sent_at = self.next_event();
        let max_executions = 1 + retries as usize;
        self.calls.insert(id, ObservedCall { machine, max_executions, order, sent_at, ..ObservedCall::default() });
    }

    /// The client learns that the call was accepted.
    pub(crate) fn accept(&mut self, id: InvocationId) {
        let now = self.next_event();
        self.calls.entry(id).or_default().accepted_at.get_or_insert(now);
    }

    /// The client learns that the call will never run.
    pub(crate) fn refuse(&mut self, id: InvocationId) {
        self.calls.entry(id).or_default().is_refused = true;
    }

    /// The function begins to run for a call.
    pub(crate) fn execute(&mut self, id: InvocationId, attempt: u32) {
        let now = self.next_event();
        self.calls.entry(id).or_default().executions.push((attempt, now));
    }

    /// A client has read an accepted call: as it ended, or nothing if the cluster does not know it.
    pub(crate) fn observe(&mut self, id: InvocationId, ended: Option<&EndedCall>) {
        let Some(ended) = ended else {
            self.violations.push(format!("call {id} was accepted and is lost"));
            return;
        };
        let end = (ended.end, ended.call.attempts);
        let call = self.calls.entry(id).or_default();
        call.lost_attempts = ended.call.history.iter().filter(|note| note.why.starts_with(LOST)).count();
        let first = *call.end.get_or_insert(end);
        if first != end {
            self.violations.push(format!("call {id} ended twice: {first:?} and {end:?}"));
        }
    }

    /// Accepted calls of which no end is known.
    pub(crate) fn open_calls(&self) -> Vec<InvocationId> {
        let open = self.calls.iter().filter(|(_, call)| call.accepted_at.is_some() && call.end.is_none());
        open.map(|(id, _)| *id).collect()
    }

    /// All accepted calls.
    pub(crate) fn accepted_calls(&self) -> Vec<InvocationId> {
        self.calls.iter().filter(|(_, call)| call.accepted_at.is_some()).map(|(id, _)| *id).collect()
    }

    /// Calls that are accepted from now on show whether clients are served.
    pub(crate) fn begin_window(&mut self) {
        self.window_start = self.now;
    }

    /// Whether all earlier calls have ended, and calls of clients at each machine were accepted since then.
    pub(crate) fn is_served(&self, machines: usize) -> bool {
        let accepted = |call: &ObservedCall| call.accepted_at.is_some_and(|at| at > self.window_start);
        let served: BTreeSet<_> = self.calls.values().filter(|call| accepted(call)).map(|call| call.machine).collect();
        served.len() == machines && self.have_earlier_calls_ended()
    }

    /// Whether all calls that were accepted before the window have ended.
    pub(crate) fn have_earlier_calls_ended(&self) -> bool {
        self.calls.values().all(|call| call.accepted_at.is_none_or(|at| at > self.window_start) || call.end.is_some())
    }

    /// The call is restored from a backup in which it had not ended.
    pub(crate) fn forget_attempts(&mut self, id: InvocationId) {
        if let Some(call) = self.calls.get_mut(&id) {
            call.executions.clear();
            call.end = None;
        }
    }

    pub(crate) fn counts(&self) -> CallCounts {
        let count =
            |is_counted: fn(&ObservedCall) -> bool| self.calls.values().filter(|call| is_counted(call)).count() as u64;
        CallCounts {
            accepted: count(|call| call.accepted_at.is_some()),
            repeated: count(|call| call.executions.len() > 1),
            lost_attempts: self.calls.values().map(|call| call.lost_attempts as u64).sum(),
            dead_letters: count(|call| call.end.is_some_and(|(end, _)| end.is_dead_letter())),
        }
    }

    /// The first guarantee that was violated.
    pub(crate) fn find_violation(&self) -> Option<String> {
        let own = self.calls.iter().find_map(|(id, call)| Some(format!("call {id} {}", call.violation()?)));
        self.violations.first().cloned().or(own).or_else(|| self.find_disorder())
    }

    /// A call that ran before an earlier one with the same order had ended.
    fn find_disorder(&self) -> Option<String> {
        let ordered: Vec<_> =
            self.calls.iter().filter(|(_, call)| call.order.is_some() && call.end.is_some()).collect();
        for (earlier_id, earlier) in &ordered {
            let (Some(accepted_at), Some(last_began)) = (earlier.accepted_at, earlier.last_attempt_began()) else {
                continue;
            };
            let is_later = |call: &ObservedCall| call.order == earlier.order && call.sent_at > accepted_at;
            let overtakes = |call: &ObservedCall| call.executions.iter().any(|(_, began)| *began < last_began);
            if let Some((id, _)) = ordered.iter().find(|(_, call)| is_later(call) && overtakes(call)) {
                return Some(format!("call {id} ran before {earlier_id}, which has the same order and came first"));
            }
        }
        None
    }
}

impl ObservedCall {
    /// When the attempt began that has ended the call.
    fn last_attempt_began(&self) -> Option<u64> {
        let (_, last) = self.end?;
        self.executions.iter().find(|(attempt, _)| *attempt == last).map(|(_, began)| *began)
    }

    fn violation(&self) -> Option<String> {
        let executions = self.executions.len();
        let attempts: BTreeSet<_> = self.executions.iter().map(|(attempt, _)| attempt).collect();
        if self.is_refused && executions > 0 {
            return Some("ran, although its client was told that it did not".to_owned());
        }
        if executions > self.max_executions {
            return Some(format!("ran {executions} times, at most {} are allowed", self.max_executions));
        }
        if attempts.len() < executions {
            return Some(format!("ran twice for the same attempt: {:?}", self.executions));
        }
        let has_finished = self.end.is_some_and(|(end, _)| end == CallEnd::Finished);
        (has_finished && executions == 0).then(|| "has finished and never ran".to_owned())
    }
}
