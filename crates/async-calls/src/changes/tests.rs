use std::collections::{BTreeMap, BTreeSet};

use onrush_kv::{KeySpace, Outcome, Proposal, fake::proposal};
use onrush_types::NodeId;

use super::*;
use crate::{
    fake::call_record,
    invariants::check_rows,
    record::{CallEnd, Lease, OrderPosition, StoredBody},
    rows::{CallsView, calls_store},
};

const RETENTION: Retention = Retention { results_ms: 1_000, dead_letters_ms: 2_000 };

fn request() -> StoredRequest {
    let body = StoredBody::Inline("x".into());
    StoredRequest { method: "POST".to_owned(), uri: "http://a/".to_owned(), headers: vec![], event_arn: None, body }
}

fn new_call(id: InvocationId) -> PreparedCall {
    PreparedCall::new(id, call_record("mail"), request())
}

/// The revision of the writes; `None` if a condition does not hold.
fn apply(state: &mut KeySpace, writes: Vec<Write>) -> Option<u64> {
    match state.apply(&Proposal { store: calls_store(), ..proposal(1, writes) }).unwrap() {
        Outcome::Written(written) => Some(written.revision),
        Outcome::Conflict(_) => None,
        Outcome::Refused { message, .. } => panic!("{message}"),
    }
}

fn ended(call: CallRecord, end: CallEnd) -> EndedCall {
    EndedCall { call, end, ended_ms: 1, answer: None, why: String::new() }
}

/// Three calls, and two dispatchers that both believe they are the leader.
#[derive(Clone)]
struct Model {
    ids: [InvocationId; 3],
    state: KeySpace,
    /// The attempts that each dispatcher runs, with the revisions that have started them.
    running: [BTreeMap<usize, (CallRecord, u64)>; 2],
    crashes_left: u8,
    early_leases_left: u8,
    failures_left: u8,
}

impl Model {
    fn new() -> Self {
        let ids = [(); 3].map(|()| InvocationId::new());
        let mut state = KeySpace::default();
        for id in ids {
            assert!(apply(&mut state, accept_writes(&new_call(id), &RETENTION)).is_some());
        }
        let running = [BTreeMap::new(), BTreeMap::new()];
        Self { ids, state, running, crashes_left: 1, early_leases_left: 1, failures_left: 1 }
    }

    fn has(&self, key: &Key) -> bool {
        CallsView { state: self.state.reader(), store: &calls_store(), now_ms: 1 }.has(key)
    }

    fn live(&self, call: usize) -> Option<(CallRecord, u64)> {
        let store = calls_store();
        CallsView { state: self.state.reader(), store: &store, now_ms: 1 }.read(&call_key(self.ids[call])).unwrap()
    }

    /// All states that can follow.
    fn successors(&self) -> Vec<Self> {
        let mut next = Vec::new();
        for call in 0..3 {
            let Some((record, revision)) = self.live(call) else { continue };
            for dispatcher in 0..2 {
                if record.lease.is_none() {
                    next.push(self.after_start(dispatcher, call, &record, revision));
                }
            }
            let is_running =
                self.running.iter().any(|running| running.get(&call).is_some_and(|(_, at)| *at == revision));
            if record.lease.is_some() && (!is_running || self.early_leases_left > 0) {
                let mut after = self.clone();
                after.early_leases_left -= u8::from(is_running);
                let waiting = CallRecord { lease: None, ..record };
                assert!(apply(&mut after.state, repeat_writes(self.ids[call], &waiting, revision)).is_some());
                next.push(after);
            }
        }

        for dispatcher in 0..2 {
            for call in self.running[dispatcher].keys() {
                next.push(self.after_response(dispatcher, *call));
                next.extend((self.failures_left > 0).then(|| self.after_failure(dispatcher, *call)));
            }
            if self.crashes_left > 0 {
                let mut after = self.clone();
                after.crashes_left -= 1;
                after.running[dispatcher].clear();
                next.push(after);
            }
        }

        next
    }

    fn after_start(&self, dispatcher: usize, call: usize, record: &CallRecord, revision: u64) -> Self {
        let mut after = self.clone();
        let id = self.ids[call];
        let lease = Some(Lease { node: NodeId(dispatcher as u64), generation: 1 });
        let started = CallRecord { lease, ..record.clone() };
        let writes = start_writes(id, &started, revision, QueueName::of(record).row(0, id));
        let revision = apply(&mut after.state, writes.clone()).expect("the revision is the present one");
        assert_eq!(apply(&mut after.state, writes), None, "the other dispatcher has read the same and comes too late");
        after.running[dispatcher].insert(call, (started, revision));
        after
    }

    fn after_response(&self, dispatcher: usize, call: usize) -> Self {
        let mut after = self.clone();
        let (record, revision) = after.running[dispatcher].remove(&call).unwrap();
        let is_current = self.live(call).is_some_and(|(_, current)| current == revision);
        let writes = end_writes(self.ids[call], &ended(record, CallEnd::Finished), revision, &RETENTION);
        assert_eq!(apply(&mut after.state, writes).is_some(), is_current, "only the present attempt ends the call");
        after
    }

