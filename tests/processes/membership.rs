//! Votes and data follow the members of a cluster, and commands refuse what would lose either.

use onrush_tests::{Cluster, Member, cluster::TIMEOUT, stores::wait_for_voters, wait};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::EXE;

const SETTINGS: &str = "[tune.node]\ndrain-notice = '500ms'\n";

async fn put(cluster: &Cluster, node: usize, path: &str, value: impl Into<reqwest::Body>) {
    let reply =
        cluster.http.put(format!("{}/v1/{path}", cluster.members[node].api())).body(value).send().await.unwrap();
    assert!(reply.status().is_success(), "{}", reply.text().await.unwrap());
}

async fn get(cluster: &Cluster, node: usize, path: &str) -> String {
    let url = format!("{}/v1/{path}", cluster.members[node].api());
    cluster.http.get(url).send().await.unwrap().text().await.unwrap()
}

fn node<'a>(status: &'a Value, name: &str) -> &'a Value {
    status["nodes"].as_array().unwrap().iter().find(|node| node["name"] == name).unwrap()
}

/// Whether all groups have a quorum and the same number of voters as the catalog, and the same ones.
fn has_voters(status: &Value, count: usize) -> bool {
    let groups = status["groups"].as_array().unwrap();
    let is_settled =
        |group: &Value| group["voters"] == groups[0]["voters"] && group["voters"].as_array().unwrap().len() == count;
    status["quorum"] == true && groups.iter().all(is_settled)
}

