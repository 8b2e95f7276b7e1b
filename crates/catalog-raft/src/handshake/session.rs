//! Sessions: the pairs of processes that have accepted each other. Raft's requests name both.

use std::sync::Arc;

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use onrush_proto::peers::PeerChannels;
use onrush_types::NodeId;
use tokio::time::timeout;
use tonic::{Request, Status, metadata::MetadataValue, service::Interceptor};
use tracing::error;
use uuid::Uuid;

use super::{Handshakes, ProcessProof};

/// Metadata of Raft's requests: the sender's node id and incarnation, and the recipient's incarnation.
const PROCESS_KEY: &str = "onrush-process";
/// Metadata of the response to a request that names other processes than the present ones.
const UNPROVEN_KEY: &str = "onrush-unproven";

/// A handshake that several requests wait for.
pub(crate) type PendingHandshake = Shared<BoxFuture<'static, Result<Uuid, Status>>>;

impl Handshakes {
    /// A peer's incarnation, after a handshake if there is no session. The handshake continues if the caller stops
    /// waiting: an append has less time than a slow disk takes.
    pub(crate) async fn session(self: &Arc<Self>, channels: &PeerChannels, member: NodeId) -> Result<Uuid, Status> {
        if let Some(session) = self.sessions.lock().get(&member) {
            return Ok(*session);
        }
        let handshake = {
            let mut pending = self.pending.lock();
            pending.entry(member).or_insert_with(|| self.begin_handshake(channels.clone(), member)).clone()
        };
        handshake.await
    }

    fn begin_handshake(self: &Arc<Self>, channels: PeerChannels, member: NodeId) -> PendingHandshake {
        let handshakes = Arc::clone(self);
        let task = self.tasks.spawn(async move {
            let session = timeout(handshakes.timeout * 3, handshakes.execute_handshake(&channels, member)).await;
            handshakes.pending.lock().remove(&member);
            session.unwrap_or_else(|_| Err(Status::deadline_exceeded("the handshake took too long")))
        });
        let task_failed = |error: tokio::task::JoinError| Err(Status::internal(error.to_string()));
        task.map(move |session| session.unwrap_or_else(task_failed)).boxed().shared()
    }

    /// Both processes check and record each other.
    async fn execute_handshake(&self, channels: &PeerChannels, member: NodeId) -> Result<Uuid, Status> {
        let reply = self.send(channels, member, true, String::new()).await?;
        if !reply.refusal.is_empty() {
            self.refused.send_replace(Some(reply.refusal.clone()));
            return Err(Status::failed_precondition(reply.refusal));
        }
        let receiver = ProcessProof::from_message(reply.receiver)?;
        if let Some(why) = self.find_refusal(&receiver).await {
            error!(node = %member, peer = receiver.peer, why, "process refused");
            self.send(channels, member, false, why.clone()).await?;
            return Err(Status::failed_precondition(why));
        }
        self.accept(&receiver)?;
        Ok(receiver.history.newest())
    }

    /// Names both processes in each request of a session.
    pub(crate) fn request_signer(&self, recipient: Uuid) -> impl Interceptor + Clone + Send + 'static + use<> {
        let sender = self.own_proof.history.newest();
        let processes: Option<MetadataValue<_>> = format!("{} {sender} {recipient}", self.identity.node).parse().ok();
        move |mut request: Request<()>| {
            if let Some(processes) = &processes {
                request.metadata_mut().insert(PROCESS_KEY, processes.clone());
            }
            Ok(request)
        }
    }

    /// The check that refuses a request which is for another process, or comes from one that is not accepted here.
    pub(crate) fn check_processes(self: &Arc<Self>, request: &Request<()>) -> impl Fn() -> Result<(), Status> + use<> {
        let processes = request.metadata().get(PROCESS_KEY).and_then(|processes| processes.to_str().ok());
        let mut words = processes.unwrap_or_default().split(' ');
        let node: Option<NodeId> = words.next().and_then(|node| node.parse().ok());
        let sender: Option<Uuid> = words.next().and_then(|id| id.parse().ok());
        let recipient: Option<Uuid> = words.next().and_then(|id| id.parse().ok());
        let handshakes = Arc::clone(self);
        move || {
            let known_sender = node.and_then(|node| handshakes.store.peer(node));
            let is_accepted = known_sender.is_some_and(|known| Some(known.incarnation) == sender);
            if is_accepted && recipient == Some(handshakes.own_proof.history.newest()) {
                return Ok(());
            }
            let mut status =
                Status::failed_precondition("the two processes have not proven their identities to each other");
            status.metadata_mut().insert(UNPROVEN_KEY, MetadataValue::from_static("1"));
            Err(status)
        }
    }

    /// Ends the session if a request failed because the peer was restarted, so that the next one begins with a
    /// handshake.
    pub(crate) fn record_failure(&self, member: NodeId, status: &Status) {
        let is_starting = status.code() == tonic::Code::Unimplemented;
        if status.metadata().contains_key(UNPROVEN_KEY) || is_starting {
            self.sessions.lock().remove(&member);
        }
    }
}
