//! The server side of [`peer_client`](crate::peer_client) and [`forwarding`](crate::forwarding): one pair of gRPC
//! services for all groups of a node.
//!
//! The services do not authenticate the sender. Serve them behind an interceptor that does.

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use async_trait::async_trait;
use futures::stream::BoxStream;
use onrush_types::{ClusterVersion, Code, NodeId};
use onrush_wire_error::{ArrivalClock, code_status};
use openraft::raft::AppendError;
use parking_lot::RwLock;
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status, Streaming};
use tracing::{info, warn};

pub use crate::messages::{catalog_server::CatalogServer, raft_server::RaftServer};
use crate::{
    FormatError, GroupId, LogPosition, RaftGroup, StateMachine, StreamChecks,
    linearizable_read::ReadIndexFailure,
    messages::{self, SnapshotChunk, catalog_server::Catalog, raft_server::Raft, snapshot_chunk::Part},
    peer_messages::write_append_result,
    raft_types::{AppendRequest, Snapshot, SnapshotMeta, Vote, VoteRequest},
    records::{ProtobufRecord as _, read_required, read_snapshot_meta},
    replica_progress::disk_time,
    snapshot_transfer::{SnapshotReceiver, invalid_chunk},
    status::refusal,
    storage::SnapshotFile,
};

const REFUSAL_DELAY: Duration = Duration::from_secs(2);

/// What a group answers to other members.
#[async_trait]
trait GroupEndpoint: Send + Sync {
    async fn append(&self, request: messages::AppendRequest) -> Result<messages::AppendReply, Status>;
    async fn vote(&self, request: messages::VoteRequest) -> Result<messages::VoteReply, Status>;
    async fn install_snapshot(
        &self,
        head: messages::SnapshotHead,
        chunks: Streaming<SnapshotChunk>,
    ) -> Result<messages::SnapshotReply, Status>;
    async fn commit(&self, request: messages::CommitRequest) -> Result<messages::CommitReply, Status>;
    async fn read_index(&self, request: messages::ReadIndexRequest) -> Result<messages::ReadIndexReply, Status>;
    async fn members(&self) -> Result<messages::MembersReply, Status>;
    async fn campaign(&self, term: u64) -> Result<(), Status>;
}

/// The groups of this node, by id.
#[derive(Default)]
pub struct GroupRegistry {
    groups: RwLock<BTreeMap<GroupId, Arc<dyn GroupEndpoint>>>,
}

impl GroupRegistry {
    /// Answers other members of this group from now on.
    pub fn add<S: StateMachine>(&self, group: &Arc<RaftGroup<S>>) {
        self.groups.write().insert(group.member.group, Arc::clone(group) as Arc<dyn GroupEndpoint>);
    }

    /// Answers other members of this group no longer.
    pub fn remove(&self, group: GroupId) {
        self.groups.write().remove(&group);
    }

    /// The gRPC services of all groups, with a limit for the size of their messages.
    pub fn services(
        self: &Arc<Self>,
        max_message_bytes: usize,
    ) -> (RaftServer<PeerService>, CatalogServer<PeerService>) {
        let service = || PeerService { groups: Arc::clone(self), clock: ArrivalClock::default() };
        let raft = RaftServer::new(service())
            .max_decoding_message_size(max_message_bytes)
            .max_encoding_message_size(max_message_bytes);
        let catalog = CatalogServer::new(service())
            .max_decoding_message_size(max_message_bytes)
            .max_encoding_message_size(max_message_bytes);
        (raft, catalog)
    }

    fn find(&self, group: u64) -> Result<Arc<dyn GroupEndpoint>, Status> {
        let found = self.groups.read().get(&GroupId(group)).cloned();
        found.ok_or_else(|| code_status(Code::Unavailable, format!("this node is not a member of Raft group {group}")))
    }
}

/// Passes requests to their group.
pub struct PeerService {
    groups: Arc<GroupRegistry>,
    clock: ArrivalClock,
}

#[tonic::async_trait]
impl Raft for PeerService {
    type StreamAppendsStream = BoxStream<'static, Result<messages::NumberedAppendReply, Status>>;

