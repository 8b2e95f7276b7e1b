//! Clusters of old releases convert themselves after a full stop.

use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use onrush_types::ClusterVersion;
use serde_json::Value;

use super::{QUICK_STOP, assert_readable, names, nodes, put_both, released_cluster, wait_until_settled};

fn is_converted(status: &Value) -> bool {
    status["level"] == ClusterVersion::OLDEST.0
}

/// Which of the running nodes have a replica of the keys, and which of the names of objects.
fn replicas(cluster: &Cluster) -> [Vec<String>; 2] {
    ["groups/1", "groups/2"].map(|group| {
        let members = cluster.members.iter().filter(|member| member.dir().join(group).is_dir());
        members.filter(|member| member.process.is_some()).map(|member| member.name.clone()).collect()
    })
}

/// Waits until only the voters have the groups, and checks the roles and the data.
async fn check_conversion(cluster: &Cluster, node: usize) {
    cluster.status_until(node, "the conversion", TIMEOUT, is_converted).await;
    let status = wait_until_settled(cluster, node, 3).await;
    let has_storage = |node: &Value| node["roles"].as_array().unwrap().contains(&"storage".into());
    assert!(nodes(&status).iter().all(has_storage), "{status}");

    let are_deleted = async || {
        let replicas = replicas(cluster);
        if replicas.iter().all(|nodes| nodes.len() == 3) { Ok(()) } else { Err(format!("{replicas:?}")) }
    };
    wait::until("the former replicas to be deleted", TIMEOUT, are_deleted).await;
    assert_readable(cluster, node, &names("early", 24)).await;
    put_both(cluster, node, "late").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn five_nodes_of_8bc6bc6_move_their_groups_to_the_voters_although_all_are_killed() {
    let mut cluster = released_cluster("five-nodes-8bc6bc6", 5, QUICK_STOP).await;
    (0..5).for_each(|node| cluster.launch(node));
    assert!(replicas(&cluster).iter().all(|nodes| nodes.len() == 5));

    let has_begun = async || {
        let mut logs = cluster.members.iter().map(|member| std::fs::read_to_string(member.log_path()).unwrap());
        if logs.any(|log| log.contains("upgrade complete")) { Ok(()) } else { Err(String::new()) }
    };
    wait::until("the new cluster version", TIMEOUT, has_begun).await;
    for member in &mut cluster.members {
        member.kill().await;
    }

    cluster.start_all().await;
    check_conversion(&cluster, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_cluster_serves_only_reads_until_its_lost_voter_is_removed() {
    let mut cluster = released_cluster("five-nodes-8bc6bc6", 5, QUICK_STOP).await;
    for node in [0, 2, 3, 4] {
        cluster.launch(node);
    }
    let awaits_n2 = |status: &Value| status["quorum"] == true && status["warnings"].to_string().contains("for n2:");
    cluster.status_until(0, "only n2 to be missing", TIMEOUT, awaits_n2).await;
    assert_readable(&cluster, 0, &names("early", 24)).await;

    let api = cluster.members[0].api();
    let key = cluster.http.put(format!("{api}/v1/keys/s/refused")).send();
    let cordon = cluster.http.post(format!("{api}/v1/nodes/n3/cordon")).send();
    for reply in <[_; 2]>::from(tokio::try_join!(key, cordon).unwrap()) {
        assert_eq!(reply.status(), 503);
        assert!(reply.text().await.unwrap().contains("waits for n2:"));
    }
    assert_eq!(cluster.status(0).await["level"], 7);

    cluster.onrush(0, &["node", "remove", "n2"]).await.success();
    check_conversion(&cluster, 0).await;
}

/// Some objects have their only copy on the worker.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_of_39fae0af_keeps_its_copies_until_its_role_is_taken_away() {
    let settings = format!("{QUICK_STOP}[tune.objects]\ncopies = 1\n");
    let mut cluster = released_cluster("worker-39fae0af", 2, &settings).await;
    let written = names("early", 24);
    let worker = 1;
    cluster.members[worker].flags = ["--roles", "gateway,worker"].map(str::to_owned).to_vec();
    cluster.start_all().await;
    cluster.status_until(0, "the conversion", TIMEOUT, is_converted).await;
    let status = wait_until_settled(&cluster, 0, 1).await;
    assert_eq!(nodes(&status)[1]["roles"], serde_json::json!(["gateway", "worker", "storage"]));
    assert_eq!(nodes(&status)[1]["may_stop"], false, "nothing has moved");

    cluster.members[worker].kill().await;
    cluster.status_until(0, "lost objects", TIMEOUT, |status| status["objects_lost"].as_u64() > Some(0)).await;
    cluster.members[worker].flags[1] = "gateway,worker,no-storage".to_owned();
    cluster.restart(worker).await;
    let is_cache = |status: &Value| nodes(status)[1]["may_stop"] == true && status["objects_missing_copies"] == 0;
    let (status, _) = cluster.status_until(0, "the copies to move", TIMEOUT, is_cache).await;
    assert!(status["warnings"].to_string().contains("only 1 of 2 nodes"), "{status}");
    cluster.members[worker].kill().await;
    assert_readable(&cluster, 0, &written).await;
}
