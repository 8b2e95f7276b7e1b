//! openraft's calls to other members, over gRPC.

use std::{sync::Arc, time::Duration};

use onrush_types::NodeId;
use openraft::{
    EmptyNode, RPCTypes,
    errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::SnapshotResponse,
};
use prost::Message as _;
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status};

use crate::{
    FormatError, GroupConfig, GroupMember, LogPosition, PeerChannel, PeerNetwork, StateMachine,
    append_stream::MAX_STREAMED_BYTES,
    describe_status,
    log_compaction::SentSnapshots,
    messages::raft_client::RaftClient,
    peer_messages::read_append_result,
    raft_types::{AppendRequest, AppendResult, Snapshot, TypeConfig, Vote, VoteReply, VoteRequest},
    reachability::Reachability,
    records::{ProtobufRecord as _, read_required},
    rollback::PeerPromises,
    snapshot_transfer::send_snapshot,
    storage::{IoWorker, SnapshotFile},
};

/// The pause after a peer was unreachable.
const UNREACHABLE_PAUSE: Duration = Duration::from_millis(200);
/// A slower link counts as broken while a snapshot is sent, in bytes per second.
const MIN_SNAPSHOT_RATE: u64 = 1 << 20;
/// The time limit for entries, which is enough for a slow link or disk. Heartbeats are sent beside them.
const ENTRIES_TIMEOUT: Duration = Duration::from_secs(5);

type CallError<S> = RPCError<TypeConfig<S>>;

/// Creates a client for each peer.
pub(crate) struct PeerClients<S: StateMachine> {
    pub(crate) member: GroupMember,
    pub(crate) network: Arc<dyn PeerNetwork>,
    pub(crate) max_message_bytes: usize,
    pub(crate) view: watch::Receiver<Arc<S::View>>,
    /// Set when a peer reports that this node was removed.
    pub(crate) removed: watch::Sender<bool>,
    /// The time limit for heartbeats and votes, which openraft leaves to the transport.
    pub(crate) reply_timeout: Duration,
    /// Ends all calls. openraft keeps its storage open until they have ended.
    pub(crate) closed: CancellationToken,
    pub(crate) reachability: Arc<Reachability>,
    pub(crate) promises: Arc<PeerPromises>,
    pub(crate) sent_snapshots: SentSnapshots,
    /// Reads the rows of snapshots.
    pub(crate) bulk_worker: IoWorker,
}

impl<S: StateMachine> PeerClients<S> {
    pub(crate) fn new(
        member: GroupMember,
        config: &GroupConfig,
        network: Arc<dyn PeerNetwork>,
        view: watch::Receiver<Arc<S::View>>,
        bulk_worker: IoWorker,
    ) -> Self {
        Self {
            member,
            network,
            max_message_bytes: config.max_message_bytes(),
            view,
            removed: watch::Sender::new(false),
            reply_timeout: config.election_max,
            closed: CancellationToken::new(),
            reachability: Arc::default(),
            promises: Arc::default(),
            sent_snapshots: SentSnapshots::default(),
            bulk_worker,
        }
    }
}

impl<S: StateMachine> Clone for PeerClients<S> {
    fn clone(&self) -> Self {
        Self {
            member: self.member,
            network: Arc::clone(&self.network),
            max_message_bytes: self.max_message_bytes,
            view: self.view.clone(),
            removed: self.removed.clone(),
            reply_timeout: self.reply_timeout,
            closed: self.closed.clone(),
            reachability: Arc::clone(&self.reachability),
            promises: Arc::clone(&self.promises),
            sent_snapshots: Arc::clone(&self.sent_snapshots),
            bulk_worker: self.bulk_worker.clone(),
        }
    }
}

impl<S: StateMachine> RaftNetworkFactory<TypeConfig<S>> for PeerClients<S> {
    type Network = PeerClient<S>;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> PeerClient<S> {
        PeerClient { clients: self.clone(), peer: NodeId(target) }
    }
}

pub(crate) struct PeerClient<S: StateMachine> {
    clients: PeerClients<S>,
    peer: NodeId,
}

impl<S: StateMachine> PeerClient<S> {
    /// Connects anew for each call, since the peer may have moved or been restarted.
    async fn connect(&self) -> Result<RaftClient<PeerChannel>, CallError<S>> {
        let channel = self.clients.network.authenticated_channel(self.peer).await;
        let channel = channel.map_err(|status| unreachable(&status))?;
        Ok(RaftClient::new(channel).max_decoding_message_size(self.clients.max_message_bytes))
    }

    /// All failures are reported as unreachable, which causes a pause. openraft repeats others at once, in a hot loop.
    fn call_failed(&self, status: &Status) -> CallError<S> {
        self.clients.network.on_failure(self.peer, status);
        unreachable(status)
    }

    async fn call_within<T>(
        &self,
        limit: Duration,
        action: RPCTypes,
        call: impl Future<Output = Result<Response<T>, CallError<S>>>,
    ) -> Result<T, CallError<S>> {
        match self.clients.closed.run_until_cancelled(timeout(limit, call)).await {
            Some(Ok(reply)) => reply.map(Response::into_inner),
            Some(Err(_)) => {
                Err(Timeout { action, id: self.clients.member.node.0, target: self.peer.0, timeout: limit }.into())
            }
            None => Err(unreachable(&Status::cancelled("this node is shutting down"))),
        }
    }
}

