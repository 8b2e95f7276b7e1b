//! openraft's calls to other members, over gRPC.

use std::{future::Future, io, sync::Arc, time::Duration};

use onrush_types::NodeId;
use openraft::{
    EmptyNode, RPCTypes,
    error::{Fatal, PayloadTooLarge, RPCError, RaftError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory},
    raft::SnapshotResponse,
};
use prost::Message as _;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tonic::Status;

use crate::{
    FormatError, GroupConfig, GroupMember, LogPosition, PeerChannel, PeerNetwork, StateMachine,
    append_timeout::AppendTimeouts,
    describe_status,
    log_compaction::SentSnapshots,
    messages::raft_client::RaftClient,
    raft_types::{AppendReply, AppendRequest, Snapshot, TypeConfig, Vote, VoteReply, VoteRequest},
    reachability::Reachability,
    records::{ProtobufRecord as _, read_required, to_u64},
    rollback::PeerPromises,
    snapshot_transfer::send_snapshot,
    storage::IoWorker,
};

/// The pause after a peer was unreachable.
const UNREACHABLE_PAUSE: Duration = Duration::from_millis(200);
/// A slower link counts as broken while a snapshot is sent, in bytes per second.
const MIN_SNAPSHOT_RATE: u64 = 1 << 20;

type CallError = RPCError<u64, EmptyNode, RaftError<u64>>;

/// Creates a client for each peer.
pub(crate) struct PeerClients<S: StateMachine> {
    pub(crate) member: GroupMember,
    pub(crate) network: Arc<dyn PeerNetwork>,
    pub(crate) max_message_bytes: usize,
    pub(crate) view: watch::Receiver<Arc<S::View>>,
    /// Set when a peer reports that this node was removed.
    pub(crate) removed: watch::Sender<bool>,
    pub(crate) append_timeouts: Arc<AppendTimeouts>,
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
            append_timeouts: Arc::new(AppendTimeouts::new(config)),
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
            append_timeouts: Arc::clone(&self.append_timeouts),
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
    async fn connect(&self) -> Result<RaftClient<PeerChannel>, Unreachable> {
        let channel = self.clients.network.authenticated_channel(self.peer).await;
        let channel = channel.map_err(|status| unreachable(&status))?;
        Ok(RaftClient::new(channel).max_decoding_message_size(self.clients.max_message_bytes))
    }

    /// All failures are reported as unreachable, which causes a pause. openraft repeats others at once, in a hot loop.
    fn call_failed(&self, status: &Status) -> Unreachable {
        self.clients.network.on_failure(self.peer, status);
        unreachable(status)
    }

    fn timed_out(&self, action: RPCTypes, limit: Duration) -> Timeout<u64> {
        Timeout { action, id: self.clients.member.node.0, target: self.peer.0, timeout: limit }
    }
}

impl<S: StateMachine> RaftNetwork<TypeConfig<S>> for PeerClient<S> {
    /// The time limit follows from the size and the round trip. That of `option` is one heartbeat interval.
    async fn append_entries(&mut self, rpc: AppendRequest<S>, _option: RPCOption) -> Result<AppendReply, CallError> {
        let mut request = rpc.to_message();
        request.group = self.clients.member.group.0;
        request.version = request.version.max(u32::from(S::version(&self.clients.view.borrow()).0));
        let bytes = request.encoded_len();
        let half_of_entries = to_u64(rpc.entries.len() / 2);
        if bytes > self.clients.max_message_bytes && half_of_entries > 0 {
            return Err(PayloadTooLarge::new_entries_hint(half_of_entries).into());
        }
        let timeouts = Arc::clone(&self.clients.append_timeouts);
        let limit = timeouts.limit(self.peer, bytes);
        let started = Instant::now();
        let append = async {
            let reply = self.connect().await?.append(request).await;
            reply.map_err(|status| self.call_failed(&status))
        };
        match timeout(limit, append).await {
            Ok(Ok(reply)) => {
                timeouts.record(self.peer, bytes, started.elapsed());
                self.clients.reachability.record_follower(self.peer, reply.get_ref().leader_unreachable);
                let reply = AppendReply::from_message(reply.into_inner()).map_err(|error| invalid_reply(&error))?;
                if reply.is_success() {
                    self.clients.promises.record(self.peer, LogPosition::of_append(&rpc));
                }
                Ok(reply)
            }
            Ok(Err(unreachable)) => Err(unreachable.into()),
            Err(_) => {
                let is_longest = timeouts.record_timeout(self.peer, limit);
                if is_longest && half_of_entries > 0 {
                    return Err(PayloadTooLarge::new_entries_hint(half_of_entries).into());
                }
                Err(self.timed_out(RPCTypes::AppendEntries, limit).into())
            }
        }
    }

