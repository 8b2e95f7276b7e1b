//! Asynchronous calls: every node accepts them and knows their results, none is lost with a node, and URLs learn of
//! their end.

use std::{collections::BTreeMap, time::Duration};

use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use reqwest::Response;
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use crate::EXE;

/// Sends an asynchronous call of `echo` through one gateway.
async fn send(cluster: &Cluster, node: usize, headers: &[(&str, &str)], body: String) -> Response {
    let url = format!("{}/async-function/echo", cluster.members[node].gateway());
    let request = headers.iter().fold(cluster.http.post(url), |request, (name, value)| request.header(*name, *value));
    request.body(body).send().await.unwrap()
}

/// The id of an accepted call.
fn id_of(response: &Response) -> String {
    assert_eq!(response.status(), 202);
    response.headers()["x-call-id"].to_str().unwrap().to_owned()
}

/// The node that runs asynchronous calls, once it has this many.
async fn find_dispatcher(cluster: &Cluster, backlog: usize) -> usize {
    let expected = format!("\nonrush_calls_live {backlog}");
    let find = async || {
        for (index, member) in cluster.members.iter().enumerate() {
            let metrics = cluster.http.get(format!("{}/metrics", member.api())).send().await;
            let metrics = metrics.map_err(|error| error.to_string())?.text().await.unwrap_or_default();
            if metrics.contains(&expected) {
                return Ok(index);
            }
        }
        Err("no node reports the backlog".to_owned())
    };
    wait::until("the leader of the calls", TIMEOUT, find).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_accepts_calls_and_knows_their_results() {
    let cluster = Cluster::start(EXE, 3).await;
    cluster.deploy(0, "echo", "echo", &[]).await;
    for node in 0..3 {
        let id = cluster.onrush(node, &["invoke", "echo", "--async", "-d", "hi"]).await.success();
        let reply = cluster.onrush((node + 1) % 3, &["result", id.trim(), "--wait", "30s"]).await.success();
        assert_eq!(reply, "hi");
    }
    let unknown = cluster.onrush(0, &["result", "0190163d-8694-739b-aea5-966c26f8ad91"]).await;
    assert!(unknown.code == 1 && unknown.stderr.contains("no asynchronous call"), "{unknown:?}");
    cluster.onrush(0, &["queue", "pause", "echo"]).await.success();
    let id = id_of(&send(&cluster, 1, &[], "later".to_owned()).await);
    let waiting = cluster.onrush(2, &["result", &id]).await;
    assert!(waiting.code == 1 && waiting.stderr.contains("still waiting"), "{waiting:?}");
    cluster.onrush(1, &["queue", "cancel", &id]).await.success();
    let cancelled = cluster.onrush(2, &["result", &id]).await;
    assert!(cancelled.code == 1 && cancelled.stderr.contains("cancelled"), "{cancelled:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_accepted_call_is_lost_with_the_node_that_runs_them() {
    const BACKLOG: usize = 300;
    let mut cluster = Cluster::start(EXE, 3).await;
    cluster.deploy(0, "echo", "echo", &[]).await;
    let has_voters =
        |status: &Value| status["nodes"].as_array().unwrap().iter().filter(|node| node["voter"] == true).count() == 3;
    cluster.status_until(0, "three voters", TIMEOUT, has_voters).await;
    cluster.onrush(0, &["queue", "pause", "echo"]).await.success();
    let mut accepted = BTreeMap::new();
    for number in 0..BACKLOG {
        // Most of these large bodies become objects.
        let body = if number % 10 == 0 { number.to_string().repeat(40_000) } else { number.to_string() };
        let response = send(&cluster, number % 3, &[], body.clone()).await;
        accepted.insert(id_of(&response), body);
    }
    let dispatcher = find_dispatcher(&cluster, BACKLOG).await;
    let others: Vec<_> = (0..3).filter(|node| *node != dispatcher).collect();
    cluster.onrush(others[0], &["queue", "resume", "echo"]).await.success();
    cluster.members[dispatcher].kill().await;
    for (number, (id, body)) in accepted.iter().enumerate() {
        let url = format!("{}/async-function/{id}", cluster.members[others[number % 2]].gateway());
        let read = async || {
            let response = cluster.http.get(&url).send().await.map_err(|error| error.to_string())?;
            let state = response.headers().get("x-onrush-call-state").cloned();
            let reply = response.text().await.map_err(|error| error.to_string())?;
            if state.is_some_and(|state| state == "finished") { Ok(reply) } else { Err(reply) }
        };
        let (reply, _) = wait::until("the result of a call", TIMEOUT, read).await;
        assert!(reply == *body, "call {id} got another reply of {} bytes", reply.len());
    }
}

/// Reads a request and answers it. Returns its text.
async fn answer(connection: &mut TcpStream, status: &str) -> String {
    let mut request = Vec::new();
    loop {
        assert!(connection.read_buf(&mut request).await.unwrap() > 0, "an incomplete request");
        let text = String::from_utf8_lossy(&request).to_lowercase();
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        if body.len() >= length.map_or(0, |length| length.parse().unwrap()) {
            break;
        }
    }
    let reply = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    connection.write_all(reply.as_bytes()).await.unwrap();
    String::from_utf8(request).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_url_gets_the_reply_again_until_it_accepts_it() {
    let settings = "[tune.wasm.egress]\nallow-networks = [\"127.0.0.1\"]\n[tune.calls]\nretry-pause = \"100ms\"\n";
    let cluster = Cluster::start_with(EXE, 1, settings).await;
    cluster.deploy(0, "echo", "echo", &[]).await;
    let receiver = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/done", receiver.local_addr().unwrap());
    let id = id_of(&send(&cluster, 0, &[("x-callback-url", url.as_str())], "hi".to_owned()).await);
    for status in ["500 Internal Server Error", "204 No Content"] {
        let accepted = tokio::time::timeout(TIMEOUT, receiver.accept()).await;
        let request = answer(&mut accepted.unwrap().unwrap().0, status).await;
        assert!(request.starts_with("POST /done ") && request.ends_with("\r\n\r\nhi"), "{request}");
        let call_id = format!("x-call-id: {id}");
        for header in [call_id.as_str(), "x-function-status: 200", "webhook-signature: v1,"] {
            assert!(request.contains(header), "no {header} in {request}");
        }
    }
    let forbidden = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let url = format!("http://{}/", forbidden.local_addr().unwrap());
    let refused = send(&cluster, 0, &[("x-callback-url", url.as_str())], String::new()).await;
    assert_eq!(refused.status(), 400, "the operator has not allowed this network");
}

#[tokio::test(flavor = "multi_thread")]
async fn lambda_clients_can_send_events() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "echo", "echo", &[]).await;
    let url = format!("{}/2015-03-31/functions/echo/invocations", cluster.members[0].api());
    let event = cluster.http.post(url).header("x-amz-invocation-type", "Event").body("{\"order\":7}");
    let response = event.send().await.unwrap();
    assert_eq!(response.status(), 202);
    let id = response.headers()["x-amzn-requestid"].to_str().unwrap().to_owned();
    let ended = async || {
        let reply = cluster.onrush(0, &["result", &id, "--wait", "5s"]).await;
        if reply.code == 0 { Ok(reply.stdout) } else { Err(reply.stderr) }
    };
    let (reply, took) = wait::until("the event's result", Duration::from_secs(30), ended).await;
    assert_eq!(reply, "{\"order\":7}", "after {took:?}");
}

/// Sends an asynchronous call of `work`, with a query that says what it does.
async fn send_work(cluster: &Cluster, node: usize, target: &str, body: Vec<u8>) -> Response {
    let url = format!("{}/async-function/{target}", cluster.members[node].gateway());
    cluster.http.post(url).body(body).send().await.unwrap()
}

/// Waits until a call has this state, and returns its status.
async fn wait_for_state(cluster: &Cluster, node: usize, id: &str, state: &str) -> Value {
    let url = format!("{}/v1/calls/{id}", cluster.members[node].api());
    let read = async || {
        let response = cluster.http.get(&url).send().await.map_err(|error| error.to_string())?;
        let call: Value = serde_json::from_str(&response.text().await.unwrap_or_default()).unwrap_or_default();
        if call["state"] == state { Ok(call) } else { Err(call.to_string()) }
    };
    wait::until(&format!("a call that is {state}"), TIMEOUT, read).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_call_survives_the_stop_of_the_node_that_sent_it() {
    let mut cluster =
        Cluster::start_with(EXE, 3, "[tune.node]\ndrain-grace = \"2s\"\n[tune.calls]\nretries = 0\n").await;
    cluster.deploy(0, "work", "work", &["--timeout", "5m"]).await;
    cluster.onrush(0, &["queue", "pause", "work"]).await.success();
    let id = id_of(&send_work(&cluster, 0, "work?sleep=12000", Vec::new()).await);
    onrush_tests::stores::wait_for_voters(&cluster, "calls").await;
    let sender = find_dispatcher(&cluster, 1).await;
    let other = (sender + 1) % 3;

    // Through the sender, so that it knows of the cordon before it starts the call.
    cluster.onrush(sender, &["node", "cordon", &cluster.members[sender].name]).await.success();
    cluster.onrush(sender, &["queue", "resume", "work"]).await.success();
    wait_for_state(&cluster, other, &id, "running").await;
    cluster.members[sender].running().signal(rustix::process::Signal::TERM);
    assert_eq!(cluster.members[sender].running().ended(TIMEOUT).await, 0);

    assert_eq!(wait_for_state(&cluster, other, &id, "finished").await["attempts"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_the_stop_of_its_node_cuts_off_uses_up_no_retry() {
    let mut cluster =
        Cluster::start_with(EXE, 1, "[tune.node]\ndrain-grace = \"100ms\"\n[tune.calls]\nretries = 1\n").await;
    cluster.deploy(0, "work", "work", &["--timeout", "10m"]).await;
    let id = id_of(&send_work(&cluster, 0, "work?sleep=500000", Vec::new()).await);
    for _ in 0..2 {
        wait_for_state(&cluster, 0, &id, "running").await;
        cluster.members[0].running().signal(rustix::process::Signal::TERM);
        assert_eq!(cluster.members[0].running().ended(TIMEOUT).await, 0);
        cluster.restart(0).await;
    }
    let call = wait_for_state(&cluster, 0, &id, "running").await;
    assert_eq!(call["attempts"], 1, "{call}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_that_floods_is_refused_and_no_dead_letter_is_lost() {
    let cluster =
        Cluster::start_with(EXE, 1, "[tune.calls]\ntotal-bytes = \"16MiB\"\nnamespace-bytes = \"8MiB\"\n").await;
    for namespace in ["shop", "lab"] {
        cluster.deploy(0, "work", "work", &["-n", namespace]).await;
    }
    let send = async |namespace: &str| {
        send_work(&cluster, 0, &format!("work.{namespace}?status=400&bytes=60000"), vec![b'x'; 60_000]).await
    };
    let mut letters = vec![id_of(&send("shop").await)];
    let refusal = loop {
        wait_for_state(&cluster, 0, &letters[letters.len() - 1], "dead").await;
        assert!(letters.len() < 200, "more was accepted than the namespace may hold");
        match send("lab").await {
            response if response.status() == 202 => letters.push(id_of(&response)),
            response => break response,
        }
    };

    assert_eq!(refusal.status(), 429);
    letters.push(id_of(&send("shop").await));
    for letter in &letters {
        wait_for_state(&cluster, 0, letter, "dead").await;
    }
}