    async fn stream_appends(
        &self,
        mut request: Request<Streaming<messages::NumberedAppend>>,
    ) -> Result<Response<Self::StreamAppendsStream>, Status> {
        let checks: StreamChecks = request.extensions_mut().remove().unwrap_or_default();
        let groups = Arc::clone(&self.groups);
        let append = move |request: messages::AppendRequest| {
            let group = groups.find(request.group);
            async move { group?.append(request).await }
        };
        Ok(Response::new(Box::pin(checks.answer(request.into_inner(), append))))
    }

    async fn append(
        &self,
        request: Request<messages::AppendRequest>,
    ) -> Result<Response<messages::AppendReply>, Status> {
        let request = request.into_inner();
        self.groups.find(request.group)?.append(request).await.map(Response::new)
    }

    async fn vote(&self, request: Request<messages::VoteRequest>) -> Result<Response<messages::VoteReply>, Status> {
        let request = request.into_inner();
        self.groups.find(request.group)?.vote(request).await.map(Response::new)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<messages::SnapshotReply>, Status> {
        let mut chunks = request.into_inner();
        let Some(SnapshotChunk { part: Some(Part::Head(head)) }) = chunks.message().await? else {
            return Err(invalid_chunk("head"));
        };
        self.groups.find(head.group)?.install_snapshot(head, chunks).await.map(Response::new)
    }

    async fn campaign(&self, request: Request<messages::CampaignRequest>) -> Result<Response<messages::Empty>, Status> {
        let messages::CampaignRequest { group, term } = request.into_inner();
        self.groups.find(group)?.campaign(term).await.map(|()| Response::new(messages::Empty {}))
    }
}

#[tonic::async_trait]
impl Catalog for PeerService {
    async fn commit(
        &self,
        request: Request<messages::CommitRequest>,
    ) -> Result<Response<messages::CommitReply>, Status> {
        let commit = |mut request: messages::CommitRequest, transit_ms| async move {
            request.timeout_ms = request.timeout_ms.saturating_sub(transit_ms);
            self.groups.find(request.group)?.commit(request).await
        };
        self.clock.serve(request, commit).await
    }

    async fn read_index(
        &self,
        request: Request<messages::ReadIndexRequest>,
    ) -> Result<Response<messages::ReadIndexReply>, Status> {
        let request = request.into_inner();
        self.groups.find(request.group)?.read_index(request).await.map(Response::new)
    }

    async fn members(
        &self,
        request: Request<messages::ReadIndexRequest>,
    ) -> Result<Response<messages::MembersReply>, Status> {
        self.groups.find(request.into_inner().group)?.members().await.map(Response::new)
    }