impl<S: StateMachine> RaftNetworkV2<TypeConfig<S>> for PeerClient<S> {
    type SnapshotData = SnapshotFile;

    /// Sends as many of the entries as fit into a message. openraft continues after the last one.
    async fn append_entries(
        &mut self,
        mut rpc: AppendRequest<S>,
        _: RPCOption,
    ) -> Result<AppendResult<S>, CallError<S>> {
        let mut request = rpc.to_message();
        request.group = self.clients.member.group.0;
        request.version = request.version.max(u32::from(S::version(&self.clients.view.borrow()).0));
        while request.entries.len() > 1 && request.encoded_len() > self.clients.max_message_bytes {
            request.entries.truncate(request.entries.len() / 2);
        }
        rpc.entries.truncate(request.entries.len());

        let limit = if rpc.entries.is_empty() { self.clients.reply_timeout } else { ENTRIES_TIMEOUT };
        let streams = self.clients.network.append_streams().filter(|_| request.encoded_len() <= MAX_STREAMED_BYTES);
        let append = async {
            let reply = match streams {
                Some(streams) => streams.append(self.peer, request).await.map(Response::new),
                None => self.connect().await?.append(request).await,
            };
            reply.map_err(|status| self.call_failed(&status))
        };
        let reply = self.call_within(limit, RPCTypes::AppendEntries, append).await?;
        self.clients.reachability.record_follower(self.peer, reply.leader_unreachable);
        let result = read_append_result(reply, &rpc).map_err(|error| invalid_reply(&error))?;
        if result.is_ok() {
            self.clients.promises.record(self.peer, LogPosition::of_append(&rpc));
        }
        Ok(result)
    }

    async fn vote(&mut self, rpc: VoteRequest<S>, _: RPCOption) -> Result<VoteReply<S>, CallError<S>> {
        let mut request = rpc.to_message();
        request.group = self.clients.member.group.0;
        let vote = async {
            self.connect().await?.vote(request).await.map_err(|status| {
                if self.clients.network.is_removal_refusal(&status) {
                    self.clients.removed.send_replace(true);
                }
                self.call_failed(&status)
            })
        };
        let reply = self.call_within(self.clients.reply_timeout, RPCTypes::Vote, vote).await?;
        let reply = VoteReply::<S>::from_message(reply).map_err(|error| invalid_reply(&error))?;
        if reply.vote_granted {
            self.clients.promises.record_vote(self.peer, rpc.vote);
        }
        Ok(reply)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<S>>, StreamingError<TypeConfig<S>>> {
        let PeerClients { member, view, sent_snapshots, bulk_worker, .. } = &self.clients;
        let table_bytes = snapshot.snapshot.table().map_or(0, |_| S::estimated_bytes(&view.borrow()));
        let limit = snapshot_timeout(option.hard_ttl(), snapshot.snapshot.size().saturating_add(table_bytes));
        sent_snapshots.lock().insert(self.peer, snapshot.meta.last_log_id.map_or(0, |id| id.index));
        let chunks = send_snapshot(member.group, vote, &snapshot, table_bytes, bulk_worker.clone());
        let send = async {
            let reply = self.connect().await?.install_snapshot(chunks).await;
            reply.map_err(|status| self.call_failed(&status))
        };
        let reply = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            reply = self.call_within(limit, RPCTypes::InstallSnapshot, send) => reply,
        };
        if reply.is_err() {
            sent_snapshots.lock().remove(&self.peer);
        }
        let peer_vote = read_required(reply?.vote, "SnapshotReply", "vote");
        let peer_vote: Vote = peer_vote.map_err(|error| invalid_reply::<S>(&error))?;
        if peer_vote == vote {
            let position = LogPosition { vote: Some(vote), last_log: snapshot.meta.last_log_id };
            self.clients.promises.record(self.peer, position);
        }
        Ok(SnapshotResponse::new(peer_vote))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(UNREACHABLE_PAUSE)))
    }
}

/// The time limit for a snapshot: a fixed part, and one that grows with its size.
fn snapshot_timeout(fixed: Duration, bytes: u64) -> Duration {
    fixed.saturating_add(Duration::from_secs(bytes / MIN_SNAPSHOT_RATE))
}

fn unreachable<S: StateMachine>(status: &Status) -> CallError<S> {
    Unreachable::from_string(describe_status(status)).into()
}

fn invalid_reply<S: StateMachine>(error: &FormatError) -> CallError<S> {
    Unreachable::new(error).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_snapshot_has_time_for_a_slow_link() {
        let fixed = Duration::from_secs(30);
        assert_eq!(snapshot_timeout(fixed, 1_000), fixed);
        // 100 MiB over 20 Mbit/s take 42 s.
        assert!(snapshot_timeout(fixed, 100 << 20) > Duration::from_secs(42) * 2);
    }
}
