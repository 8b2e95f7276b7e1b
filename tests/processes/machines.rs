//! Machines come and go without an operator, and lose files.

mod burst_workers;
mod conversion;
mod data_directory;
mod lasting_nodes;
mod stores_on_disk;

use std::collections::BTreeSet;

use onrush_tests::{Cluster, cluster::TIMEOUT, process, wait};
use serde_json::Value;

use crate::EXE;

const QUICK_STOP: &str = "[tune.node]\ndrain-notice = '500ms'\n";

/// The stopped nodes of a cluster that `released/record.sh` has recorded. They get other addresses than they had.
pub(crate) async fn released_cluster(archive: &str, count: usize, settings: &str) -> Cluster {
    let cluster = Cluster::new(EXE, count, settings);
    let archive = format!("{}/../../tests/processes/released/{archive}.tar.xz", env!("CARGO_MANIFEST_DIR"));
    let root = cluster.root().to_str().unwrap();
    process::run("tar".as_ref(), &["-xJf", &archive, "--no-same-owner", "-C", root]).await.success();
    cluster
}

/// Writes a key and an object whose value is their name. Repeats what an election interrupts.
async fn put_both(cluster: &Cluster, node: usize, name: &str) {
    for kind in ["keys", "objects"] {
        let url = format!("{}/v1/{kind}/s/{name}", cluster.members[node].api());
        let put = async || {
            let reply = cluster.http.put(&url).body(name.to_owned()).send().await.map_err(|error| error.to_string())?;
            if reply.status().is_success() { Ok(()) } else { Err(reply.text().await.unwrap()) }
        };
        wait::until(&url, TIMEOUT, put).await;
    }
}

/// Reads what [`put_both`] has written. Only errors that may pass are repeated.
async fn assert_readable(cluster: &Cluster, node: usize, names: &[String]) {
    for name in names {
        for kind in ["keys", "objects"] {
            let url = format!("{}/v1/{kind}/s/{name}", cluster.members[node].api());
            let get = async || {
                let reply = cluster.http.get(&url).send().await.map_err(|error| error.to_string())?;
                let is_unavailable = reply.status().is_server_error();
                let text = reply.text().await.map_err(|error| error.to_string())?;
                if is_unavailable { Err(text) } else { Ok(text) }
            };
            assert_eq!(wait::until(&url, TIMEOUT, get).await.0, *name, "{url}");
        }
    }
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

fn nodes(status: &Value) -> &[Value] {
    status["nodes"].as_array().unwrap()
}

fn voters(status: &Value) -> BTreeSet<&str> {
    nodes(status).iter().filter(|node| node["voter"] == true).map(|node| node["name"].as_str().unwrap()).collect()
}

/// Waits until all groups have the catalog's voters, and all copies are in place.
async fn wait_until_settled(cluster: &Cluster, node: usize, voters: usize) -> Value {
    let is_settled = |status: &Value| {
        let groups = status["groups"].as_array().unwrap();
        let has_voters = |group: &Value| group["voters"] == groups[0]["voters"];
        let count = groups[0]["voters"].as_array().unwrap().len();
        status["quorum"] == true
            && status["objects_missing_copies"] == 0
            && count == voters
            && groups.iter().all(has_voters)
    };
    cluster.status_until(node, "a settled cluster", TIMEOUT, is_settled).await.0
}
