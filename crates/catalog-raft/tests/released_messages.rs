//! The catalog's group exchanges messages with members of earlier releases, whose messages had typed commands and no
//! group id. Their side is played by the messages of `onrush_proto::released`.
#![allow(clippy::expect_used, clippy::unwrap_used, missing_docs, reason = "a test")]

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Command, Committed, Outcome, Proposal};
use onrush_catalog_raft::{CatalogState, CatalogStorage, memory_disk};
use onrush_proto::{
    internal::Nothing,
    released::{
        AppendReply, AppendRequest, Ballot, Batch, CommitReply, CommitRequest, Entry, LogId, Membership,
        ReadIndexReply, ReadIndexRequest, SnapshotChunk, SnapshotReply, VoteReply, VoteRequest, VoterSet, append_reply,
        catalog_server::{Catalog, CatalogServer},
        entry::Payload,
        raft_client::RaftClient,
        raft_server::{Raft, RaftServer},
    },
};
use onrush_raft::{
    GroupConfig, GroupId, GroupMember, GroupRegistry, PeerChannel, PeerNetwork, RaftGroup, box_channel,
    storage::StorageConfig,
};
use onrush_types::{ClusterId, NodeId, RequestId, Revision, Roles};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming, service::Routes};

const TIMEOUT: Duration = Duration::from_secs(20);
const OLD_MEMBER: u64 = 2;

/// Node 2, of an earlier release. It accepts everything and records the proposals.
#[derive(Clone, Default)]
struct OldMember {
    replicated: Arc<Mutex<Vec<Proposal>>>,
    forwarded: Arc<Mutex<Vec<Proposal>>>,
}

fn decode_all(proposals: Vec<onrush_proto::internal::Proposal>) -> Vec<Proposal> {
    proposals.into_iter().map(|proposal| proposal.try_into().unwrap()).collect()
}

#[tonic::async_trait]
impl Raft for OldMember {
    async fn append(&self, request: Request<AppendRequest>) -> Result<Response<AppendReply>, Status> {
        for entry in request.into_inner().entries {
            if let Some(Payload::Batch(batch)) = entry.payload {
                self.replicated.lock().extend(decode_all(batch.proposals));
            }
        }
        Ok(Response::new(AppendReply { result: Some(append_reply::Result::Success(Nothing {})) }))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteReply>, Status> {
        let request = request.into_inner();
        Ok(Response::new(VoteReply { vote: request.vote, granted: true, last_log: request.last_log }))
    }

    async fn install_snapshot(
        &self,
        _request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SnapshotReply>, Status> {
        Err(Status::unimplemented("not needed"))
    }
}

#[tonic::async_trait]
impl Catalog for OldMember {
    async fn commit(&self, request: Request<CommitRequest>) -> Result<Response<CommitReply>, Status> {
        let proposals = decode_all(request.into_inner().proposals);
        let committed = proposals.iter().map(|_| (&outcome()).into()).collect();
        self.forwarded.lock().extend(proposals);
        Ok(Response::new(CommitReply { committed, index: 1 }))
    }

    async fn read_index(&self, _request: Request<ReadIndexRequest>) -> Result<Response<ReadIndexReply>, Status> {
        Ok(Response::new(ReadIndexReply { index: 1 }))
    }
}

impl PeerNetwork for OldMember {
    fn channel(&self, _peer: NodeId) -> Result<PeerChannel, Status> {
        let services = Routes::new(RaftServer::new(self.clone())).add_service(CatalogServer::new(self.clone()));
        Ok(box_channel(services))
    }
}

fn outcome() -> Committed {
    Committed::new(Revision(7), Outcome::NodeAllocated(NodeId(3)))
}

fn form_cluster() -> Proposal {
    let command = Command::FormCluster {
        cluster: ClusterId::new(),
        voters: 3,
        name: "a".parse().unwrap(),
        peer: "a:1".to_owned(),
        roles: Roles::default(),
    };
    Proposal { request: RequestId::new(), at_ms: 1, command }
}

async fn start_node(storage: CatalogStorage, old_member: &OldMember) -> Arc<RaftGroup<CatalogState>> {
    let member = GroupMember { group: GroupId::DEFAULT, node: NodeId(1) };
    let network = Arc::new(old_member.clone());
    let group = RaftGroup::start(member, GroupConfig::default(), storage, network).await.unwrap();
    tokio::spawn(Arc::clone(&group).run(CancellationToken::new()));
    group
}

fn open_storage() -> CatalogStorage {
    memory_disk::open(&memory_disk::MemoryDisk::new(), &StorageConfig::default()).unwrap()
}

#[tokio::test]
async fn an_old_follower_votes_and_replicates() {
    let mut storage = open_storage();
    storage.save_vote(1);
    storage.commit_membership(1, vec![[1, OLD_MEMBER].into()], [].into());
    let old_member = OldMember::default();
    let group = start_node(storage, &old_member).await;
    assert!(group.wait_for_quorum(TIMEOUT).await, "the old member votes for this node");
    let proposal = form_cluster();
    let committed = group.propose(vec![proposal.clone()], Instant::now() + TIMEOUT).await.unwrap();
    assert_eq!(committed.outcomes[0].outcome, Outcome::NodeAllocated(NodeId(1)));
    assert_eq!(*old_member.replicated.lock(), [proposal]);
}

#[tokio::test]
async fn an_old_leader_replicates_and_takes_forwarded_proposals() {
    let old_member = OldMember::default();
    let group = start_node(open_storage(), &old_member).await;
    let registry = Arc::new(GroupRegistry::default());
    registry.add(&group);
    let (raft, catalog) = registry.services(1 << 20);
    let mut client = RaftClient::new(box_channel(Routes::new(raft).add_service(catalog)));

    let log_id = |index| Some(LogId { term: 5, node: OLD_MEMBER, index });
    let voters = VoterSet { voters: vec![1, OLD_MEMBER] };
    let membership = Membership { configs: vec![voters], nodes: vec![1, OLD_MEMBER] };
    let batch = Batch { proposals: vec![(&form_cluster()).into()] };
    let request = AppendRequest {
        vote: Some(Ballot { term: 5, node: OLD_MEMBER, committed: true }),
        prev: None,
        entries: vec![
            Entry { log_id: log_id(0), payload: Some(Payload::Membership(membership)) },
            Entry { log_id: log_id(1), payload: Some(Payload::Batch(batch)) },
        ],
        leader_commit: log_id(1),
        level: 3,
    };
    let reply = client.append(request).await.unwrap().into_inner();
    assert_eq!(reply.result, Some(append_reply::Result::Success(Nothing {})));
    let mut view = group.view();
    let applied = timeout(TIMEOUT, view.wait_for(|catalog| catalog.nodes.len() == 1)).await;
    assert!(applied.expect("the entry is applied").is_ok());

    let proposal = form_cluster();
    let committed = group.propose(vec![proposal.clone()], Instant::now() + TIMEOUT).await.unwrap();
    assert_eq!(committed.outcomes, [outcome()]);
    assert_eq!(*old_member.forwarded.lock(), [proposal]);
    assert_eq!(group.read(Instant::now() + TIMEOUT).await.unwrap().nodes.len(), 1);
}