    async fn ping(&self, _: Request<messages::Empty>) -> Result<Response<messages::Empty>, Status> {
        Ok(Response::new(messages::Empty {}))
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// Refuses what this node may not be able to decode, and reports it, since the node can no longer take part.
    fn check_version(&self, version: u32) -> Result<(), Status> {
        let version = ClusterVersion(u8::try_from(version).unwrap_or(u8::MAX));
        // 0 comes from leaders that do not send a version.
        if version <= self.config.versions.newest {
            return Ok(());
        }
        let why = self.config.versions.problem(version).unwrap_or_default();
        self.unsupported_version.send_replace(Some(why.clone()));
        Err(Status::failed_precondition(why))
    }

    /// Refuses a leader from before this node's departure, which may still count it as a voter.
    fn check_leader(&self, vote: &Vote) -> Result<(), Status> {
        if self.departure.is_some_and(|departure| departure.is_after_leader(vote)) {
            return Err(outdated_member());
        }
        Ok(())
    }

    /// A node that needs a relay itself is none, so that no request goes in a circle.
    fn can_relay(&self) -> bool {
        self.unreachable_leader().is_none()
    }

    fn refuse_read(&self, failure: ReadIndexFailure) -> Status {
        match failure {
            ReadIndexFailure::Overloaded(why) => code_status(Code::Overloaded, why),
            ReadIndexFailure::NotLeader => refusal(Code::Unavailable, "this node does not lead", self.leader()),
            ReadIndexFailure::Unconfirmed(why) => refusal(Code::Unavailable, &why, None),
        }
    }

    async fn receive_snapshot(
        &self,
        head: messages::SnapshotHead,
        chunks: Streaming<SnapshotChunk>,
    ) -> Result<messages::SnapshotReply, Status> {
        let vote: Vote = read_required(head.vote, "SnapshotHead", "vote")?;
        self.check_leader(&vote)?;
        let meta = head.meta.ok_or_else(|| invalid_chunk("meta"))?;
        let _transfer = head.table_bytes.map(|_| self.block_campaigns_for_snapshot());
        let mut receiver = SnapshotReceiver { chunks, progress: self.progress.catch_up.clone() };
        let mut file = receiver.file(&meta, self.config.storage.max_snapshot.0).await?;
        if let Some(bytes) = head.table_bytes {
            info!(
                state = S::NAME,
                group = self.member.group.0,
                mib = bytes >> 20,
                "receiving a snapshot from the leader"
            );
            match receiver.table(Arc::clone(&self.tables), bytes, &self.bulk_worker).await {
                Ok(table) => file = file.with_table(table),
                Err(status) => return Err(self.refuse_slowly(status).await),
            }
        }
        let meta = read_snapshot_meta(meta)?;
        self.progress.catch_up.allow(disk_time(file.size().saturating_add(head.table_bytes.unwrap_or_default())));
        match self.check_snapshot(&file, &meta).await {
            Err(status) if file.table().is_some() => return Err(self.refuse_slowly(status).await),
            checked => checked?,
        }
        if let Some(last) = meta.last_log_id {
            self.delete_stale_entries(vote, last).await.map_err(|error| raft_stopped(&error))?;
        }
        let snapshot = Snapshot { meta, snapshot: file };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        let reply = installed.map_err(|fatal| raft_stopped(&fatal))?;
        if reply.vote == vote {
            self.record_leader_contact();
        }
        Ok(messages::SnapshotReply { vote: Some(reply.vote.to_message()) })
    }

    /// The leader sends its table again immediately, and a full or damaged disk does not get better that quickly.
    async fn refuse_slowly(&self, status: Status) -> Status {
        warn!(state = S::NAME, why = status.message(), "snapshot from the leader refused");
        self.catch_up.record_refusal(status.message());
        sleep(REFUSAL_DELAY).await;
        status
    }

    /// Refuses a snapshot that could not be installed. openraft would stop for good during the install, although the
    /// state of this node is intact.
    async fn check_snapshot(&self, file: &SnapshotFile, description: &SnapshotMeta) -> Result<(), Status> {
        let file = file.clone();
        let description = description.clone();
        let check = move || {
            let state = match file.decode_received::<S>(&description) {
                Ok(state) => state,
                Err(error) => return Ok(Err(error)),
            };
            let why = "its rows do not have the checksum of its state; check the leader's disk".to_owned();
            let matches = file.table().is_none() || state.machine.matches_table()?;
            Ok(if matches { Ok(()) } else { Err(FormatError::Malformed { what: "snapshot", why }) })
        };
        let checked = self.bulk_worker.run(check).await;
        let Err(error) = checked.map_err(|fault| Status::internal(fault.to_string()))? else { return Ok(()) };
        if let FormatError::Newer { found, .. } = &error {
            self.check_version(*found)?;
        }
        Err(error.into())
    }
}

#[async_trait]
impl<S: StateMachine> GroupEndpoint for RaftGroup<S> {
    async fn append(&self, request: messages::AppendRequest) -> Result<messages::AppendReply, Status> {
        self.check_version(request.version)?;
        let request = AppendRequest::<S>::from_message(request)?;
        self.check_leader(&request.vote)?;
        self.leader_commit.store(request.leader_commit.map_or(0, |id| id.index), Ordering::Relaxed);
        self.lag.record_append();
        let leader = NodeId(request.vote.leader_id.node_id);
        self.promises.record(leader, LogPosition::of_append(&request));
        let leader_unreachable = self.reachability.is_unreachable(leader);
        // openraft's inbox has room for gigabytes. A leader that stops waiting sends again, while its first request is still in
        // the inbox of a follower whose disk hangs. So the permit belongs to the request, not to the caller.
        let permit = Arc::clone(&self.pending_appends).try_acquire_owned();
        let permit = permit.map_err(|_| code_status(Code::Unavailable, "this node's disk is behind"))?;
        let raft = self.raft.clone();
        let appended = self.tasks.spawn(async move {
            let reply = raft.append_entries(request).await;
            drop(permit);
            reply
        });
        let reply = appended.await.map_err(|error| Status::internal(error.to_string()))?;
        let reply = reply.map_err(|error| raft_stopped(&error))?;
        if !matches!(reply, Err(AppendError::HigherVote(_))) {
            self.record_leader_contact();
        }
        Ok(messages::AppendReply { result: Some(write_append_result(&reply)), leader_unreachable })
    }

