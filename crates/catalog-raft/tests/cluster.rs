//! The replicated catalog as a whole: several nodes, their failures and restarts.
#![cfg(feature = "rocksdb")]
#![allow(clippy::expect_used, clippy::unwrap_used, missing_docs, reason = "a test")]

use std::{assert_matches, sync::Arc, time::Duration};

use bytesize::ByteSize;
use harness::{TIMEOUT, TestCluster, TestNode, proposal, wait_for};
use onrush_catalog::{CatalogStore, Command, CommitError, Outcome};
use onrush_catalog_raft::{BootstrapError, Config, RunError, StorageConfig};
use onrush_types::{ArtifactRef, Code, Digest, FunctionName, FunctionSpec, NodeId, Roles, RuntimeKind};
use tokio::time::{Instant, timeout};

#[path = "cluster/harness.rs"]
mod harness;

const SECONDS: fn(u64) -> Duration = Duration::from_secs;

/// Three voters, in the order of their ids.
async fn start_three(cluster: &mut TestCluster) -> Vec<TestNode> {
    let mut nodes = cluster.start_all(&[0, 1, 2]).await;
    nodes.sort_by_key(TestNode::id);
    for node in &nodes {
        node.wait_for_voters(&[1, 2, 3]).await;
    }
    nodes
}

