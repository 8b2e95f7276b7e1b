//! [`StepRules`]: the settings on which the calls of steps depend.

use std::sync::Arc;

use onrush_async_calls::{changes::Retention, record::CallPolicy};
use onrush_catalog::Catalog;
use onrush_types::{AsyncPolicy, FunctionName, WorkflowStep, to_millis};
use tokio::sync::watch;

use crate::Config;

/// The settings of the cluster and of the functions.
#[derive(Clone)]
pub struct StepRules {
    /// `[tune.workflows]`: limits the number and duration of runs.
    pub config: Config,
    /// `[tune.calls]`: the default retry policy and the retention of the steps' calls.
    pub calls: onrush_async_calls::Config,
    /// Provides each function's own policy, and the cluster version.
    pub catalog: watch::Receiver<Arc<Catalog>>,
}

impl StepRules {
    /// The policy for a step's call. The step's `retries` override the function's.
    pub(crate) fn policy(&self, function: &FunctionName, retries: Option<u32>) -> CallPolicy {
        let catalog = self.catalog.borrow();
        let own = catalog.functions.get(function).map(|function| function.latest.spec.async_policy.clone());
        self.calls.call_policy(&own.unwrap_or_default(), &AsyncPolicy { retries, ..AsyncPolicy::default() })
    }

    pub(crate) fn retention(&self) -> Retention {
        self.calls.retention()
    }

    /// How long a run with these steps may take, in milliseconds: `max-time`, and the waits that the steps declare.
    pub(crate) fn allowed_ms(&self, steps: &[WorkflowStep]) -> u64 {
        let waits = steps.iter().map(|step| to_millis(step.declared_wait()));
        waits.fold(self.max_time_ms(), u64::saturating_add)
    }

    /// How long a run may take beside its declared waits, in milliseconds.
    pub(crate) fn max_time_ms(&self) -> u64 {
        to_millis(self.config.max_time)
    }
}
