//! Starts runs.

use onrush_async_calls::{IdempotencyKey, record::StoredBody};
use onrush_catalog::Catalog;
use onrush_invoke::{Body, headers::depth::MAX_DEPTH};
use onrush_kv::{Condition, Consistency, Entry, StoreError, Write};
use onrush_types::{Code, CodedError, Digest, InvocationId, WorkflowName, WorkflowSpec};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use uuid::Builder;

use crate::{
    StepRules, Workflows,
    change::RunChange,
    encoding::decode_spec,
    metrics,
    rows::{definition_key, delete, live_key, run_in, state_key},
    run::Run,
    step_data::StepData,
    workflows::{refused, to_coded_error},
};

/// A run that a client wants to start.
#[derive(Debug)]
pub struct NewRun {
    /// Must exist. The run copies its current steps.
    pub workflow: WorkflowName,
    /// Passed to the first step as `content-type`.
    pub content_type: Option<String>,
    /// The input of the first step.
    pub body: Body,
    /// Repeating the request with the same key returns the first run.
    pub idempotency_key: Option<String>,
    /// How many calls and runs have led to this one.
    pub depth: u32,
}

impl Workflows {
    /// Starts a run for a client without credentials.
    ///
    /// # Errors
    /// As for [`Self::start_as`].
    pub async fn start(&self, new: NewRun) -> Result<InvocationId, CodedError> {
        self.start_as("", new).await
    }

    /// Starts a run, which then survives node failures. Returns the run's id or, if `caller` has used the idempotency
    /// key before, the id of the first run.
    ///
    /// # Errors
    /// The run was refused. After `outcome_unknown` it may have started, so retry with an idempotency key.
    pub async fn start_as(&self, caller: &str, new: NewRun) -> Result<InvocationId, CodedError> {
        let NewRun { workflow, content_type, body, idempotency_key, depth } = new;
        if depth >= MAX_DEPTH {
            let why = format!(
                "the workflow {workflow} is started by a chain of {depth} calls and runs, and {MAX_DEPTH} are allowed: \
                 does it start itself?"
            );
            return Err(refused(Code::BadRequest, why));
        }

        let calls = &self.deps.calls;
        let catalog = calls.current_catalog().await?;
        let spec = self.find_startable(&catalog, &workflow).await?;
        let namespace = workflow.namespace.clone();
        let keep = self.deps.rules.calls.keep_keys;
        let key = idempotency_key
            .as_ref()
            .map(|key| IdempotencyKey::new(&namespace, &["run", &workflow.to_string(), key], keep).of_caller(caller));
        calls.admit(&namespace, key.as_ref()).await?;

        // A run from before cluster version 10 may still be stored, under an id that all callers shared.
        let shared_id = idempotency_key.as_ref().map(|key| derive_id(&format!("{workflow}/{key}")));
        let id = shared_id.map_or_else(InvocationId::new, |shared_id| derive_id(&format!("{shared_id} {caller}")));
        let input = StepData { content_type, body: self.store_body(&namespace, &spec.steps, body).await? };
        let digest = digest_of(&input.body);
        let run = Run::new(workflow, spec, digest, depth, self.now_ms());
        // The policies of the first steps come from the same catalog as the steps.
        let rules = StepRules { catalog: watch::channel(catalog).1, ..self.deps.rules.clone() };
        let mut writes = RunChange::start(&rules, id, run, input).into_writes();
        // The run's id deduplicates while the run is stored. This row still does after the run is evicted.
        if let Some(key) = &key {
            writes.extend(calls.claim_key(key, id, &digest));
        }
        if let Some(shared_id) = shared_id {
            writes.push(Write { condition: Condition::Absent, ..delete(state_key(shared_id)) });
        }

        match calls.write_admitted(&namespace, || writes.clone()).await {
            Ok(_) => {
                metrics::count_started();
                Ok(id)
            }
            Err(StoreError::Conflict(conflict)) => match &key {
                Some(key) if key.has_row(&conflict.key) => calls.find_first(key, &digest).await,
                Some(_) | None => self.check_first(run_in(&conflict.key).unwrap_or(id), digest).await,
            },
            Err(error) if error.code() == Code::TooLarge => {
                let why = "the store of asynchronous calls and workflows is full; try again later ([tune.calls] \
                           total-bytes)";
                Err(refused(Code::Overloaded, why))
            }
            Err(error) => Err(to_coded_error(error)),
        }
    }

    /// Reads the definition, and checks the namespace's limit on runs.
    async fn find_startable(&self, catalog: &Catalog, workflow: &WorkflowName) -> Result<WorkflowSpec, CodedError> {
        let keys = [definition_key(workflow), live_key(&workflow.namespace)];
        let found = self.get(&keys, Consistency::Fresh).await.map_err(to_coded_error)?;
        let [definition, live] = <[Option<Entry>; 2]>::try_from(found).unwrap_or_default();
        let unknown = || {
            let why = format!("there is no workflow {workflow}; `onrush workflow list` shows those there are");
            refused(Code::NotFound, why)
        };
        let spec = match catalog.workflows.get(workflow) {
            Some(spec) => WorkflowSpec::clone(spec),
            None => decode_spec(&definition.ok_or_else(unknown)?.value).map_err(to_coded_error)?,
        };

        let live = live.and_then(|entry| entry.as_counter()).unwrap_or_default();
        let max = self.deps.rules.config.runs;
        if live >= i64::from(max) {
            let why = format!(
                "namespace {} has {live} runs that have not ended, and {max} are allowed ([tune.workflows] runs)",
                workflow.namespace
            );
            return Err(refused(Code::RateLimited, why));
        }
        Ok(spec)
    }

    /// Returns `id` if the existing run with that id was started with the same body.
    async fn check_first(&self, id: InvocationId, digest: Digest) -> Result<InvocationId, CodedError> {
        if self.find(id).await?.input == digest {
            return Ok(id);
        }
        let why = "idempotency-key: another request was sent with this key; use a new key for each request";
        Err(refused(Code::Conflict, why))
    }
}

/// Derives a run's id from its idempotency key.
fn derive_id(scoped_key: &str) -> InvocationId {
    let digest: [u8; 32] = Sha256::digest(scoped_key).into();
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&digest[..16]);
    InvocationId(Builder::from_custom_bytes(bytes).into_uuid())
}

fn digest_of(body: &StoredBody) -> Digest {
    match body {
        StoredBody::Inline(bytes) => Digest(Sha256::digest(bytes).into()),
        StoredBody::Object(large) => large.digest,
        StoredBody::TooLarge => Digest([0; 32]),
    }
}