fn has_replica(member: &Member) -> bool {
    member.dir().join("groups/1").is_dir()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_a_quorum_needs_is_neither_drained_nor_removed() {
    let mut cluster = Cluster::start_with(EXE, 3, SETTINGS).await;
    put(&cluster, 0, "keys/s/a", "1").await;
    wait_for_voters(&cluster, "keys").await;
    let may_all_stop = |status: &Value| ["n1", "n2", "n3"].iter().all(|name| node(status, name)["may_stop"] == true);
    let (status, _) = cluster.status_until(0, "that any node may stop", TIMEOUT, may_all_stop).await;
    assert_eq!((&status["groups"][1]["name"], &status["objects_missing_copies"]), (&json!("keys"), &json!(0)));

    cluster.members[2].kill().await;
    let is_needed = |status: &Value| status["quorum"] == true && node(status, "n2")["may_stop"] == false;
    cluster.status_until(0, "that n2 is needed", TIMEOUT, is_needed).await;
    let (removal, drain) =
        tokio::join!(cluster.onrush(0, &["node", "remove", "n2"]), cluster.onrush(0, &["node", "drain", "n1"]));
    assert!(
        removal.code == 1 && removal.stderr.contains("n3 is down") && removal.stderr.contains("--force"),
        "{removal:?}"
    );
    assert!(drain.code == 1 && drain.stderr.contains("n3 is down"), "{drain:?}");

    // Without the dead voter, the cluster can shrink to one node.
    cluster.onrush(0, &["node", "undrain", "n1"]).await.success();
    cluster.onrush(0, &["node", "remove", "n3"]).await.success();
    cluster.onrush(0, &["node", "drain", "n2"]).await.success();
    cluster.members[1].kill().await;
    put(&cluster, 0, "keys/s/b", "2").await;
    assert_eq!(get(&cluster, 0, "keys/s/a").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_with_last_copies_is_removed_only_by_force() {
    let settings = format!("{SETTINGS}[tune.objects]\ncopies = 1\n");
    let mut cluster = Cluster::start_with(EXE, 1, &settings).await;
    let second = cluster.join("n2").await;
    cluster.status_until(second, "both nodes", TIMEOUT, |status| node(status, "n1")["ready"] == true).await;
    // Each is on the first node with a chance of a half.
    for number in 0..24 {
        put(&cluster, second, &format!("objects/photos/{number}"), format!("photo {number}")).await;
    }

    cluster.members[second].kill().await;
    let refused = cluster.onrush(0, &["node", "remove", "n2"]).await;
    assert!(
        refused.code == 1 && refused.stderr.contains("last copy") && refused.stderr.contains("photos"),
        "{refused:?}"
    );
    cluster
        .status_until(0, "missing copies", TIMEOUT, |status| status["objects_missing_copies"].as_u64() > Some(0))
        .await;
    cluster.onrush(0, &["node", "remove", "n2", "--force"]).await.success();
    assert_eq!(cluster.status(0).await["nodes"].as_array().unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_voter_deletes_its_replica_and_can_vote_again() {
    let mut cluster = Cluster::start_with(EXE, 3, SETTINGS).await;
    put(&cluster, 0, "keys/s/a", "1").await;
    wait_for_voters(&cluster, "keys").await;
    let fourth = cluster.join("n4").await;
    assert_eq!(get(&cluster, fourth, "keys/s/a").await, "1");
    assert!(!has_replica(&cluster.members[fourth]), "healthy voters keep their votes");

    for (leaving, staying) in [(0, fourth), (fourth, 0)] {
        let name = cluster.members[leaving].name.clone();
        cluster.onrush(staying, &["node", "drain", &name]).await.success();
        let status = cluster.status_until(staying, "three voters", TIMEOUT, |status| has_voters(status, 3)).await.0;
        assert_eq!(node(&status, &name)["voter"], false);
        let is_deleted = async || if has_replica(&cluster.members[leaving]) { Err(name.clone()) } else { Ok(()) };
        wait::until("the former replica to be deleted", TIMEOUT, is_deleted).await;
        put(&cluster, leaving, "keys/s/a", name.clone()).await;

        // Its peers must not take the deletion for a disk that was set back.
        cluster.members[leaving].running().signal(Signal::TERM);
        cluster.members[leaving].running().ended(TIMEOUT).await;
        cluster.restart(leaving).await;
        assert_eq!(get(&cluster, leaving, "keys/s/a").await, name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_is_overwritten_again_and_again_takes_bounded_space() {
    let settings = "[tune.stores.storage]\nmax-log = '2MiB'\nwrite-buffer = '1MiB'\nwal-total = '2MiB'\n";
    let cluster = Cluster::start_with(EXE, 1, settings).await;
    // Random, since the database compresses.
    let value: Vec<u8> = (0..500_000_u64).map(|index| onrush_types::mix_bits(index).to_le_bytes()[0]).collect();
    for _ in 0..120 {
        put(&cluster, 0, "keys/s/one", value.clone()).await;
    }

    let database = cluster.members[0].dir().join("groups/1/db");
    let is_small = async || {
        // After a slow snapshot, the log is cut when the writes have ended. Only a later flush frees its files.
        put(&cluster, 0, "keys/s/one", value.clone()).await;
        let files = std::fs::read_dir(&database).unwrap().filter_map(|file| file.ok()?.metadata().ok());
        let bytes: u64 = files.map(|file| file.len()).sum();
        if bytes < 25_000_000 { Ok(()) } else { Err(format!("{bytes} of over 60,000,000 written bytes")) }
    };
    wait::until("the log to be cut", TIMEOUT, is_small).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_key_of_a_cluster_with_a_dead_voter_is_on_two_disks() {
    let mut cluster = Cluster::start_with(EXE, 3, SETTINGS).await;
    cluster.status_until(0, "three voters", TIMEOUT, |status| has_voters(status, 3)).await;
    cluster.members[2].kill().await;
    cluster.status_until(0, "a dead voter", TIMEOUT, |status| node(status, "n3")["alive"] == false).await;

    put(&cluster, 0, "keys/s/a", "1").await;
    let has_two = |status: &Value| status["groups"][1]["voters"].as_array().is_some_and(|voters| voters.len() == 2);
    cluster.status_until(0, "two voters of the keys", TIMEOUT, has_two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_key_is_written_although_the_oldest_voter_has_just_died() {
    let mut cluster = Cluster::start_with(EXE, 3, SETTINGS).await;
    let (status, _) = cluster.status_until(0, "three voters", TIMEOUT, |status| has_voters(status, 3)).await;
    let oldest = cluster.members.iter().position(|member| node(&status, &member.name)["id"] == 1).unwrap();
    cluster.members[oldest].kill().await;

    wait::until("the first key", TIMEOUT, async || {
        let written = cluster.onrush((oldest + 1) % 3, &["kv", "set", "a", "1"]).await;
        if written.code == 0 { Ok(()) } else { Err(written.stderr) }
    })
    .await;
}
