//! Workflows: this node's part of them. They are rows beside the asynchronous calls.

use std::sync::Arc;

use onrush_async_calls::{CallQueue, EndObserver};
use onrush_kv_raft::{GroupHost, LocalReplica, ReplicatedStore, StoreGroup};
use onrush_workflows::{StepObserver, StepRules, Workflows, WorkflowsDependencies};

use crate::{context::NodeContext, node_base::NodeBase};

fn step_rules(base: &NodeBase, context: &NodeContext) -> StepRules {
    let tune = &base.settings.tune;
    StepRules { config: tune.workflows.clone(), calls: tune.calls.clone(), catalog: context.catalog.clone() }
}

/// What lets workflows go on when a call ends.
pub(crate) fn build_step_observer(
    base: &NodeBase,
    context: &NodeContext,
    host: &Arc<GroupHost>,
) -> Arc<dyn EndObserver> {
    StepObserver::new(step_rules(base, context), LocalReplica::new(Arc::clone(host), StoreGroup::Calls))
}

/// The workflows of the cluster, whose steps are calls of this queue.
pub(crate) fn build_workflows(
    base: &NodeBase,
    context: &NodeContext,
    host: &Arc<GroupHost>,
    calls: &Arc<CallQueue>,
) -> Arc<Workflows> {
    let rules = step_rules(base, context);
    let parts = WorkflowsDependencies {
        keys: ReplicatedStore::with_quota(Arc::clone(host), StoreGroup::Calls, rules.calls.quota()),
        calls: Arc::clone(calls),
        clock: Arc::clone(&context.clock),
        rules,
    };
    Workflows::new(parts)
}
