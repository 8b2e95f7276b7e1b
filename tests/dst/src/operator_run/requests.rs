//! Sends the operator's requests to nodes that are ready, and repeats them until they are decided.

use std::{sync::Arc, time::Duration};

use anyhow::{bail, ensure};
use onrush_catalog::CatalogStore as _;
use onrush_types::NodeId;
use rand::seq::IndexedRandom as _;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{MachineState, OperatorRun, WAIT_TIMEOUT};
use crate::{
    clients,
    node_commands::{CommandError, CommandResult},
    running_node::RunningNode,
    simulated_calls, store_clients,
};

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The outcome of a request. The error is the reason for its refusal.
pub(super) type Decision = Result<(), String>;

type Submit = Box<dyn Fn(&RunningNode) -> oneshot::Receiver<CommandResult>>;

pub(super) struct OperatorRequest {
    submit: Submit,
    /// The node that the request names. Only a node whose catalog has it can execute the request.
    target: Option<NodeId>,
    /// The machine that must execute it; any without one.
    machine: Option<usize>,
    reply: Option<oneshot::Receiver<CommandResult>>,
    retry_at: Duration,
    last_error: Option<String>,
    decision: Option<Decision>,
}

impl OperatorRequest {
    pub(super) fn new<F>(execute: impl FnOnce(Arc<RunningNode>) -> F + Clone + Send + 'static) -> Self
    where
        F: Future<Output = CommandResult> + 'static,
    {
        Self {
            submit: Box::new(move |node| node.submit(execute.clone())),
            target: None,
            machine: None,
            reply: None,
            retry_at: Duration::ZERO,
            last_error: None,
            decision: None,
        }
    }

    /// A request that is repeated until it returns true.
    pub(super) fn until_done<F>(execute: impl FnOnce(Arc<RunningNode>) -> F + Clone + Send + 'static) -> Self
    where
        F: Future<Output = bool> + 'static,
    {
        let unavailable = || CommandError::Unavailable("it has not succeeded".to_owned());
        Self::new(move |node| async move { execute(node).await.then_some(()).ok_or_else(unavailable) })
    }

    /// Writes to every group, and reads all registers and keys.
    pub(super) fn probe() -> Self {
        Self::until_done(|node| async move {
            let served =
                tokio::join!(clients::probe(&node), store_clients::probe(&node), simulated_calls::probe(&node));
            served == (true, true, true)
        })
    }

    pub(super) fn about(self, target: NodeId) -> Self {
        Self { target: Some(target), ..self }
    }

    pub(super) fn on(self, machine: usize) -> Self {
        Self { machine: Some(machine), ..self }
    }

    fn can_run_on(&self, node: &RunningNode) -> bool {
        let catalog = Arc::clone(&node.consensus.watch().borrow());
        self.machine.is_none_or(|machine| machine == node.machine)
            && self.target.is_none_or(|target| catalog.nodes.contains_key(&target) || catalog.was_removed(target))
    }

    fn receive_reply(&mut self, now: Duration) {
        let Some(reply) = &mut self.reply else { return };
        match reply.try_recv() {
            Err(TryRecvError::Empty) => return,
            Ok(Ok(())) => self.decision = Some(Ok(())),
            Ok(Err(CommandError::Refused(why))) => self.decision = Some(Err(why)),
            Ok(Err(CommandError::Unavailable(why))) => self.last_error = Some(why),
            Err(TryRecvError::Closed) => self.last_error = Some("its node has ended".to_owned()),
        }
        self.reply = None;
        self.retry_at = now + RETRY_BACKOFF;
    }
}

impl OperatorRun {
    /// Runs requests concurrently, and returns their decisions.
    pub(super) fn send_all(&mut self, what: &str, mut requests: Vec<OperatorRequest>) -> anyhow::Result<Vec<Decision>> {
        let end = self.now() + WAIT_TIMEOUT;
        loop {
            requests.iter_mut().for_each(|request| self.poll_request(request));
            let Some(open) = requests.iter().find(|request| request.decision.is_none()) else {
                return Ok(requests.into_iter().filter_map(|request| request.decision).collect());
            };
            ensure!(
                self.now() < end,
                "{what} was not decided within {WAIT_TIMEOUT:?}; last error: {:?}\n{}",
                open.last_error,
                self.describe_nodes()
            );
            self.step()?;
        }
    }

    pub(super) fn send(&mut self, what: &str, request: OperatorRequest) -> anyhow::Result<Decision> {
        Ok(self.send_all(what, vec![request])?.remove(0))
    }

    /// For requests that the cluster has no reason to refuse.
    pub(super) fn send_accepted(&mut self, what: &str, request: OperatorRequest) -> anyhow::Result<()> {
        if let Err(why) = self.send(what, request)? {
            bail!("{what} was refused: {why}");
        }
        Ok(())
    }

    pub(super) fn repeat_until_done<F>(
        &mut self,
        what: &str,
        execute: impl FnOnce(Arc<RunningNode>) -> F + Clone + Send + 'static,
    ) -> anyhow::Result<()>
    where
        F: Future<Output = bool> + 'static,
    {
        self.send_accepted(what, OperatorRequest::until_done(execute))
    }

    /// Shows that all groups have a quorum without the stopped nodes.
    pub(super) fn probe_any_node(&mut self) -> anyhow::Result<()> {
        self.send_accepted("a write to every group", OperatorRequest::probe())
    }

    /// The nodes that an operator can send requests to.
    pub(super) fn serving_nodes(&self) -> Vec<Arc<RunningNode>> {
        self.machines_in(&[MachineState::Running]).into_iter().filter_map(|machine| self.ready_node(machine)).collect()
    }

    /// Keeps the flood going until its end.
    pub(super) fn poll_flood(&mut self) {
        if let Some(mut flood) = self.flood.take() {
            self.poll_request(&mut flood);
            self.flood = flood.decision.is_none().then_some(flood);
        }
    }

    fn poll_request(&mut self, request: &mut OperatorRequest) {
        request.receive_reply(self.now());
        if request.decision.is_none() && request.reply.is_none() && self.now() >= request.retry_at {
            let mut nodes = self.serving_nodes();
            nodes.retain(|node| request.can_run_on(node));
            request.reply = nodes.choose(&mut self.random).map(|node| (request.submit)(node));
        }
    }
}
