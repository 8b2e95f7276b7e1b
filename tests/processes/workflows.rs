//! Workflows: they survive the loss of the node that leads them, and the example of the documentation works as it is.

use std::{path::Path, process::Stdio};

use onrush_tests::{Cluster, cluster::TIMEOUT, guests, wait};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::EXE;

/// Deploys `echo` and a workflow `order` with these steps.
async fn deploy(cluster: &Cluster, steps: &str) {
    let source = guests::component("echo");
    let manifest = format!("[function.echo]\nsource = {source:?}\n[workflow.order]\nsteps = {steps}\n");
    let file = cluster.root().join("onrush.toml");
    std::fs::write(&file, manifest).unwrap();
    cluster.onrush(0, &["deploy", "-f", file.to_str().unwrap()]).await.success();
}

/// Starts a run through one node. Returns its id.
async fn start(cluster: &Cluster, node: usize, body: &Value) -> String {
    let url = format!("{}/v1/namespaces/default/workflows/order/runs", cluster.members[node].api());
    let response = cluster.http.post(url).body(body.to_string()).send().await.unwrap();
    assert_eq!(response.status(), 202);
    response.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned()
}

/// The node that leads the runs, once it has this many.
async fn find_leader(cluster: &Cluster, runs: usize) -> usize {
    let expected = format!("\nonrush_workflows_live {runs}");
    let find = async || {
        for (index, member) in cluster.members.iter().enumerate() {
            let metrics = cluster.http.get(format!("{}/metrics", member.api())).send().await;
            let metrics = metrics.map_err(|error| error.to_string())?.text().await.unwrap_or_default();
            if metrics.contains(&expected) {
                return Ok(index);
            }
        }
        Err("no node reports the runs".to_owned())
    };
    wait::until("the leader of the runs", TIMEOUT, find).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn no_run_is_lost_with_the_node_that_leads_them() {
    const RUNS: usize = 20;
    let mut cluster = Cluster::start(EXE, 3).await;
    let has_voters =
        |status: &Value| status["nodes"].as_array().unwrap().iter().filter(|node| node["voter"] == true).count() == 3;
    cluster.status_until(0, "three voters", TIMEOUT, has_voters).await;
    deploy(&cluster, "['echo', { signal = 'go' }, { each = 'echo' }, 'echo']").await;
    let mut runs = Vec::new();
    for number in 0..RUNS {
        let body = json!([number, "a", { "b": number }]);
        runs.push((start(&cluster, number % 3, &body).await, body));
    }
    let leader = find_leader(&cluster, RUNS).await;
    let others: Vec<_> = (0..3).filter(|node| *node != leader).collect();
    for (number, (id, _)) in runs.iter().enumerate() {
        let url = format!("{}/v1/runs/{id}/signals/go", cluster.members[others[number % 2]].api());
        assert_eq!(cluster.http.post(url).send().await.unwrap().status(), 204);
    }
    // In the middle of the steps that the signals have begun.
    cluster.members[leader].kill().await;
    for (number, (id, body)) in runs.iter().enumerate() {
        let url = format!("{}/v1/calls/{id}/result?wait=10s", cluster.members[others[number % 2]].api());
        let read = async || {
            let response = cluster.http.get(&url).send().await.map_err(|error| error.to_string())?;
            let status = response.status();
            let reply = response.text().await.map_err(|error| error.to_string())?;
            if status == 200 { Ok(reply) } else { Err(format!("{status}: {reply}")) }
        };
        let (reply, _) = wait::until("the result of a run", TIMEOUT, read).await;
        assert_eq!(serde_json::from_str::<Value>(&reply).unwrap(), *body, "run {id}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_are_shown_resumed_and_cancelled_by_command() {
    let cluster = Cluster::start(EXE, 1).await;
    deploy(&cluster, "['echo', { each = 'echo' }, { signal = 'go' }]").await;
    let id = cluster.onrush(0, &["workflow", "start", "order", "-d", "{}"]).await.success();
    let failed = cluster.onrush(0, &["result", id.trim(), "--wait", "30s"]).await;
    assert!(failed.code == 1 && failed.stderr.contains("needs a JSON array"), "{failed:?}");
    let status = cluster.onrush(0, &["workflow", "status", id.trim()]).await.success();
    assert!(status.contains("each echo") && status.contains("onrush workflow resume"), "{status}");
    cluster.onrush(0, &["workflow", "resume", id.trim()]).await.success();

    let id = cluster.onrush(0, &["workflow", "start", "order", "-d", "[1]"]).await.success();
    cluster.onrush(0, &["workflow", "cancel", "order"]).await.success();
    let cancelled = cluster.onrush(0, &["result", id.trim()]).await;
    assert!(cancelled.code == 1 && cancelled.stderr.contains("was cancelled"), "{cancelled:?}");
    let runs = cluster.onrush(0, &["workflow", "status", "order", "-o", "json"]).await.json();
    assert_eq!((runs.as_array().unwrap().len(), &runs[0]["state"]), (2, &json!("cancelled")));
    let listed = cluster.onrush(0, &["workflow", "list"]).await.success();
    assert!(listed.contains("echo > each echo > signal go"), "{listed}");
    cluster.onrush(0, &["workflow", "remove", "order"]).await.success();
    let refused = cluster.onrush(0, &["workflow", "start", "order"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("there is no workflow order"), "{refused:?}");
}

/// The first example of the page, in a shell as a user has it.
#[tokio::test(flavor = "multi_thread")]
async fn the_example_of_the_documentation_works_as_it_is() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/guides/workflows.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, example) = page.split_once("```sh\n").unwrap();
    let (example, _) = example.split_once("```").unwrap();
    let cluster = Cluster::start_with(EXE, 1, "process-isolation = \"none\"\n").await;
    let mut path = Path::new(EXE).parent().unwrap().as_os_str().to_owned();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());
    let mut shell = Command::new("bash");
    shell.args(["-e", "-c", example]).current_dir(cluster.root()).stdin(Stdio::null()).kill_on_drop(true);
    let shell = shell.env("PATH", path).env("ONRUSH_API", cluster.members[0].api());
    let output = tokio::time::timeout(TIMEOUT, shell.output()).await.unwrap().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.ends_with("13"), "{output:?}");
}
