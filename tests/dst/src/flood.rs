//! A namespace that sends more asynchronous calls than the store has space for. All other clients are in `default`.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use onrush_async_calls::{CallOptions, NewCall};
use onrush_invoke::Body;
use onrush_types::{Code, CodedError, FunctionName, InvocationId};
use rand::RngExt as _;
use tokio::time::sleep;

use crate::{
    clients,
    running_node::RunningNode,
    simulated_cluster::{SimulatedCluster, elapsed},
};

pub(crate) const FLOODING_NAMESPACE: &str = "flood";
/// The body of each request and of each reply.
pub(crate) const FLOOD_BODY: Bytes = Bytes::from_static(&[b'x'; 24 << 10]);
/// Long enough for twice the size of the store.
const FLOOD_TIME: Duration = Duration::from_secs(6);
const INTERVAL: Duration = Duration::from_millis(40);

/// A flood that continues through another node if its node ends.
#[derive(Debug)]
pub(crate) struct Flood {
    /// The share of the calls that are delayed, so that they cannot be deleted early.
    delayed_share: f64,
    /// Since the start of the run.
    end: Duration,
    /// The first call that was not delayed.
    first_call: OnceLock<InvocationId>,
}

impl Flood {
    pub(crate) fn new(delayed_percent: u8, now: Duration) -> Arc<Self> {
        let delayed_share = f64::from(delayed_percent) / 100.0;
        Arc::new(Self { delayed_share, end: now + FLOOD_TIME, first_call: OnceLock::new() })
    }

    /// Sends calls with large bodies and results. Returns whether the cluster has told what became of the first one.
    pub(crate) async fn run(self: Arc<Self>, node: Arc<RunningNode>) -> bool {
        let function = FunctionName::new(FLOODING_NAMESPACE.parse().expect("a label"), "f".parse().expect("a label"));
        clients::deploy_function(&node.consensus, function.clone(), false).await;

        let mut random = RunningNode::new_random();
        while elapsed() < self.end {
            sleep(INTERVAL).await;
            let delay = if random.random_bool(self.delayed_share) { Duration::from_mins(30) } else { Duration::ZERO };
            match send_call(&node, &function, delay).await {
                Ok(id) => {
                    if delay.is_zero() {
                        self.first_call.get_or_init(|| id);
                    }
                    node.cluster.count_event("flooding calls accepted");
                }
                Err(error) if error.code == Code::RateLimited => node.cluster.count_event("flooding calls refused"),
                Err(_) => {}
            }
        }

        let Some(id) = self.first_call.get() else { return true };
        let Ok(found) = node.queue.find(*id).await else { return false };
        node.cluster.coverage().add("floods that lost their oldest result", u64::from(found.is_none()));
        true
    }
}

async fn send_call(node: &RunningNode, function: &FunctionName, delay: Duration) -> Result<InvocationId, CodedError> {
    let id = InvocationId::new();
    let request = http::Request::post("http://function.example/").body(Body::whole(FLOOD_BODY)).expect("a request");
    let options = CallOptions { idempotency_key: Some(id.to_string()), delay, ..CallOptions::default() };
    node.queue
        .accept(NewCall {
            id,
            function: function.to_string().parse().expect("a function"),
            request,
            event: None,
            options,
        })
        .await
}

/// Checks the error of a request in `default`, which never needs much space.
pub(crate) fn check_not_refused_for_space(cluster: &SimulatedCluster, error: &CodedError) {
    if matches!(error.code, Code::RateLimited | Code::Overloaded | Code::TooLarge) {
        cluster.report_violation(format!("a namespace that does not flood was refused: {}", error.why));
    }
}