    fn after_failure(&self, dispatcher: usize, call: usize) -> Self {
        let mut after = self.clone();
        after.failures_left -= 1;
        let (record, revision) = after.running[dispatcher].remove(&call).unwrap();
        let waiting = CallRecord { lease: None, ..record };
        apply(&mut after.state, repeat_writes(self.ids[call], &waiting, revision));
        after
    }

    fn check(&self) {
        assert_eq!(check_rows(&self.state), Ok(()));
        for (call, id) in self.ids.iter().enumerate() {
            let record = self.live(call);
            assert_ne!(record.is_some(), self.has(&ended_key(*id)), "a call is live or has ended");
            assert_eq!(record.is_some(), self.has(&request_key(*id)));
            let is_running = record.as_ref().is_some_and(|(record, _)| record.lease.is_some());
            assert_eq!(is_running, self.has(&running_key(*id)));
            let is_waiting = record.is_some() && !is_running;
            assert_eq!(is_waiting, self.has(&QueueName::of(&call_record("mail")).row(0, *id)), "it can be found");
        }
    }

    /// What distinguishes states whose futures differ.
    fn summary(&self) -> String {
        let calls = (0..3).map(|call| {
            let live = self.live(call);
            let revision = live.as_ref().map(|(_, revision)| *revision);
            let state = live.map(|(record, _)| record.lease.map(|lease| lease.node.0));
            let attempts = self.running.iter().map(|running| running.get(&call).map(|(_, at)| Some(*at) == revision));
            format!("{state:?}{:?}", attempts.collect::<Vec<_>>())
        });
        let calls: Vec<_> = calls.collect();
        format!("{calls:?}{}{}{}", self.crashes_left, self.early_leases_left, self.failures_left)
    }
}

#[test]
fn no_order_of_events_loses_a_call_or_ends_it_twice() {
    let mut seen = BTreeSet::new();
    let mut open = vec![Model::new()];
    let mut ends = 0;
    while let Some(model) = open.pop() {
        if !seen.insert(model.summary()) {
            continue;
        }

        model.check();
        if (0..3).all(|call| model.live(call).is_none()) {
            ends += 1;
        } else {
            let next = model.successors();
            assert!(!next.is_empty(), "a call is stuck");
            open.extend(next);
        }
    }
    assert!(seen.len() > 300 && ends > 1, "{} states with {ends} ends", seen.len());
}

#[test]
fn a_dead_letter_is_sent_again_or_deleted_with_all_its_rows() {
    let id = InvocationId::new();
    let mut state = KeySpace::default();
    let revision = apply(&mut state, accept_writes(&new_call(id), &RETENTION)).unwrap();
    let letter = ended(call_record("mail"), CallEnd::Permanent);
    let revision = apply(&mut state, end_writes(id, &letter, revision, &RETENTION)).unwrap();
    let again = redrive_writes(&new_call(id), revision, &RETENTION);
    let revision = apply(&mut state, again.clone()).unwrap();
    assert_eq!(apply(&mut state, again), None, "only once");
    apply(&mut state, end_writes(id, &letter, revision, &RETENTION)).unwrap();
    apply(&mut state, purge_writes(id, &letter.call.function)).unwrap();
    let left: Vec<_> = state.reader().entries().map(|(key, _)| key.key.to_string()).collect();
    assert_eq!(left, ["n/default/mail", "s/default"], "only the totals");
}

#[test]
fn the_end_of_a_call_leaves_a_row_for_the_next_one_in_its_order() {
    let mut state = KeySpace::default();
    let ids = [InvocationId::new(), InvocationId::new()];
    let mut first = None;
    for (ticket, id) in (1..).zip(ids) {
        let mut call = new_call(id);
        call.call.order = Some(OrderPosition { key: "ab".to_owned(), ticket });
        let revision = apply(&mut state, accept_writes(&call, &RETENTION)).unwrap();
        first.get_or_insert((call.call, revision));
    }

    let (call, revision) = first.unwrap();
    let store = calls_store();
    assert_eq!(CallsView { state: state.reader(), store: &store, now_ms: 1 }.first_in_order("ab"), Some(ids[0]));
    apply(&mut state, end_writes(ids[0], &ended(call.clone(), CallEnd::Finished), revision, &RETENTION)).unwrap();
    let view = CallsView { state: state.reader(), store: &store, now_ms: 1 };
    assert_eq!(view.first_in_order("ab"), Some(ids[1]));
    let rows: Vec<_> = view.due_rows(&QueueName::of(&call), crate::rows::Turn::New).collect();
    assert!(rows.iter().any(|row| row.id == ids[0] && row.order() == Some("ab")), "{rows:?}");
}
