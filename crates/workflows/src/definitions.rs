//! Creates, lists and removes workflow definitions. The definitions that releases make are in the catalog instead, and
//! shadow these.

use std::collections::BTreeMap;

use onrush_async_calls::Pressure;
use onrush_kv::{Consistency, KeyRange, StoreError};
use onrush_types::{Code, CodedError, Label, StoredWorkflow, WorkflowName, WorkflowSpec};

use crate::{
    Workflows,
    encoding::{decode_spec, encode},
    rows::{DEFINITIONS, definition_key, delete, set},
    workflows::to_coded_error,
};

/// Maximum number of workflows in a namespace.
const MAX_WORKFLOWS: usize = 1_000;

impl Workflows {
    /// Creates or replaces a workflow. Existing runs keep their steps. Returns false if the definition is unchanged.
    ///
    /// # Errors
    /// The definition is invalid, a limit is reached, or the store is unavailable. All validation problems are listed.
    pub async fn set(&self, name: &WorkflowName, spec: &WorkflowSpec) -> Result<bool, CodedError> {
        self.check(name, spec)?;
        let key = definition_key(name);
        let found = self.get(std::slice::from_ref(&key), Consistency::Fresh).await.map_err(to_coded_error)?;
        let entry = found.into_iter().next().flatten();
        let deployed = entry.as_ref().and_then(|entry| decode_spec(&entry.value).ok());
        let spec = spec.replacing(deployed.as_ref());
        let value = encode(&StoredWorkflow::from(&spec));

        match entry {
            Some(entry) if entry.value == value => return Ok(false),
            Some(_) => {}
            None => self.check_count(&name.namespace).await?,
        }

        self.write(vec![set(key, value, None)]).await.map_err(to_coded_error)?;
        Ok(true)
    }

    /// Removes a workflow. Existing runs continue.
    ///
    /// # Errors
    /// `not_found`, or the store is unavailable.
    pub async fn remove(&self, name: &WorkflowName) -> Result<(), CodedError> {
        let key = definition_key(name);
        let found = self.get(std::slice::from_ref(&key), Consistency::Fresh).await.map_err(to_coded_error)?;
        if found.into_iter().next().flatten().is_none() {
            return Err(CodedError { code: Code::NotFound, why: format!("there is no workflow {name}") });
        }
        self.write(vec![delete(key)]).await.map(drop).map_err(to_coded_error)
    }

    /// Lists the workflows of one namespace or of all namespaces, sorted by name.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn list(&self, namespace: Option<&Label>) -> Result<Vec<(WorkflowName, WorkflowSpec)>, StoreError> {
        let prefix = namespace.map_or_else(|| DEFINITIONS.to_owned(), |name| format!("{DEFINITIONS}{name}/"));
        let mut range = KeyRange { prefix, after: None, limit: 0 };
        let mut workflows = BTreeMap::new();
        loop {
            let page = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;
            range.after = page.entries.last().map(|(key, _)| key.clone());
            for (key, entry) in &page.entries {
                if let Some(name) = parse_name(key.as_str()) {
                    workflows.insert(name, decode_spec(&entry.value)?);
                }
            }
            if !page.has_more {
                break;
            }
        }

        let catalog = self.deps.rules.catalog.borrow().clone();
        let released = catalog.workflows.iter().filter(|(name, _)| namespace.is_none_or(|it| *it == name.namespace));
        workflows.extend(released.map(|(name, spec)| (name.clone(), WorkflowSpec::clone(spec))));
        Ok(workflows.into_iter().collect())
    }

    async fn check_count(&self, namespace: &Label) -> Result<(), CodedError> {
        self.deps.calls.check_space(namespace, Pressure::Overfull).await?;
        if self.list(Some(namespace)).await.map_err(to_coded_error)?.len() < MAX_WORKFLOWS {
            return Ok(());
        }
        let why =
            format!("namespace {namespace} has {MAX_WORKFLOWS} workflows, which is the maximum; remove one first");
        Err(CodedError { code: Code::TooLarge, why })
    }

    fn check(&self, name: &WorkflowName, spec: &WorkflowSpec) -> Result<(), CodedError> {
        let problems = spec.problems();
        if !problems.is_empty() {
            let why = format!("workflow {name}: {}", problems.join("; "));
            return Err(CodedError { code: Code::BadRequest, why });
        }

        let missing = self.deps.rules.catalog.borrow().missing_step_functions(name, spec);
        if missing.is_empty() {
            return Ok(());
        }
        Err(CodedError { code: Code::NotFound, why: format!("workflow {name}: {}", missing.join("; ")) })
    }
}

fn parse_name(key: &str) -> Option<WorkflowName> {
    let (namespace, name) = key.strip_prefix(DEFINITIONS)?.split_once('/')?;
    Some(WorkflowName::new(namespace.parse().ok()?, name.parse().ok()?))
}
