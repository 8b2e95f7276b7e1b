//! [`Workflows`]: runs as every node sees them.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use onrush_async_calls::{BodyName, BodyPart, CallQueue, NamespaceLogLimit, calls_store, record::StoredBody};
use onrush_invoke::Body;
use onrush_kv::{Condition, Consistency, Entry, Key, KeyRange, KeyValueStore, StoreError, Write, Written};
use onrush_seams::WallClock;
use onrush_types::{Code, CodedError, InvocationId, Label, StoreName, WorkflowName, WorkflowStep};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};

use crate::{
    StepRules,
    change::RunChange,
    metrics,
    rows::{data_key, due_immediately, index_prefix, last_id, read_run, set, signal_key, state_key},
    run::{Run, RunState, StoredRun},
    step_data::StepData,
};

/// Maximum number of tries for a write that conflicts with concurrent changes.
const MAX_TRIES: usize = 8;

/// Maximum number of requests that wait for the end of a run on this node.
const MAX_WAITERS: usize = 1_024;

/// Polling interval while a request waits for a run to end.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of runs per page.
const MAX_PAGE: usize = 100;

/// What workflows need from the rest of the node.
pub struct WorkflowsDependencies {
    /// Must equal the rules of the [`StepObserver`](crate::StepObserver).
    pub rules: StepRules,
    /// The store of the calls' group, for all writes except new runs.
    pub keys: Arc<dyn KeyValueStore>,
    /// The queue for the steps' calls. Its end observers must include a [`StepObserver`](crate::StepObserver).
    pub calls: Arc<CallQueue>,
    /// The source of all timestamps in records.
    pub clock: Arc<dyn WallClock>,
}

/// The client-facing operations on workflows and runs, available on every node.
pub struct Workflows {
    pub(crate) deps: WorkflowsDependencies,
    pub(crate) store: StoreName,
    waiters: Semaphore,
    pub(crate) failed_runs: NamespaceLogLimit,
}

/// An event from outside, for a run that waits for it.
#[derive(Debug)]
pub struct NewSignal {
    /// Must match a `signal` step of the run.
    pub name: Label,
    /// Passed to the next step as `content-type`, together with the body.
    pub content_type: Option<String>,
    /// The input of the next step. If it is empty, the previous step's output is passed on instead.
    pub body: Body,
}

/// One page of a workflow's runs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RunPage {
    /// Sorted by start time, newest first.
    pub runs: Vec<(InvocationId, Run)>,
    /// The cursor of the next page; `None` on the last page.
    pub next: Option<String>,
}

pub(crate) fn refused(code: Code, why: impl Into<String>) -> CodedError {
    CodedError { code, why: why.into() }
}

pub(crate) fn to_coded_error(error: StoreError) -> CodedError {
    CodedError { code: error.code(), why: error.to_string() }
}

fn unknown_run(id: InvocationId) -> CodedError {
    refused(Code::NotFound, format!("there is no run {id}, or it ended too long ago"))
}

impl Workflows {
    /// Runs need a [`Runner`](crate::Runner) on the leader to make progress.
    pub fn new(deps: WorkflowsDependencies) -> Arc<Self> {
        metrics::describe();
        let failed_runs = NamespaceLogLimit::new("failed runs", deps.rules.calls.failure_log_rate);
        Arc::new(Self { deps, store: calls_store(), waiters: Semaphore::new(MAX_WAITERS), failed_runs })
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.deps.clock.now_ms()
    }

    pub(crate) async fn write(&self, writes: Vec<Write>) -> Result<Written, StoreError> {
        self.deps.keys.write(&self.store, writes).await
    }

    pub(crate) async fn get(&self, keys: &[Key], consistency: Consistency) -> Result<Vec<Option<Entry>>, StoreError> {
        self.deps.keys.get(&self.store, keys, consistency).await
    }

    /// Stores a client's body under a fresh name, for as long as a run with these steps may need it.
    pub(crate) async fn store_body(
        &self,
        namespace: &Label,
        steps: &[WorkflowStep],
        body: Body,
    ) -> Result<StoredBody, CodedError> {
        let rules = &self.deps.rules;
        let keep_ms = rules.allowed_ms(steps).saturating_add(rules.retention().results_ms);
        let name = BodyName { namespace: namespace.clone(), id: InvocationId::new(), part: BodyPart::Request };
        let expires_ms = self.now_ms().saturating_add(keep_ms);
        self.deps.calls.store_body(&name, body, expires_ms).await.map_err(to_coded_error)
    }

    /// Reads a run with its current step's input, or with its result if it has finished.
    async fn read(
        &self,
        id: InvocationId,
        consistency: Consistency,
    ) -> Result<Option<(StoredRun, Option<StepData>)>, StoreError> {
        let found = self.get(&[state_key(id), data_key(id)], consistency).await?;
        let [state, data] = <[Option<Entry>; 2]>::try_from(found).unwrap_or_default();
        let Some(state) = state else { return Ok(None) };
        let data = data.map(|entry| StepData::decode(&entry.value)).transpose()?;
        Ok(Some((read_run(id, &state)?, data)))
    }

    /// Looks up a run. Ended runs expire after their retention time.
    ///
    /// # Errors
    /// `not_found`, or the store is unavailable.
    pub async fn find(&self, id: InvocationId) -> Result<Run, CodedError> {
        let found = self.read(id, Consistency::Fresh).await.map_err(to_coded_error)?;
        found.map(|(stored, _)| stored.run).ok_or_else(|| unknown_run(id))
    }

