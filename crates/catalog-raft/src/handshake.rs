//! Members prove to each other which process acts as a node, before they exchange Raft messages.
//!
//! A process that starts asks all members that it can reach. A single refusal ends it: another process has the same
//! identity, or the data directory is older than what the node had when it last ran. Later, each pair of nodes repeats
//! the handshake when one of them was restarted. Raft's requests name both processes, so that another process refuses
//! them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use onrush_proto::{
    internal::{HandshakeReply, HandshakeRequest, HelloRequest, join_client::JoinClient, member_client::MemberClient},
    peers::{PeerChannels, dial},
};
use onrush_raft::{GroupId, RollbackDetector, describe_status};
use onrush_seams::Network;
use onrush_types::NodeId;
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};
use tokio_util::task::TaskTracker;
use tonic::Status;
use tracing::{debug, error, info};
use uuid::Uuid;

use crate::{
    BootstrapError, NodeIdentity,
    incarnation::{IncarnationStore, RecordedStart},
    join_messages::read_cluster,
};

mod process_proof;
mod session;

pub(crate) use self::process_proof::ProcessProof;
use self::session::PendingHandshake;

/// This process's side of handshakes, and what it knows about the processes that act as the other nodes.
pub struct Handshakes {
    identity: NodeIdentity,
    own_proof: ProcessProof,
    store: IncarnationStore,
    network: Arc<dyn Network>,
    /// Time limit for one request.
    timeout: Duration,
    /// The peers that accept this process and whose process this one accepts, with their incarnations.
    sessions: Mutex<BTreeMap<NodeId, Uuid>>,
    pending: Mutex<BTreeMap<NodeId, PendingHandshake>>,
    /// Those of the Raft groups that run.
    rollback_detectors: Mutex<BTreeMap<GroupId, RollbackDetector>>,
    /// Why a member refuses this process.
    refused: watch::Sender<Option<String>>,
    tasks: TaskTracker,
}

impl Handshakes {
    /// `own_proof` proves this process, whose start is already in `store`.
    pub(crate) fn new(
        identity: NodeIdentity,
        own_proof: ProcessProof,
        store: IncarnationStore,
        network: Arc<dyn Network>,
        timeout: Duration,
    ) -> Arc<Self> {
        Arc::new(Self {
            identity,
            own_proof,
            store,
            network,
            timeout,
            sessions: Mutex::default(),
            pending: Mutex::default(),
            rollback_detectors: Mutex::default(),
            refused: watch::Sender::default(),
            tasks: TaskTracker::new(),
        })
    }

    pub(crate) fn identity(&self) -> &NodeIdentity {
        &self.identity
    }

