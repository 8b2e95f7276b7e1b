//! The workload of a run. At every node, clients write and read registers, and call functions. A register is an
//! annotation of a function.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use onrush_catalog::{Catalog, CatalogStore as _, Command, CommitError, Outcome, Proposal};
use onrush_catalog_raft::Consensus;
use onrush_invoke::{Body, CallTarget, Deadline, Invocation, Invoke as _, Reached};
use onrush_linearizability::{OperationOutcome, RegisterRequest};
use onrush_router::Router;
use onrush_types::{ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, Limits, RequestId, RuntimeKind};
use rand::{RngExt as _, rngs::SmallRng};
use tokio::time::sleep;

use crate::{
    operator,
    running_node::RunningNode,
    simulated_cluster::{CallOutcome, CallRecord, SimulatedCluster},
};

/// The number of registers, and of functions.
pub(crate) const REGISTERS: usize = 4;
/// The annotation that holds a register's value.
const VALUE_ANNOTATION: &str = "value";
/// How long a client waits for a write or a read.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The name of the function that a register belongs to.
fn function_name(register: usize) -> FunctionName {
    let name = format!("r{register}");
    FunctionName::new("default".parse().expect("a label"), name.parse().expect("a label"))
}

/// Every other function is idempotent.
const fn is_idempotent(register: usize) -> bool {
    register % 2 == 1
}

fn register_value(catalog: &Catalog, register: usize) -> Option<u64> {
    catalog.functions.get(&function_name(register))?.annotations.get(VALUE_ANNOTATION)?.parse().ok()
}

/// Runs all clients of one node, for as long as the node serves.
pub(crate) async fn run_clients(node: &RunningNode) {
    for register in 0..REGISTERS {
        deploy_function(&node.consensus, function_name(register), is_idempotent(register)).await;
    }
    let clients = (0..node.cluster.settings.kind.clients_per_node()).map(|_| async move {
        let mut register_client = ClusterClient::new(node);
        let mut function_client = ClusterClient::new(node);
        tokio::join!(register_client.use_registers(), function_client.call_functions())
    });
    tokio::join!(join_all(clients), operator::submit_commands(&node.cluster, &node.consensus));
}

/// Reads every register and writes one. Returns whether all of that succeeded.
pub(crate) async fn probe(node: &RunningNode) -> bool {
    let mut client = ClusterClient::new(node);
    let reads = join_all((0..REGISTERS).map(|register| client.read(register))).await;
    !reads.contains(&false) && client.write(node.machine % REGISTERS).await
}

/// Deploys a function unless this node knows it. To repeat a deploy changes nothing.
pub(crate) async fn deploy_function(consensus: &Consensus, name: FunctionName, idempotent: bool) {
    if consensus.watch().borrow().functions.contains_key(&name) {
        return;
    }
    let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
    // An asynchronous call that hangs is repeated after this time.
    let limits = Limits { timeout: Duration::from_secs(3), ..Limits::default() };
    let spec = FunctionSpec { idempotent, limits, ..FunctionSpec::new(RuntimeKind::Wasm, artifact) };
    let deploy = proposal(Command::PutFunction { name, spec, expected: None });
    while consensus.commit(deploy.clone(), REQUEST_TIMEOUT).await.is_err() {
        sleep(Duration::from_millis(100)).await;
    }
}

fn proposal(command: Command) -> Proposal {
    Proposal { request: RequestId::new(), at_ms: 1, command }
}

struct ClusterClient {
    machine: usize,
    cluster: Arc<SimulatedCluster>,
    consensus: Arc<Consensus>,
    router: Arc<Router>,
    random: SmallRng,
}

impl ClusterClient {
    fn new(node: &RunningNode) -> Self {
        Self {
            machine: node.machine,
            cluster: Arc::clone(&node.cluster),
            consensus: Arc::clone(&node.consensus),
            router: Arc::clone(&node.router),
            random: RunningNode::new_random(),
        }
    }

    async fn pause(&mut self, max_ms: u64) {
        self.cluster.pace.pause(&mut self.random, max_ms).await;
    }

