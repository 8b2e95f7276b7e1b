//! Clients that start workflow runs, and what must hold for the runs: each finishes, with one call for each function
//! of each step.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use onrush_invoke::Body;
use onrush_types::{Code, InvocationId, WorkflowName, WorkflowSpec, WorkflowStep};
use onrush_workflows::{NewRun, RunState};
use rand::seq::IndexedRandom as _;

use crate::{flood::check_not_refused_for_space, running_node::RunningNode, simulated_cluster::elapsed};

/// The number of calls of a run.
const CALLS_PER_RUN: usize = 4;
/// So many that no run fails.
const RETRIES: u32 = 30;

#[derive(Debug, Default)]
struct ObservedRun {
    /// When its client learned that it was started.
    started_at: Option<Duration>,
    /// The calls for which a function has run.
    calls: BTreeSet<InvocationId>,
    is_finished: bool,
    /// It may have been in progress during a backup, so the restored cluster may repeat its calls under other ids.
    is_restored: bool,
}

/// All workflow runs of a simulation.
#[derive(Debug, Default)]
pub(crate) struct RunLedger(BTreeMap<InvocationId, ObservedRun>);

impl RunLedger {
    /// A function begins to run for a call of this run.
    pub(crate) fn execute(&mut self, run: InvocationId, call: InvocationId) {
        self.0.entry(run).or_default().calls.insert(call);
    }

    /// Every run has to be found finished again.
    pub(crate) fn record_restore(&mut self) {
        for run in self.0.values_mut() {
            run.is_restored = true;
            run.is_finished = false;
        }
    }

    /// The runs that were started before this time, and are not known to have finished.
    pub(crate) fn open_runs(&self, before: Duration) -> Vec<InvocationId> {
        let is_open = |run: &ObservedRun| run.started_at.is_some_and(|at| at < before) && !run.is_finished;
        self.0.iter().filter(|(_, run)| is_open(run)).map(|(id, _)| *id).collect()
    }

    pub(crate) fn started_runs(&self) -> Vec<InvocationId> {
        self.0.iter().filter(|(_, run)| run.started_at.is_some()).map(|(id, _)| *id).collect()
    }

    fn finish(&mut self, id: InvocationId) -> Result<(), String> {
        let run = self.0.entry(id).or_default();
        run.is_finished = true;
        let calls = run.calls.len();
        if calls == CALLS_PER_RUN || (run.is_restored && calls > CALLS_PER_RUN) {
            return Ok(());
        }
        Err(format!("run {id} has finished after {calls} calls, expected {CALLS_PER_RUN}"))
    }
}

fn workflow_name() -> WorkflowName {
    WorkflowName::new("default".parse().expect("a label"), "order".parse().expect("a label"))
}

/// Returns whether the workflow is defined.
pub(crate) async fn define_workflow(node: &RunningNode) -> bool {
    let function = |name: &str| name.parse().expect("a function");
    let retries = Some(RETRIES);
    let steps = vec![
        WorkflowStep::Call { function: function("r0"), retries },
        WorkflowStep::Wait(Duration::from_secs(1)),
        WorkflowStep::All { functions: vec![function("r0"), function("r2")], retries },
        WorkflowStep::Call { function: function("r2"), retries },
    ];
    node.workflows.set(&workflow_name(), &WorkflowSpec { steps, follows_types: false }).await.is_ok()
}

/// Runs the clients of one node, for as long as the node serves.
pub(crate) async fn run_clients(node: &RunningNode) {
    tokio::join!(start_runs(node), read_runs(node));
}

async fn start_runs(node: &RunningNode) {
    let mut random = RunningNode::new_random();
    loop {
        node.cluster.pace.pause(&mut random, 1_500).await;
        let body = Body::whole("x");
        let new = NewRun { workflow: workflow_name(), content_type: None, body, idempotency_key: None, depth: 0 };
        match node.workflows.start(new).await {
            Ok(id) => {
                node.cluster.log(&format!("run {id} started"));
                node.cluster.run_ledger().0.entry(id).or_default().started_at = Some(elapsed());
            }
            Err(error) => check_not_refused_for_space(&node.cluster, &error),
        }
    }
}

async fn read_runs(node: &RunningNode) {
    let mut random = RunningNode::new_random();
    loop {
        node.cluster.pace.pause(&mut random, 200).await;
        let open = node.cluster.run_ledger().open_runs(Duration::MAX);
        if let Some(id) = open.choose(&mut random) {
            read_run(node, *id).await;
        }
    }
}

/// Returns whether the cluster has answered.
pub(crate) async fn read_run(node: &RunningNode, id: InvocationId) -> bool {
    let checked = match node.workflows.find(id).await {
        Ok(run) if run.state == RunState::Running => Ok(()),
        Ok(run) if run.state == RunState::Finished => node.cluster.run_ledger().finish(id),
        Ok(run) => Err(format!("run {id} has not finished: {run:?}")),
        Err(error) if error.code == Code::NotFound => Err(format!("run {id} was started and is lost")),
        Err(_) => return false,
    };
    checked.unwrap_or_else(|violation| node.cluster.report_violation(violation));
    true
}