    /// Asks each of `members` whether it accepts this process, and begins sessions with them if all do.
    ///
    /// # Errors
    /// [`BootstrapError::IdentityRefused`] with the reason of the member that refuses it.
    pub(crate) async fn announce_process(
        self: &Arc<Self>,
        channels: &PeerChannels,
        members: Vec<NodeId>,
    ) -> Result<(), BootstrapError> {
        let requests = members.into_iter().map(|member| async move {
            let reply = timeout(self.timeout * 3, self.send(channels, member, false, String::new())).await;
            (member, reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time"))))
        });
        let mut accepted_by = Vec::new();
        for (member, reply) in join_all(requests).await {
            match reply {
                Ok(reply) if reply.refusal.is_empty() => accepted_by.push(member),
                Ok(reply) => {
                    self.store.remove_own_start()?;
                    return Err(BootstrapError::IdentityRefused(reply.refusal));
                }
                Err(status) => debug!(%member, why = describe_status(&status), "member not reached at startup"),
            }
        }
        info!(members = accepted_by.len(), "process accepted by all members that were reached");
        // The members record the process only now. Otherwise one that was away for a while might take a copy for the
        // node.
        accepted_by.retain(|member| *member != self.identity.node);
        let sessions = accepted_by.into_iter().map(|member| self.session(channels, member));
        for status in join_all(sessions).await.into_iter().filter_map(Result::err) {
            debug!(why = describe_status(&status), "handshake failed, repeating it with the next request");
        }
        Ok(())
    }

    /// Set when a member refuses this process while it runs.
    pub(crate) fn refused(&self) -> watch::Receiver<Option<String>> {
        self.refused.subscribe()
    }

    /// From now on, peers whose disk lacks acknowledged entries of this group are refused.
    pub(crate) fn add_rollback_detector(&self, group: GroupId, detector: RollbackDetector) {
        self.rollback_detectors.lock().insert(group, detector);
    }

    /// Forgets former members. Each burst leaves some, and their ids are never used again.
    pub(crate) fn forget_peers(&self, is_former: impl Fn(NodeId) -> bool) {
        match self.store.forget_peers(is_former) {
            Ok(former) => self.sessions.lock().retain(|node, _| !former.contains(node)),
            Err(error) => debug!(%error, "former members stay recorded"),
        }
    }

    /// Waits for pending handshakes.
    pub(crate) async fn shutdown(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Sends this process's proof.
    async fn send(
        &self,
        channels: &PeerChannels,
        member: NodeId,
        record: bool,
        refusal: String,
    ) -> Result<HandshakeReply, Status> {
        let mut client = MemberClient::new(channels.channel(member)?);
        let sender = Some(self.own_proof.to_message());
        Ok(client.handshake(HandshakeRequest { sender, record, refusal }).await?.into_inner())
    }

    /// Answers a handshake. `refusal` is the reason why the sender refuses this process; empty if it does not.
    pub(crate) async fn answer(
        &self,
        sender: &ProcessProof,
        record: bool,
        refusal: String,
    ) -> Result<HandshakeReply, Status> {
        let own_refusal = self.find_refusal(sender).await;
        if let Some(why) = &own_refusal {
            let ProcessProof { node, peer, .. } = sender;
            error!(%node, peer, why, "process refused");
        } else if !refusal.is_empty() {
            self.refused.send_replace(Some(refusal));
        } else if record && sender.node != self.identity.node {
            self.accept(sender)?;
        }
        let receiver = Some(self.own_proof.to_message());
        Ok(HandshakeReply { receiver, refusal: own_refusal.unwrap_or_default() })
    }

    /// Why a process is not the node that it claims to be; `None` if it is.
    async fn find_refusal(&self, proof: &ProcessProof) -> Option<String> {
        let node = proof.node;
        if node == self.identity.node {
            let is_this_process = proof.history.newest() == self.own_proof.history.newest();
            return (!is_this_process).then(|| duplicate_refusal(node, &self.own_proof.peer));
        }
        let known = self.store.peer(node);
        if known.as_ref().is_some_and(|known| known.incarnation == proof.history.newest()) {
            return None;
        }
        if let Some(known) = known {
            if known.peer != proof.peer && self.is_running(&known, proof.history.newest()).await {
                return Some(duplicate_refusal(node, &known.peer));
            }
            if !proof.history.includes(&known) {
                return Some(outdated_refusal(node));
            }
        }
        let detectors = self.rollback_detectors.lock();
        let has_rolled_back =
            detectors.iter().any(|(group, detector)| detector.has_rolled_back(node, &proof.position(*group)));
        has_rolled_back.then(|| outdated_refusal(node))
    }

    /// Whether another process than `claimant` still acts as the node, at its last known address.
    async fn is_running(&self, known: &RecordedStart, claimant: Uuid) -> bool {
        let Ok(channel) = dial(&self.network, &known.peer, None, self.timeout) else { return false };
        let mut client = JoinClient::new(channel);
        let Ok(Ok(reply)) = timeout(self.timeout, client.hello(HelloRequest::default())).await else { return false };
        let reply = reply.into_inner();
        let cluster = read_cluster("HelloReply", &reply.cluster).ok().flatten();
        cluster == Some(self.identity.cluster) && reply.node == known.node.0 && *reply.nonce != *claimant.as_bytes()
    }

    /// Records a process as the one that acts as its node.
    fn accept(&self, proof: &ProcessProof) -> Result<(), Status> {
        let node = proof.node;
        let incarnation = proof.history.newest();
        let start = RecordedStart { node, starts: proof.history.starts, incarnation, peer: proof.peer.clone() };
        self.store.record_peer(start).map_err(|error| {
            error!(%node, %error, "start of a peer could not be recorded");
            Status::unavailable(error.to_string())
        })?;
        self.sessions.lock().insert(node, incarnation);
        Ok(())
    }
}

fn duplicate_refusal(node: NodeId, address: &str) -> String {
    format!(
        "another process runs as node {node} already, at {address}: this data directory is a copy of that node's. \
         Start this node with an empty data directory and a --name of its own, or stop the other process for good \
         first"
    )
}

fn outdated_refusal(node: NodeId) -> String {
    format!(
        "node {node} has run since this data directory was written: the directory is a copy or an older snapshot of \
         that node's. It lacks what the node has acknowledged since then, so it must not take part: run `onrush node \
         remove {node}` on another node, and start this one with an empty data directory; it joins as a new node"
    )
}
