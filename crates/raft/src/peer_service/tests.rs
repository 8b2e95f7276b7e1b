use std::collections::BTreeSet;

use openraft::{RaftSnapshotBuilder as _, storage::RaftStateMachine as _};

use super::*;
use crate::{
    GroupConfig, GroupMember, PeerChannel, box_channel,
    counter::{Addition, Counter},
    messages::{SnapshotHead, raft_client::RaftClient},
    peer_messages::describe_snapshot,
    peer_network::tests::NoPeers,
    storage::{
        StorageConfig,
        memory_disk::{self, MemoryDisk},
    },
};

/// The snapshot of node 1, which leads: its counter is at 5, and node 2 is a learner.
async fn leader_snapshot() -> Snapshot {
    let mut storage = memory_disk::open::<Counter>(&MemoryDisk::new(), &StorageConfig::default()).unwrap();
    storage.commit_membership(1, vec![BTreeSet::from([1])], BTreeSet::from([2]));
    storage.commit(1, vec![Addition { request: 1, amount: 5 }]);
    storage.state.get_snapshot_builder().await.build_snapshot().await.unwrap()
}

/// Node 2 without any data.
async fn start_follower() -> Arc<RaftGroup<Counter>> {
    let config = GroupConfig::default();
    let storage = memory_disk::open(&MemoryDisk::new(), &config.storage).unwrap();
    let member = GroupMember { group: GroupId::DEFAULT, node: NodeId(2) };
    RaftGroup::start(member, config, storage, Arc::new(NoPeers)).await.unwrap()
}

/// Sends a snapshot as node 1 does. The checksum of the transfer is always right.
async fn install(
    follower: &mut RaftClient<PeerChannel>,
    meta: &SnapshotMeta,
    file: &SnapshotFile,
) -> Result<(), Status> {
    let head = SnapshotHead {
        vote: Some(Vote::new_committed(1, 1).to_message()),
        meta: Some(describe_snapshot(meta, file)),
        group: GroupId::DEFAULT.0,
        table_bytes: None,
    };
    let chunks = [Part::Head(head), Part::Data(file.bytes().clone())].map(|part| SnapshotChunk { part: Some(part) });
    follower.install_snapshot(futures::stream::iter(chunks)).await.map(drop)
}

#[tokio::test]
async fn a_damaged_snapshot_from_the_leader_is_refused_and_the_next_one_installed() {
    let group = start_follower().await;
    let registry = Arc::new(GroupRegistry::default());
    registry.add(&group);
    let mut follower = RaftClient::new(box_channel(registry.services(1 << 20).0));

    let Snapshot { meta, snapshot: intact } = leader_snapshot().await;
    let mut damaged = intact.bytes().to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let refused = install(&mut follower, &meta, &SnapshotFile::new(damaged.into())).await.unwrap_err();
    assert!(refused.message().contains("checksum"), "{refused}");
    let other = SnapshotMeta { last_log_id: None, ..meta.clone() };
    let refused = install(&mut follower, &other, &intact).await.unwrap_err();
    assert!(refused.message().contains("description"), "{refused}");
    assert_eq!(group.applied_index(), 0);

    install(&mut follower, &meta, &intact).await.unwrap();
    let mut applied = group.applied.clone();
    applied.wait_for(|index| *index == 1).await.unwrap();
    assert_eq!(group.view().borrow().total, 5);
    group.shutdown().await;
}