    async fn use_registers(&mut self) {
        loop {
            self.pause(150).await;
            let register = self.random.random_range(0..REGISTERS);
            if self.random.random_bool(0.5) {
                self.write(register).await
            } else {
                self.read(register).await
            };
        }
    }

    /// Returns whether the write was acknowledged.
    async fn write(&mut self, register: usize) -> bool {
        // The linearizability checker needs unique values. A collision of random ones is practically impossible.
        let value = self.random.random::<u64>() >> 1;
        let changes = [(VALUE_ANNOTATION.to_owned(), Some(value.to_string()))].into();
        let write = proposal(Command::Annotate { name: function_name(register), changes, expected: None });
        let operation = self.cluster.history().begin(self.machine, register, RegisterRequest::Write(value));
        let mut outcome = self.commit(&write).await;
        // Retries have the same request id, so the write takes effect once at most.
        for _ in 0..2 {
            if outcome == OperationOutcome::Unknown {
                sleep(Duration::from_millis(self.random.random_range(1..500))).await;
                outcome = match self.commit(&write).await {
                    // The first attempt may still take effect.
                    OperationOutcome::Refused => OperationOutcome::Unknown,
                    outcome => outcome,
                };
            }
        }
        self.cluster.history().end(operation, outcome);
        outcome == OperationOutcome::Written
    }

    async fn commit(&self, write: &Proposal) -> OperationOutcome {
        match self.consensus.commit(write.clone(), REQUEST_TIMEOUT).await {
            Ok(committed) => match committed.outcome {
                Outcome::Refused(_) => OperationOutcome::Refused,
                _ => OperationOutcome::Written,
            },
            Err(CommitError::Unavailable(_) | CommitError::Overloaded(_)) => OperationOutcome::Refused,
            Err(CommitError::OutcomeUnknown(_) | CommitError::Internal(_)) => OperationOutcome::Unknown,
        }
    }

    /// Returns whether the read was answered.
    async fn read(&self, register: usize) -> bool {
        let operation = self.cluster.history().begin(self.machine, register, RegisterRequest::Read);
        let outcome = match self.consensus.fresh(REQUEST_TIMEOUT).await {
            Ok(catalog) => OperationOutcome::Found(register_value(&catalog, register)),
            Err(_) => OperationOutcome::Unknown,
        };
        self.cluster.history().end(operation, outcome);
        outcome != OperationOutcome::Unknown
    }

    async fn call_functions(&mut self) {
        loop {
            self.pause(80).await;
            let register = self.random.random_range(0..REGISTERS);
            self.call_function(register).await;
        }
    }

    /// Calls a function, unless this node does not know it yet.
    async fn call_function(&mut self, register: usize) {
        let function = function_name(register);
        let latest = self.consensus.watch().borrow().functions.get(&function).map(|known| Arc::clone(&known.latest));
        let Some(latest) = latest else { return };
        let target = CallTarget::new(function, latest.number, latest.revision);
        // A few bodies are too large for one message and are sent as streams.
        let body = if self.random.random_bool(0.02) { vec![b'x'; 300_000] } else { Vec::new() };
        let request = http::Request::post("http://function.example/").body(Body::whole(body));
        let Ok(request) = request else { return };
        let id = InvocationId::new();
        let deadline = Deadline::after(Duration::from_secs(2));
        let is_idempotent = is_idempotent(register);
        let record = CallRecord { client_machine: self.machine, is_idempotent, outcome: None, executions: 0 };
        self.cluster.calls().insert(id, record);
        let call = Invocation { id, target, deadline, attempt: 1, sharing: None, event: None, request };
        let outcome = match self.router.invoke(call).await {
            Ok(_) => CallOutcome::Answered,
            Err(error) if error.reached == Reached::NotSent => CallOutcome::Refused,
            Err(_) => CallOutcome::Unknown,
        };
        self.cluster.history().log(&format!("{id} {outcome:?}"));
        self.cluster.calls().entry(id).or_default().outcome = Some(outcome);
    }
}
