//! All orders of events of a run, with crashes between the writes.

use std::{collections::BTreeSet, future::pending, sync::Arc};

use async_trait::async_trait;
use onrush_async_calls::{
    EndObserver as _, Stored as _, calls_store,
    changes::end_writes,
    record::{EndedCall, StoredBody, StoredResponse},
};
use onrush_catalog::{CatalogStore as _, fake::FakeStore};
use onrush_kv::{Entry, Key, KeySpace, Outcome, Proposal, StoreReplica, fake::proposal};
use onrush_types::{Digest, WorkflowName, WorkflowSpec};

use super::*;
use crate::{
    Config, StepObserver,
    accept::{accept_parts, split_step},
    join::JoinedResponses,
    reconcile::{NextAction, next_action},
    rows::{DueRow, LIVE, RunsView},
};

const NOW: u64 = 1_000;

/// The state as a node sees it: `None` if it does not lead.
struct Replica(Option<Arc<KeySpace>>);

#[async_trait]
impl StoreReplica for Replica {
    fn leading_state(&self) -> Option<Arc<KeySpace>> {
        self.0.clone()
    }

    async fn wait_for_change(&self, _: u64) -> u64 {
        pending().await
    }
}

fn rules() -> StepRules {
    let catalog = FakeStore::new().watch();
    StepRules { config: Config::default(), calls: onrush_async_calls::Config::default(), catalog }
}

fn new_run(steps: &str) -> Run {
    let spec: WorkflowSpec = serde_json::from_str(&format!("{{\"steps\":{steps}}}")).unwrap();
    let name = WorkflowName::new("default".parse().unwrap(), "order".parse().unwrap());
    Run::new(name, spec, Digest([7; 32]), 0, NOW)
}

/// A run that lists two elements, handles each of them, and reports.
#[derive(Clone)]
struct Model {
    id: InvocationId,
    state: KeySpace,
    failures_left: usize,
    /// The rows that the leader deletes once it has done what they led to.
    deletes: Vec<Write>,
}

impl Model {
    fn new(rules: &StepRules) -> Self {
        Self::start(rules, r#"["list", { "each": "handle" }, "report"]"#)
    }

    fn start(rules: &StepRules, steps: &str) -> Self {
        let id = InvocationId::new();
        let writes = RunChange::start(rules, id, new_run(steps), StepData::json("{}")).into_writes();
        let empty = Self { id, state: KeySpace::default(), failures_left: 1, deletes: Vec::new() };
        empty.after(writes).expect("the run is new")
    }

    fn view(&self) -> RunsView<'_> {
        RunsView::new(self.state.reader(), NOW)
    }

    fn stored(&self) -> StoredRun {
        self.view().run(self.id).unwrap().expect("the run exists")
    }

    /// The state after a batch; `None` if a condition does not hold.
    fn after(&self, writes: Vec<Write>) -> Option<Self> {
        let mut after = self.clone();
        match after.state.apply(&Proposal { store: calls_store(), ..proposal(NOW, writes) }).unwrap() {
            Outcome::Written(_) => Some(after),
            Outcome::Conflict(_) => None,
            Outcome::Refused { message, .. } => panic!("{message}"),
        }
    }

    /// The calls that have not ended.
    fn calls(&self) -> Vec<(InvocationId, CallRecord, u64)> {
        let read = |(key, entry): (Key, Entry)| {
            let id = key.as_str().strip_prefix("c/").unwrap().parse().unwrap();
            (id, CallRecord::decode(&entry.value).unwrap(), entry.revision)
        };
        self.view().rows("c/").into_iter().map(read).collect()
    }

    /// All states that can follow.
    fn successors(&self, rules: &StepRules) -> Vec<Self> {
        let mut next = Vec::new();
        for (id, call, revision) in self.calls() {
            for is_leader in [true, false] {
                next.push(self.after_call(rules, id, &call, revision, is_leader, CallEnd::Finished));
                if self.failures_left > 0 {
                    let mut failed = self.after_call(rules, id, &call, revision, is_leader, CallEnd::RetriesExhausted);
                    failed.failures_left -= 1;
                    next.push(failed);
                }
            }
        }

        if self.deletes.is_empty() {
            next.extend(self.after_reconcile(rules));
        } else {
            // The leader may crash before.
            let crashed = Self { deletes: Vec::new(), ..self.clone() };
            next.extend(crashed.after(self.deletes.clone()));
            next.push(crashed);
        }

        let stored = self.stored();
        if stored.run.state == RunState::Failed {
            let input = self.view().data(self.id).unwrap();
            let mut change = RunChange::new(rules, stored, NOW);
            change.resume(input);
            next.extend(self.after(change.into_writes()));
        }
        next
    }

