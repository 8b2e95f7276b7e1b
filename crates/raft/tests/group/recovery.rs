//! A member whose disk has an awkward history returns to its group, and is interrupted at each of its writes.

use onrush_raft::storage::Storage;

use super::*;

/// Entries that only node 3 has, and that no leader will commit.
#[derive(Debug, Clone, Copy)]
struct Tail {
    term: u64,
    last_index: u64,
}

/// How a member ends.
#[derive(Debug, Clone, Copy)]
enum Interruption {
    /// The page cache keeps what was written.
    Crash,
    PowerCut,
}

fn voters() -> Vec<BTreeSet<u64>> {
    vec![BTreeSet::from([1, 2, 3])]
}

fn open(disk: &MemoryDisk) -> Storage<Counter> {
    memory_disk::open(disk, &config().storage).unwrap()
}

/// A member that has committed up to entry 6 in term 3, and has replaced that log by a snapshot. Its total is 5.
async fn disk_with_snapshot() -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    storage.save_vote(5);
    storage.commit_membership(1, voters(), BTreeSet::new());
    storage.commit_membership(1, voters(), BTreeSet::new());
    for request in 2..=6 {
        storage.commit(3, vec![Addition { request, amount: 1 }]);
    }
    storage.build_snapshot().await.unwrap();
    storage.purge_applied();
    storage.append_blank(5, 7).await.unwrap();
    disk
}

/// A member that has lost its commit index. The membership of entry 1 is committed, since the tail has another one.
async fn disk_with_tail(tail: Tail) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    storage.save_vote(tail.term);
    storage.append_membership(1, voters(), BTreeSet::new());
    storage.append_membership(1, voters(), BTreeSet::new());
    storage.append_membership(tail.term, voters(), BTreeSet::from([9]));
    for index in 3..=tail.last_index {
        storage.append_blank(tail.term, index).await.unwrap();
    }
    disk
}

/// Lets node 3 return, and ends it after `writes` writes. False if it has caught up with fewer.
async fn check_return(tail: Tail, missed_writes: u64, writes: u64, interruption: Interruption) -> bool {
    let case = format!("{tail:?}, {missed_writes} writes missed, {interruption:?} after {writes}");
    let network = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
    let first = start_node(NodeId(1), &disk_with_snapshot().await, &network).await;
    let second = start_node(NodeId(2), &disk_with_snapshot().await, &network).await;
    let mut total = first.add(100, 1).await;
    for request in 0..missed_writes {
        total = first.add(200 + request, 1).await;
    }
    sleep(config().election_max).await;

    let disk = disk_with_tail(tail).await;
    let third = start_node(NodeId(3), &disk, &network).await;
    disk.fail_after(Some(writes));
    let read = third.group.read(Instant::now() + Duration::from_secs(5)).await.map(|view| view.total);
    if let Leadership::Stopped(why) = third.group.leadership() {
        let is_caused = why.contains("this disk was told to fail") || why.contains("the counter has stopped");
        assert!(is_caused, "{case}: {why}");
    }
    third.stop(&network).await;
    disk.fail_after(None);
    if let Interruption::PowerCut = interruption {
        disk.cut_power();
    }

    let storage = memory_disk::open::<Counter>(&disk, &config().storage);
    drop(storage.unwrap_or_else(|error| panic!("{case}: {error}")));
    let third = start_node(NodeId(3), &disk, &network).await;
    let caught_up = third.group.read(Instant::now() + TIMEOUT).await;
    assert_eq!(caught_up.map(|view| view.total), Ok(total), "{case}");

    // Node 3 is needed for the quorum.
    first.stop(&network).await;
    assert_eq!(third.add(101, 1).await, total + 1, "{case}");
    assert_eq!((second.total().await, third.total().await), (total + 1, total + 1), "{case}");
    for node in [second, third] {
        node.stop(&network).await;
    }
    read != Ok(total)
}

async fn check_each_interruption(tail: Tail, missed_writes: u64) {
    for interruption in [Interruption::Crash, Interruption::PowerCut] {
        let mut writes = 0;
        while check_return(tail, missed_writes, writes, interruption).await {
            writes += 1;
            assert!(writes < 50, "{tail:?}: node 3 does not catch up");
        }
        assert!(writes > 2, "a vote, a snapshot and a purge were interrupted");
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_replaces_a_short_tail_of_a_higher_term() {
    check_each_interruption(Tail { term: 4, last_index: 3 }, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_replaces_a_short_tail_of_a_lower_term() {
    check_each_interruption(Tail { term: 2, last_index: 3 }, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_replaces_a_long_tail_behind_a_committed_membership() {
    for term in [2, 4] {
        // The leader no longer has the entries at which it would look for the conflict.
        check_each_interruption(Tail { term, last_index: 50 }, 25).await;
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_killed_process_has_not_synced_is_synced_before_its_successor_acknowledges_it() {
    let network = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let [first, second, third] = start_three(&disks, &network).await;
    assert_eq!((first.add(1, 1).await, second.total().await, third.total().await), (1, 1, 1));
    third.stop(&network).await;

    disks[1].fail_next_sync();
    let group = Arc::clone(&first.group);
    let addition = vec![Addition { request: 2, amount: 10 }];
    let write = tokio::spawn(async move { group.propose(addition, Instant::now() + TIMEOUT).await.is_ok() });
    while !matches!(second.group.leadership(), Leadership::Stopped(_)) {
        sleep(Duration::from_millis(1)).await;
    }
    second.stop(&network).await;
    disks[1].fail_after(None);
    let second = start_node(NodeId(2), &disks[1], &network).await;
    // It acknowledges the entry without writing it again.
    let synced = disks[1].after_power_cut();
    assert!(write.await.unwrap());

    first.stop(&network).await;
    second.stop(&network).await;
    let _second = start_node(NodeId(2), &synced, &network).await;
    let third = start_node(NodeId(3), &disks[2], &network).await;
    assert_eq!(third.total().await, 11);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_is_built_late_does_not_replace_the_one_from_the_leader() {
    let network = MemoryNetwork { round_trip: Duration::from_millis(2), ..MemoryNetwork::default() };
    let disk = MemoryDisk::new();
    let first = start_node(NodeId(1), &MemoryDisk::new(), &network).await;
    first.group.initialize().await.unwrap();
    let _second = start_node(NodeId(2), &MemoryDisk::new(), &network).await;
    let storage = open(&disk);
    storage.pause_snapshots(Duration::from_secs(1));
    let member = GroupMember { group: GroupId::DEFAULT, node: NodeId(3) };
    let third = serve(RaftGroup::start(member, config(), storage, Arc::new(network.clone())).await.unwrap(), &network);
    wait_for_three_voters(&first).await;
    assert_eq!((first.add(0, 1).await, third.total().await), (1, 1));
    third.group.build_snapshot().await.unwrap();

    let services = network.services.lock().remove(&NodeId(3)).unwrap();
    for request in 1..50 {
        first.add(request, 1).await;
    }
    sleep(config().heartbeat * 2).await;
    network.services.lock().insert(NodeId(3), services);
    assert_eq!(third.total().await, 50);
    let installed = disk.snapshot().expect("the leader's snapshot");
    assert_eq!(disk.counters().installs, 1);

    sleep(TIMEOUT).await;
    third.stop(&network).await;
    disk.cut_power();
    assert!(disk.snapshot().is_some_and(|stored| stored.len() >= installed.len()), "the older one is stored");
    assert_eq!(start_node(NodeId(3), &disk, &network).await.total().await, 50);
}