    async fn vote(&self, request: messages::VoteRequest) -> Result<messages::VoteReply, Status> {
        let request = VoteRequest::<S>::from_message(request)?;
        let candidate = NodeId(request.vote.leader_id.node_id);
        // A removed node that does not know of its removal would cause one election after the other. One that knows
        // has a log as long as this node's, and may be the only node with the change that takes its vote away.
        if let Some(removed) = self.network.removal_refusal(candidate)
            && request.last_log_id < self.last_log()
        {
            return Err(removed);
        }
        if self.departure.is_some_and(|departure| departure.is_after_log(request.last_log_id)) {
            return Err(outdated_member());
        }
        // A node becomes a voter only after it has caught up. If it is asked with an empty log, it has lost one.
        if self.last_log().is_none() {
            return Err(code_status(Code::Unavailable, "this node has no log of the group, and so does not vote"));
        }
        let reply = self.answer_candidate(request).await.map_err(|error| raft_stopped(&error))?;
        Ok(reply.to_message())
    }

    async fn install_snapshot(
        &self,
        head: messages::SnapshotHead,
        chunks: Streaming<SnapshotChunk>,
    ) -> Result<messages::SnapshotReply, Status> {
        self.progress.track_transfer(self.receive_snapshot(head, chunks)).await
    }

    async fn commit(&self, request: messages::CommitRequest) -> Result<messages::CommitReply, Status> {
        if request.commands.is_empty() {
            return Err(FormatError::Field { what: "CommitRequest", field: "commands" }.into());
        }
        let commands = request.commands.into_iter().map(S::decode_command).collect::<Result<Vec<_>, _>>()?;
        let limit = Duration::from_millis(request.timeout_ms).min(self.config.longest_wait);
        let deadline = Instant::now() + limit;
        let committed = if request.relay && self.can_relay() {
            self.propose(commands, deadline).await
        } else {
            self.propose_as_leader(commands, deadline).await
        };
        let committed =
            committed.map_err(|failure| refusal(failure.error.code(), &failure.error.to_string(), failure.leader))?;
        let outcomes = committed.outcomes.iter().map(|outcome| S::encode_outcome(outcome).into()).collect();
        Ok(messages::CommitReply { outcomes, index: committed.index })
    }

    async fn read_index(&self, request: messages::ReadIndexRequest) -> Result<messages::ReadIndexReply, Status> {
        let relays = request.relay && self.can_relay();
        let index = if relays { self.relay_read_index().await } else { self.read_index_as_leader().await };
        Ok(messages::ReadIndexReply { index: index.map_err(|failure| self.refuse_read(failure))? })
    }

    async fn members(&self) -> Result<messages::MembersReply, Status> {
        self.read_members_as_leader().await.map_err(|failure| self.refuse_read(failure))
    }

    async fn campaign(&self, term: u64) -> Result<(), Status> {
        // A late or repeated request must not end the term of the next leader.
        if term != self.term() || self.departure.is_some_and(|departure| departure.is_after_log(self.last_log())) {
            return Err(code_status(Code::Unavailable, "this node is not up to date with the sender"));
        }
        self.raft.trigger().elect(false).await.map_err(|fatal| raft_stopped(&fatal))
    }
}

fn outdated_member() -> Status {
    code_status(Code::Unavailable, "the sender has missed that this node left the group")
}

fn raft_stopped(error: &impl Display) -> Status {
    Status::unavailable(format!("Raft has stopped on this node: {error}"))
}

#[cfg(test)]
mod tests;
