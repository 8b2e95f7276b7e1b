//! `node drain` and `node remove`, which wait until a node has handed over, and show its progress.

use std::{convert::Infallible, time::Duration};

use onrush_api::StallDetector;
use onrush_proto::v1::{ChangeReply, CheckNodeRequest, DrainRequest, NodeCheck, RemoveNodeRequest};
use onrush_types::{Code, RequestId};
use tokio::time::{Instant, sleep};

use crate::{
    args::{DrainArgs, RemoveNodeArgs},
    client::ApiClient,
    error::CliError,
    output,
};

/// The pause between two checks of a node.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The least time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Drains a node. Returns the reply, and what has become of the node.
pub(super) async fn drain(client: &ApiClient, args: &DrainArgs) -> Result<(ChangeReply, &'static str), CliError> {
    let node = &args.target.node.node;
    let reply = client.cluster().drain(DrainRequest { node: node.clone(), undo: false }).await?.into_inner();
    if args.no_wait {
        return Ok((reply, "finishes its running calls and accepts no new ones"));
    }

    let mut progress = Progress::new(node);
    let started = Instant::now();
    let mut stall = StallDetector::default();
    loop {
        let NodeCheck { may_stop, stop_blockers, pending } = check(client, node).await?;
        if pending.is_empty() && may_stop {
            return Ok((reply, "is drained and may be stopped"));
        }

        let has_stalled = stall.has_stalled(!pending.is_empty());
        if !pending.is_empty() {
            progress.show(&pending);
            if started.elapsed() >= args.timeout {
                return Err(timed_out(node, &pending));
            }
        } else if client.brief_status().await?.nodes.len() == 1 {
            return Ok((reply, "is drained. It is the only node, so the cluster is down while it is stopped"));
        } else if has_stalled {
            let why = format!(
                "{node} is drained, but may not be stopped: {}. Add or undrain another node, or start or remove those \
                 that are down. `onrush node undrain {node}` lets it accept calls again",
                stop_blockers.join("; ")
            );
            return Err(CliError::new(Code::Conflict, why));
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Removes a node. The cluster waits for a while only, so the request is repeated as long as the node hands over.
pub(super) async fn remove(client: &ApiClient, args: &RemoveNodeArgs) -> Result<ChangeReply, CliError> {
    let node = &args.node.node;
    let request = RemoveNodeRequest { node: node.clone(), request_id: RequestId::new().to_string() };
    let mut cluster = client.cluster();
    if args.force {
        return Ok(cluster.force_remove_node(request).await?.into_inner());
    }

    let mut progress = Progress::new(node);
    let started = Instant::now();
    loop {
        let reply = tokio::select! {
            reply = cluster.remove_node(request.clone()) => reply,
            never = progress.follow(client) => match never {},
        };
        let error = match reply.map_err(CliError::from) {
            Err(error @ CliError::Failed { code: Code::Unavailable, .. }) => error,
            decided => return Ok(decided?.into_inner()),
        };
        let Ok(NodeCheck { may_stop, pending, .. }) = check(client, node).await else { return Err(error) };
        if pending.is_empty() && !may_stop {
            return Err(error);
        }
        if started.elapsed() >= args.timeout {
            return Err(if pending.is_empty() { error } else { timed_out(node, &pending) });
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn check(client: &ApiClient, node: &str) -> Result<NodeCheck, CliError> {
    Ok(client.cluster().check_node(CheckNodeRequest { node: node.to_owned() }).await?.into_inner())
}

fn timed_out(node: &str, pending: &[String]) -> CliError {
    let why = format!("{node} is still {}. It continues; run this command again to wait", pending.join(", and "));
    CliError::new(Code::DeadlineExceeded, why)
}

/// Prints what a node is doing, whenever that has changed.
struct Progress<'a> {
    node: &'a str,
    shown: Option<(Instant, String)>,
}

impl<'a> Progress<'a> {
    const fn new(node: &'a str) -> Self {
        Self { node, shown: None }
    }

    fn show(&mut self, pending: &[String]) {
        let line = pending.join(", and ");
        let is_due = self.shown.as_ref().is_none_or(|(at, shown)| *shown != line && at.elapsed() >= PROGRESS_INTERVAL);
        if is_due && !pending.is_empty() {
            output::print_note(format_args!("{} is {line}", self.node));
            self.shown = Some((Instant::now(), line));
        }
    }

    async fn follow(&mut self, client: &ApiClient) -> Infallible {
        loop {
            sleep(PROGRESS_INTERVAL).await;
            // The removal itself reports any error.
            if let Ok(check) = check(client, self.node).await {
                self.show(&check.pending);
            }
        }
    }
}