    async fn vote(&mut self, rpc: VoteRequest, option: RPCOption) -> Result<VoteReply, CallError> {
        let mut request = rpc.to_message();
        request.group = self.clients.member.group.0;
        let limit = option.hard_ttl();
        let vote = async {
            self.connect().await?.vote(request).await.map_err(|status| {
                if self.clients.network.is_removal_refusal(&status) {
                    self.clients.removed.send_replace(true);
                }
                self.call_failed(&status)
            })
        };
        let reply = timeout(limit, vote).await.map_err(|_| self.timed_out(RPCTypes::Vote, limit))??;
        let reply = VoteReply::from_message(reply.into_inner()).map_err(|error| invalid_reply(&error))?;
        if reply.vote_granted {
            self.clients.promises.record_vote(self.peer, rpc.vote);
        }
        Ok(reply)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<S>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig<S>, Fatal<u64>>> {
        let PeerClients { member, view, sent_snapshots, bulk_worker, .. } = &self.clients;
        let table_bytes = snapshot.snapshot.table().map_or(0, |_| S::estimated_bytes(&view.borrow()));
        let limit = snapshot_timeout(option.hard_ttl(), snapshot.snapshot.size().saturating_add(table_bytes));
        sent_snapshots.lock().insert(self.peer, snapshot.meta.last_log_id.map_or(0, |id| id.index));
        let chunks = send_snapshot(member.group, vote, &snapshot, table_bytes, bulk_worker.clone());
        let send = async {
            let reply = self.connect().await?.install_snapshot(chunks).await;
            reply.map_err(|status| self.call_failed(&status))
        };
        let sent = timeout(limit, send);
        let reply = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            reply = sent => reply,
        };
        if !matches!(reply, Ok(Ok(_))) {
            sent_snapshots.lock().remove(&self.peer);
        }
        match reply {
            Ok(Ok(reply)) => {
                let peer_vote = read_required(reply.into_inner().vote, "SnapshotReply", "vote");
                let peer_vote: Vote = peer_vote.map_err(|error| invalid_reply(&error))?;
                if peer_vote == vote {
                    let position = LogPosition { vote: Some(vote), last_log: snapshot.meta.last_log_id };
                    self.clients.promises.record(self.peer, position);
                }
                Ok(SnapshotResponse::new(peer_vote))
            }
            Ok(Err(unreachable)) => Err(unreachable.into()),
            Err(_) => Err(self.timed_out(RPCTypes::InstallSnapshot, limit).into()),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(UNREACHABLE_PAUSE))
    }
}

/// The time limit for a snapshot: a fixed part, and one that grows with its size.
fn snapshot_timeout(fixed: Duration, bytes: u64) -> Duration {
    fixed.saturating_add(Duration::from_secs(bytes / MIN_SNAPSHOT_RATE))
}

fn unreachable(status: &Status) -> Unreachable {
    Unreachable::new(&io::Error::other(describe_status(status)))
}

fn invalid_reply(error: &FormatError) -> Unreachable {
    Unreachable::new(error)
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