    fn after_call(
        &self,
        rules: &StepRules,
        id: InvocationId,
        call: &CallRecord,
        revision: u64,
        is_leader: bool,
        end: CallEnd,
    ) -> Self {
        let body = if call.function.name.as_str() == "list" { "[1,2]" } else { "7" };
        let body = StoredBody::Inline(body.into());
        let answer =
            StoredResponse { status: 200, headers: Vec::new(), body, is_event_error: false, node: String::new() };
        let ended = EndedCall { call: call.clone(), end, ended_ms: NOW, answer: Some(answer), why: "trap".to_owned() };

        let replica = Replica(is_leader.then(|| Arc::new(self.state.clone())));
        let mut writes = end_writes(id, &ended, revision, &rules.retention());
        writes.extend(StepObserver::new(rules.clone(), Arc::new(replica)).writes_on_end(id, &ended));
        let after = self.after(writes.clone()).expect("nothing else has happened");
        assert!(after.after(writes).is_none(), "a call ends once");
        after
    }

    /// What the leader does, up to the deletion of the rows that have led to it.
    fn after_reconcile(&self, rules: &StepRules) -> Option<Self> {
        let due = self.view().due_rows(99);
        if due.is_empty() {
            return None;
        }

        let stored = self.stored();
        let step = stored.run.current_step().cloned();
        let action = next_action(&self.view(), &stored).unwrap();
        let mut change = RunChange::new(rules, stored, NOW);
        let mut is_complete = true;
        match action {
            NextAction::Nothing | NextAction::CleanUp => {
                return Some(Self { deletes: due.iter().map(DueRow::delete).collect(), ..self.clone() });
            }
            NextAction::AcceptCalls { input, succeeded } => {
                let StoredBody::Inline(body) = &input.body else { panic!("{input:?}") };
                let parts = split_step(&step.unwrap(), &input, body).unwrap();
                is_complete = accept_parts(&mut change, &parts, &succeeded, 1);
            }
            NextAction::Complete(output) => change.complete_step(output),
            NextAction::Merge { .. } => panic!("no step of these workflows has `into`"),
            NextAction::Join(outputs) => {
                let mut joined = JoinedResponses::default();
                for output in outputs {
                    let StoredBody::Inline(body) = output.body else { panic!() };
                    joined.add(&body, true);
                }
                change.complete_step(StepData::json(joined.finish()));
            }
            NextAction::Fail(failure) => change.fail_step(failure),
        }

        let mut after = self.after(change.into_writes()).expect("nothing else has happened");
        if is_complete {
            after.deletes = due.iter().map(DueRow::delete).collect();
        }
        Some(after)
    }

    fn check(&self) {
        let run = self.stored().run;
        let live = self.view().rows(LIVE).first().and_then(|(_, entry)| entry.as_counter());
        assert_eq!(live, Some(i64::from(run.state == RunState::Running)));
        if run.state == RunState::Running {
            assert!(!self.calls().is_empty() || !self.view().due_rows(1).is_empty(), "the run is stuck: {run:?}");
        }
    }

    fn count(&self, prefix: &str) -> usize {
        self.view().rows(prefix).len()
    }

    /// What distinguishes states whose futures differ.
    fn summary(&self) -> String {
        let run = self.stored().run;
        let keys: Vec<_> = ["c/", "workflow/"].map(|prefix| self.view().rows(prefix)).into_iter().flatten().collect();
        let keys: Vec<_> = keys.into_iter().map(|(key, _)| key.to_string()).collect();
        let deletes = (self.deletes.len(), self.after(self.deletes.clone()).is_some());
        format!("{:?} {} {:?} {} {deletes:?} {keys:?}", run.state, run.position, run.phase, self.failures_left)
    }
}

#[test]
fn no_order_of_events_loses_a_step_or_repeats_one_that_has_succeeded() {
    let rules = rules();
    let mut seen = BTreeSet::new();
    let mut open = vec![Model::new(&rules)];
    let mut ends = BTreeSet::new();

    while let Some(model) = open.pop() {
        if !seen.insert(model.summary()) {
            continue;
        }
        model.check();
        let run = model.stored().run;
        if run.state == RunState::Finished {
            let failures = 1 - model.failures_left;
            assert_eq!((model.count("e/"), model.count("x/")), (4, failures), "{:?}", run.history);
            assert_eq!(model.view().data(model.id).unwrap().body, StoredBody::Inline("7".into()));
            ends.insert(failures);
        } else {
            let next = model.successors(&rules);
            assert!(!next.is_empty(), "the run is stuck: {run:?}");
            open.extend(next);
        }
    }
    assert!(seen.len() > 50 && ends.len() == 2, "{} states with {ends:?}", seen.len());
}

#[test]
fn a_run_that_is_too_old_fails_and_its_calls_are_known() {
    let rules = rules();
    let model = Model::start(&rules, "[\"list\"]");
    let late = NOW + rules.max_time_ms();
    let view = RunsView::new(model.state.reader(), late);
    assert_eq!(view.due_rows(9).len(), 1, "the leader looks at the run in time");
    let stored = model.stored();
    let NextAction::Fail(failure) = next_action(&view, &stored).unwrap() else { panic!() };
    assert_eq!(failure.reason, "too_old");
    let mut change = RunChange::new(&rules, stored, late);
    change.fail_step(failure);
    assert_eq!(change.run.open_calls(model.id), [model.calls()[0].0]);
}
