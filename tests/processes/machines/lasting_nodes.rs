//! Votes and copies when lasting machines are replaced, or share a zone.

use onrush_tests::{Cluster, cluster::TIMEOUT};
use serde_json::Value;

use super::{EXE, QUICK_STOP, assert_readable, names, nodes, put_both, voters, wait_until_settled};

async fn put_all(cluster: &Cluster, node: usize, names: &[String]) {
    for name in names {
        put_both(cluster, node, name).await;
    }
}

async fn join_ready(cluster: &mut Cluster, name: &str, flags: &[&str]) -> usize {
    let node = cluster.launch_new(name, flags);
    cluster.members[node].running().ready(TIMEOUT).await;
    let is_ready = |status: &Value| nodes(status).iter().any(|node| node["name"] == name && node["ready"] == true);
    cluster.status_until(0, name, TIMEOUT, is_ready).await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn three_voters_are_replaced_by_sigterm_alone() {
    let mut cluster = Cluster::start_with(EXE, 3, QUICK_STOP).await;
    let written = names("old", 8);
    put_all(&cluster, 0, &written).await;
    wait_until_settled(&cluster, 0, 3).await;
    for name in ["n4", "n5", "n6"] {
        join_ready(&mut cluster, name, &[]).await;
    }

    for old in 0..3 {
        assert_eq!(cluster.members[old].terminate().await, 0);
        cluster.members[old].wipe().await;
        // On a busy machine, another voter may have missed its heartbeats. Then the node rightly hands over.
        let log = std::fs::read_to_string(cluster.members[old].log_path()).unwrap();
        if old == 0 && !log.contains("has no contact to the leader") {
            assert_eq!(voters(&cluster.status(5).await), ["n1", "n2", "n3"].into(), "it may only be restarting");
        }
    }
    assert_readable(&cluster, 5, &written).await;
    put_both(&cluster, 5, "new").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_whose_grace_ends_before_the_handover_fails_and_names_the_rest() {
    let mut cluster = Cluster::start_with(EXE, 1, &format!("{QUICK_STOP}drain-grace = '8s'\n")).await;
    put_both(&cluster, 0, "too-large").await;
    std::fs::write(&cluster.members[0].config, "[tune.objects]\nmax-total = 1\nmax-object = 1\n").unwrap();
    join_ready(&mut cluster, "full", &[]).await;

    assert_eq!(cluster.members[0].terminate().await, 1);
    let log = std::fs::read_to_string(cluster.members[0].log_path()).unwrap();
    assert!(log.lines().last().unwrap().contains("it has the last copy of 1 objects"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_outlives_a_zone() {
    let mut cluster = Cluster::new(EXE, 3, QUICK_STOP);
    for (member, zone) in cluster.members.iter_mut().zip(["a", "a", "b"]) {
        member.flags = ["--zone", zone, "--roles", "gateway,control,storage"].map(str::to_owned).to_vec();
    }
    cluster.start_all().await;
    let written = names("zoned", 12);
    put_all(&cluster, 0, &written).await;
    let warnings = wait_until_settled(&cluster, 0, 3).await["warnings"].to_string();
    assert!(warnings.contains("zone a has 2 of 3 voters"), "{warnings}");

    let last = join_ready(&mut cluster, "n4", &["--zone", "c"]).await;
    cluster.status_until(last, "a voter in each zone", TIMEOUT, |status| voters(status).contains("n4")).await;
    let warnings = wait_until_settled(&cluster, last, 3).await["warnings"].to_string();
    assert!(!warnings.contains("zone"), "{warnings}");
    cluster.members[0].kill().await;
    cluster.members[1].kill().await;
    assert_readable(&cluster, last, &written).await;
}