fn leader_of(nodes: &[TestNode]) -> Option<usize> {
    nodes.iter().position(|node| node.consensus.leader() == Some(node.id()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_seeds_form_one_cluster_and_each_node_accepts_writes_and_reads() {
    let mut cluster = TestCluster::new(3, 3).await;
    let nodes = start_three(&mut cluster).await;
    assert_eq!(nodes[0].data_dir().path(), cluster.dir(0), "the lowest seed forms the cluster");
    assert!(nodes.iter().all(|node| node.identity().cluster == nodes[0].identity().cluster));
    for (i, node) in nodes.iter().enumerate() {
        let committed = node.cordon(node.id(), true).await.unwrap();
        assert_eq!(committed.outcome, Outcome::Done);
        assert!(node.is_cordoned(node.id()), "a node reads its own write at once");
        let other = &nodes[(i + 1) % 3];
        let fresh = other.consensus.fresh(SECONDS(9)).await.unwrap();
        assert!(fresh.nodes[&node.id()].cordoned, "a linearizable read on another node includes it");
        assert!(node.consensus.has_quorum());
    }
    let repeated = proposal(Command::SetVoters { wanted: 5 });
    let first = nodes[1].consensus.commit(repeated.clone(), SECONDS(9)).await.unwrap();
    nodes[0].cordon(NodeId(1), false).await.unwrap();
    let again = nodes[2].consensus.commit(repeated, SECONDS(9)).await.unwrap();
    assert_eq!(first, again, "the same request has one outcome");
    let refused = nodes[2].commit(Command::RemoveNode { node: NodeId(99) }).await.unwrap();
    assert_matches!(refused.outcome, Outcome::Refused(refusal) if refusal.code == Code::NotFound);
    let invalid = nodes[2].commit(Command::SetVoters { wanted: 4 }).await.unwrap();
    assert_matches!(invalid.outcome, Outcome::Refused(refusal) if refusal.code == Code::BadRequest);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_writes_share_log_entries_and_all_take_effect() {
    let mut cluster = TestCluster::new(3, 3).await;
    let nodes = start_three(&mut cluster).await;
    let before = nodes[0].consensus.fresh(SECONDS(9)).await.unwrap().revision;
    let writers = (0..60).map(|i| {
        let name = format!("writer-{i}").parse().unwrap();
        let command =
            Command::AllocateNode { name, peer: "nowhere:1".to_owned(), roles: "worker".parse().unwrap(), token: None };
        nodes[i % 3].commit(command)
    });
    let ids: std::collections::BTreeSet<_> = futures::future::join_all(writers)
        .await
        .into_iter()
        .map(|committed| match committed.unwrap().outcome {
            Outcome::NodeAllocated(id) => id,
            outcome => panic!("{outcome:?}"),
        })
        .collect();
    assert_eq!(ids.len(), 60);
    let after = nodes[1].consensus.fresh(SECONDS(9)).await.unwrap().revision;
    assert_eq!(after.0 - before.0, 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_continue_after_the_leader_fails_and_are_refused_without_a_quorum() {
    let mut cluster = TestCluster::new(3, 3).await;
    let mut nodes = start_three(&mut cluster).await;
    let leader = wait_for("a leader", || async { leader_of(&nodes) }).await;
    cluster.kill(nodes.remove(leader)).await;
    let start = Instant::now();
    nodes[0].cordon(NodeId(1), true).await.unwrap();
    assert!(start.elapsed() < SECONDS(5), "{:?}", start.elapsed());
    let second = leader_of(&nodes).unwrap_or(0);
    cluster.kill(nodes.remove(second)).await;
    let last = &nodes[0];
    let start = Instant::now();
    let error = last.cordon(NodeId(2), true).await.unwrap_err();
    assert!(start.elapsed() < SECONDS(10), "{:?}", start.elapsed());
    // A leader that has just lost its quorum may have appended the write before it could know.
    assert!(matches!(error, CommitError::Unavailable(_) | CommitError::OutcomeUnknown(_)), "{error:?}");
    assert!(!error.to_string().contains("stopped"), "the node still runs: {error}");
    let error = last.cordon(NodeId(2), true).await.unwrap_err();
    assert!(matches!(error, CommitError::Unavailable(_)), "refused before it is appended: {error:?}");
    assert!(last.consensus.fresh(SECONDS(2)).await.is_err());
    assert!(!last.consensus.has_quorum());
    assert_eq!(last.consensus.leader(), None);
    assert!(last.is_cordoned(NodeId(1)), "local reads continue");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_campaigns_instead_of_a_candidate_with_a_shorter_log() {
    let mut cluster = TestCluster::new(3, 3).await;
    let mut nodes = start_three(&mut cluster).await;
    let leader = wait_for("a leader", || async { leader_of(&nodes) }).await;
    let leader = nodes.remove(leader);
    let (behind, ahead) = (nodes.remove(0), nodes.remove(0));
    let machine = cluster.machine_of(&behind);
    cluster.kill(behind).await;
    let written = leader.cordon(ahead.id(), true).await.unwrap();
    // The only node that can win does not campaign by itself, and the one that campaigns cannot win.
    ahead.consensus.stop_campaigning();
    cluster.kill(leader).await;
    let behind = cluster.start(machine).await.unwrap();
    wait_for("a leader with the complete log", || async {
        (behind.consensus.leader() == Some(ahead.id())).then_some(())
    })
    .await;
    assert_eq!(written.outcome, Outcome::Done);
    assert!(behind.consensus.fresh(SECONDS(9)).await.unwrap().nodes[&ahead.id()].cordoned);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_catalog_survives_a_restart_of_all_nodes() {
    let mut cluster = TestCluster::new(3, 3).await;
    let nodes = start_three(&mut cluster).await;
    nodes[1].cordon(NodeId(2), true).await.unwrap();
    let before = nodes[1].consensus.watch().borrow().clone();
    let identities: Vec<_> = nodes.iter().map(|node| node.identity().clone()).collect();
    for node in nodes {
        cluster.kill(node).await;
    }
    let mut nodes = cluster.start_all(&[0, 1, 2]).await;
    nodes.sort_by_key(TestNode::id);
    assert_eq!(nodes.iter().map(|node| node.identity().clone()).collect::<Vec<_>>(), identities);
    for node in &nodes {
        let fresh = wait_for("a linearizable read", || async { node.consensus.fresh(SECONDS(9)).await.ok() }).await;
        assert_eq!(fresh.nodes, before.nodes);
        assert_eq!(fresh.cluster, before.cluster);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_node_is_refused_under_its_old_name_until_it_is_removed() {
    let mut cluster = TestCluster::new(3, 3).await;
    let mut nodes = start_three(&mut cluster).await;
    let wiped = nodes.pop().unwrap();
    let (id, machine) = (wiped.id(), cluster.machine_of(&wiped));
    cluster.kill(wiped).await;
    cluster.wipe(machine).await;
    let error = cluster.start(machine).await.err().expect("it lacks what it has acknowledged");
    assert!(matches!(&error, BootstrapError::Refused { code: Code::Conflict, .. }), "{error}");
    assert!(error.to_string().contains("onrush node remove"), "{error}");
    nodes[0].commit(Command::RemoveNode { node: id }).await.unwrap();
    let back = cluster.start(machine).await.unwrap();
    assert_eq!(back.id(), NodeId(4), "an id is never reused");
    nodes[0].wait_for_voters(&[1, 2, 4]).await;
    back.wait_for_voters(&[1, 2, 4]).await;
}

/// Three nodes, of which only the first is a seed, and a free machine.
async fn start_three_of_four() -> (TestCluster, Vec<TestNode>) {
    let mut cluster = TestCluster::new(4, 1).await;
    let nodes = start_three(&mut cluster).await;
    (cluster, nodes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_member_is_refused_while_the_original_runs() {
    let (mut cluster, mut nodes) = start_three_of_four().await;
    let stopped = nodes.pop().unwrap();
    let machine = cluster.machine_of(&stopped);
    cluster.kill(stopped).await;
    cluster.copy_dir(machine, 3).await;
    let original = cluster.start(machine).await.unwrap();
    let refused = cluster.start(3).await.err().expect("the copy is refused").to_string();
    assert!(refused.contains("another process runs as node 3"), "{refused}");
    original.cordon(NodeId(1), true).await.unwrap();
    cluster.kill(original).await;
    let refused = cluster.start(3).await.err().expect("it is refused although the original is down").to_string();
    assert!(refused.contains("older snapshot"), "{refused}");
    cluster.start(machine).await.expect("the original is still the node");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_disk_was_set_back_is_refused_and_the_leader_continues() {
    let (mut cluster, mut nodes) = start_three_of_four().await;
    let stopped = nodes.pop().unwrap();
    let machine = cluster.machine_of(&stopped);
    cluster.kill(stopped).await;
    cluster.copy_dir(machine, 3).await;
    let again = cluster.start(machine).await.unwrap();
    again.cordon(NodeId(1), true).await.unwrap();
    cluster.kill(again).await;
    cluster.wipe(machine).await;
    cluster.copy_dir(3, machine).await;
    let refused = cluster.start(machine).await.err().expect("the old disk is refused").to_string();
    assert!(refused.contains("onrush node remove 3"), "{refused}");
    nodes[0].cordon(NodeId(1), false).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_node_forms_no_second_cluster_after_it_lost_its_directory() {
    let (mut cluster, mut nodes) = start_three_of_four().await;
    let first = nodes.remove(0);
    assert_eq!(cluster.machine_of(&first), 0);
    cluster.kill(first).await;
    cluster.wipe(0).await;
    wait_for("another leader", || async { leader_of(&nodes) }).await;
    let refused = cluster.start(0).await.err().expect("there is no other cluster");
    assert!(matches!(refused, BootstrapError::DataDirLost(NodeId(1))), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_node_joins_as_a_learner_and_accepts_writes() {
    let mut cluster = TestCluster::new(4, 3).await;
    let nodes = start_three(&mut cluster).await;
    let fourth = cluster.start(3).await.unwrap();
    assert_eq!(fourth.id(), NodeId(4));
    fourth.wait_for_voters(&[1, 2, 3]).await;
    fourth.cordon(NodeId(4), true).await.unwrap();
    assert!(fourth.is_cordoned(NodeId(4)));
    assert!(nodes[0].consensus.fresh(SECONDS(9)).await.unwrap().nodes[&NodeId(4)].cordoned);
    fourth.wait_for_voters(&[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_ends_at_once_or_after_its_next_start() {
    let mut cluster = TestCluster::new(5, 3).await;
    let nodes = start_three(&mut cluster).await;
    let (running, away) = (cluster.start(3).await.unwrap(), cluster.start(4).await.unwrap());
    away.cordon(away.id(), true).await.unwrap();
    let (running_id, away_id) = (running.id(), away.id());
    cluster.kill(away).await;
    for node in [running_id, away_id] {
        nodes[0].commit(Command::RemoveNode { node }).await.unwrap();
    }
    let ended = timeout(TIMEOUT, running.run).await.expect("the node ends").unwrap();
    assert_eq!(ended, Err(RunError::Removed(running_id)));
    let back = cluster.start(4).await.unwrap();
    let ended = timeout(TIMEOUT, back.run).await.expect("the node ends").unwrap();
    assert_eq!(ended, Err(RunError::Removed(away_id)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_removed_before_it_has_a_log_ends() {
    let mut cluster = TestCluster::new(2, 1).await;
    let first = cluster.start(0).await.unwrap();
    let second = cluster.start_unreachable(1).await;
    let id = second.id();
    first.commit(Command::RemoveNode { node: id }).await.unwrap();
    let ended = timeout(TIMEOUT, second.run).await.expect("the node ends").unwrap();
    assert_eq!((ended, second.consensus.applied_index()), (Err(RunError::Removed(id)), 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_voter_stops_campaigning_when_it_learns_of_its_removal() {
    let mut cluster = TestCluster::new(3, 3).await;
    let mut nodes = start_three(&mut cluster).await;
    let away = nodes.pop().unwrap();
    let (id, machine) = (away.id(), cluster.machine_of(&away));
    let before = away.consensus.vote().unwrap().0;
    cluster.kill(away).await;
    nodes[0].commit(Command::RemoveNode { node: id }).await.unwrap();
    nodes[0].wait_for_voters(&[1, 2]).await;
    let back = cluster.start(machine).await.unwrap();
    let ended = timeout(TIMEOUT, back.run).await.expect("the node ends").unwrap();
    assert_eq!(ended, Err(RunError::Removed(id)));
    let after = back.consensus.vote().unwrap().0;
    assert!(after <= before + 2, "it kept campaigning, from term {before} to {after}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_corrects_its_record_in_the_catalog() {
    let mut cluster = TestCluster::new(1, 1).await;
    let node = cluster.start(0).await.unwrap();
    let mut catalog = node.consensus.watch();
    // The first node registers itself a moment after its start.
    let registered = catalog.wait_for(|catalog| catalog.nodes.contains_key(&NodeId(1)));
    assert!(timeout(TIMEOUT, registered).await.expect("a registration").is_ok());
    let roles: Roles = "control".parse().unwrap();
    let command = Command::UpdateNode { node: NodeId(1), peer: "elsewhere:1".to_owned(), roles };
    let updated = node.commit(command).await.unwrap();
    assert_eq!(updated.outcome, Outcome::Done);
    let restored = catalog.wait_for(|catalog| catalog.nodes[&NodeId(1)].roles == Roles::default());
    let restored = timeout(TIMEOUT, restored).await.expect("a correction").unwrap().nodes[&NodeId(1)].clone();
    assert_eq!(restored.peer, cluster.seeds[0], "the node's address is back");
    node.consensus.set_peer_address("10.0.0.9:7071".to_owned());
    let moved = catalog.wait_for(|catalog| catalog.nodes[&NodeId(1)].peer == "10.0.0.9:7071");
    assert!(timeout(TIMEOUT, moved).await.expect("the new address").is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_ignores_a_seed_that_belongs_to_another_cluster() {
    let mut cluster = TestCluster::new(2, 1).await;
    let first = cluster.start(0).await.unwrap();
    first.cordon(NodeId(1), true).await.unwrap();
    let joined = cluster.start(1).await.unwrap();
    let identity = joined.identity().clone();
    cluster.kill(joined).await;
    cluster.kill(first).await;
    cluster.wipe(0).await;
    let other = cluster.start(0).await.unwrap();
    let restarted = cluster.start(1).await.unwrap();
    assert_eq!(*restarted.identity(), identity);
    assert_ne!(other.identity().cluster, identity.cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_interrupted_while_it_forms_a_cluster_forms_the_same_one_later() {
    let mut cluster = TestCluster::new(1, 1).await;
    let node = cluster.start(0).await.unwrap();
    let cluster_id = node.identity().cluster;
    // Killed at once, mostly before the first command is in the log. The result must be the same in any case.
    cluster.kill(node).await;
    let node = cluster.start(0).await.unwrap();
    let mut catalog = node.consensus.watch();
    let formed =
        timeout(TIMEOUT, catalog.wait_for(|catalog| catalog.cluster.is_some())).await.unwrap().unwrap().clone();
    assert_eq!(formed.cluster.as_ref().unwrap().id, cluster_id);
    assert_eq!((formed.revision.0, formed.nodes.len()), (2, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_is_too_large_is_refused() {
    let mut cluster = TestCluster::new(1, 1).await;
    let node = cluster.start(0).await.unwrap();
    let store: Arc<dyn CatalogStore> = Arc::clone(&node.consensus) as Arc<dyn CatalogStore>;
    let command = Command::UpdateNode { node: NodeId(1), peer: "x".repeat(2 << 20), roles: Roles::default() };
    let refused = store.commit(proposal(command), SECONDS(5)).await.unwrap();
    assert_matches!(refused.outcome, Outcome::Refused(refusal) if refusal.code == Code::TooLarge);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_catalog_accepts_nothing_more_until_something_is_removed() {
    let mut cluster = TestCluster::new(1, 1).await;
    let storage = StorageConfig { max_snapshot: ByteSize::kib(256), ..StorageConfig::default() };
    cluster.config = Config { storage, ..Config::default() };
    let node = cluster.start(0).await.unwrap();
    let mut catalog = node.consensus.watch();
    let _formed = timeout(TIMEOUT, catalog.wait_for(|catalog| catalog.cluster.is_some())).await.unwrap().is_ok();
    let name = |number: usize| FunctionName::new("default".parse().unwrap(), format!("f{number}").parse().unwrap());
    let put = |number| {
        let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
        let environment = [("LARGE".to_owned(), "x".repeat(16 << 10))].into();
        let spec = FunctionSpec { environment, ..FunctionSpec::new(RuntimeKind::Wasm, artifact) };
        node.commit(Command::PutFunction { name: name(number), spec, expected: None })
    };
    let mut taken = 0;
    let refusal = loop {
        let settled = || async {
            let outcome = put(taken).await.unwrap().outcome;
            (!matches!(&outcome, Outcome::Refused(refusal) if refusal.code == Code::Unavailable)).then_some(outcome)
        };
        match wait_for("a measured catalog", settled).await {
            Outcome::Refused(refusal) => break refusal,
            _ => taken += 1,
        }
        assert!(taken < 16, "the catalog no longer fits into the largest snapshot");
    };
    assert_eq!(refusal.code, Code::TooLarge, "{refusal}");
    assert!(taken >= 4, "64 KiB have room for more than {taken} functions");
    assert_eq!(node.cordon(node.id(), true).await.unwrap().outcome, Outcome::Done, "other changes are possible");
    assert!(
        matches!(put(0).await.unwrap().outcome, Outcome::FunctionPut { changed: false, .. }),
        "an unchanged definition adds nothing"
    );
    for number in 0..taken {
        let removed = node.commit(Command::RemoveFunction { name: name(number), with_routes: false }).await.unwrap();
        assert_eq!(removed.outcome, Outcome::Done);
    }
    let room = || async { (!matches!(put(0).await.unwrap().outcome, Outcome::Refused(_))).then_some(()) };
    wait_for("room for another function", room).await;
}