    /// Waits up to `limit` for a run to end, and returns it with its result. If too many requests are waiting, returns
    /// the current state immediately.
    pub(crate) async fn wait_for_end(
        &self,
        id: InvocationId,
        limit: Duration,
    ) -> Result<Option<(Run, Option<StepData>)>, StoreError> {
        let deadline = Instant::now() + limit;
        let permit = self.waiters.try_acquire();
        let mut found = self.read(id, Consistency::Fresh).await?;

        while found.as_ref().is_some_and(|(stored, _)| stored.run.state == RunState::Running)
            && permit.is_ok()
            && Instant::now() < deadline
        {
            sleep(POLL_INTERVAL.min(deadline.saturating_duration_since(Instant::now()))).await;
            // The local replica lags slightly, but reading it needs no round trip.
            found = self.read(id, Consistency::Local).await?.or(found);
        }

        Ok(found.map(|(StoredRun { run, .. }, data)| {
            let result = data.filter(|_| run.state == RunState::Finished);
            (run, result)
        }))
    }

    /// Lists one page of a workflow's runs. `after` is the previous page's [`RunPage::next`], or empty.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn runs(&self, workflow: &WorkflowName, after: &str, limit: usize) -> Result<RunPage, StoreError> {
        let prefix = index_prefix(workflow);
        let after: Option<Key> = if after.is_empty() { None } else { format!("{prefix}{after}").parse().ok() };
        let limit = if limit == 0 { MAX_PAGE } else { limit.min(MAX_PAGE) };
        let range = KeyRange { prefix: prefix.clone(), after, limit };
        let index = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;

        let ids: Vec<_> = index.entries.iter().filter_map(|(key, _)| last_id(key)).collect();
        let keys: Vec<_> = ids.iter().map(|id| state_key(*id)).collect();
        let entries = self.get(&keys, Consistency::Fresh).await?;
        let mut page = RunPage::default();
        for (id, entry) in ids.into_iter().zip(entries) {
            if let Some(entry) = entry {
                page.runs.push((id, read_run(id, &entry)?.run));
            }
        }

        let last = index.entries.last().and_then(|(key, _)| key.as_str().strip_prefix(&prefix));
        page.next = last.map(str::to_owned).filter(|_| index.has_more);
        Ok(page)
    }

    /// Cancels a running or failed run. Its calls are cancelled shortly afterwards. Returns the updated run.
    ///
    /// # Errors
    /// `conflict` if it has finished or was cancelled.
    pub async fn cancel(&self, id: InvocationId) -> Result<Run, CodedError> {
        self.change(id, &[RunState::Running, RunState::Failed], "it cannot be cancelled", |change, _| change.cancel())
            .await
    }

    /// Resumes a failed run at the failed step.
    ///
    /// # Errors
    /// `conflict` if it has not failed.
    pub async fn resume(&self, id: InvocationId) -> Result<Run, CodedError> {
        self.change(id, &[RunState::Failed], "only failed runs can be resumed", |change, data| change.resume(data))
            .await
    }

    /// Changes a run that is in an `expected` state. `change` receives the current step's input.
    async fn change(
        &self,
        id: InvocationId,
        expected: &[RunState],
        otherwise: &str,
        change: impl Fn(&mut RunChange<'_>, StepData),
    ) -> Result<Run, CodedError> {
        for _ in 0..MAX_TRIES {
            let found = self.read(id, Consistency::Fresh).await.map_err(to_coded_error)?;
            let (stored, data) = found.ok_or_else(|| unknown_run(id))?;
            if !expected.contains(&stored.run.state) {
                let why = format!("the run {id} is {}: {otherwise}", stored.run.state.name());
                return Err(refused(Code::Conflict, why));
            }

            let mut changing = RunChange::new(&self.deps.rules, stored, self.now_ms());
            change(&mut changing, data.ok_or_else(|| unknown_run(id))?);
            let (run, writes) = changing.into_parts();
            match self.write(writes).await {
                Ok(_) => return Ok(run),
                // The run has changed concurrently.
                Err(StoreError::Conflict(_)) => {}
                Err(error) => return Err(to_coded_error(error)),
            }
        }
        Err(refused(Code::Unavailable, "the run changes all the time; try again"))
    }

    /// Delivers a signal to a run. The signal is kept if the run has not reached its step yet.
    ///
    /// # Errors
    /// `not_found` for an unknown run or signal; `conflict` if the run no longer waits for the signal.
    pub async fn signal(&self, id: InvocationId, signal: NewSignal) -> Result<(), CodedError> {
        let NewSignal { name, content_type, body } = signal;
        let run = self.find(id).await?;
        let Some(position) = run.steps.iter().position(|step| step.signal() == Some(&name)) else {
            let known: Vec<_> = run.steps.iter().filter_map(WorkflowStep::signal).map(Label::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            let why = format!("the workflow {} has no signal {name}; it has: {known}", run.workflow);
            return Err(refused(Code::NotFound, why));
        };

        let not_waiting = |why: &str| refused(Code::Conflict, format!("the run {id} does not wait for {name}: {why}"));
        if run.state != RunState::Running {
            return Err(not_waiting(&format!("it is {}", run.state.name())));
        }
        if position < run.position {
            return Err(not_waiting("it has gone on"));
        }

        let data = StepData { content_type, body: self.store_body(&run.workflow.namespace, &run.steps, body).await? };
        let expires_ms = run.expires_ms.max(self.now_ms()).saturating_add(self.deps.rules.retention().dead_letters_ms);
        let stored = set(signal_key(id, &name), data.encode(), Some(expires_ms));
        let first = Write { condition: Condition::Absent, ..stored };
        match self.write(vec![first, set(due_immediately(id), Bytes::new(), None)]).await {
            Ok(_) => Ok(()),
            Err(StoreError::Conflict(_)) => Err(not_waiting("it was sent before")),
            Err(error) => Err(to_coded_error(error)),
        }
    }
}
