//! What a cluster can tell afterwards: its usage, the lines of failed calls, and the steps of slow ones.

use std::fs;

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    deno,
    private::{self, member},
    process, wait,
};
use serde_json::{Value, json};

use crate::EXE;

const SCRIPT_SETTINGS: &str = "process-isolation = 'none'\n[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n";

async fn wait_for_usage(cluster: &Cluster, node: usize, calls: u64, failed: u64) {
    let is_counted = async || {
        let output = cluster.onrush(node, &["usage", "-o", "json"]).await;
        let rows: Value = serde_json::from_str(&output.stdout).map_err(|_| format!("{output:?}"))?;
        let row = &rows[0];
        let counts = json!([row["function"], row["calls"], row["failed"], row["bytes_sent"]]);
        if counts == json!(["work", calls, failed, 100 * calls]) { Ok(()) } else { Err(rows.to_string()) }
    };
    wait::until("the exact usage", TIMEOUT, is_counted).await;
}

async fn call_work(cluster: &Cluster, node: usize, count: usize, status: u16) {
    for _ in 0..count {
        let path = format!("/function/work?bytes=100&status={status}");
        assert_eq!(cluster.call(node, &path).await.unwrap().0, status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_outlasts_a_worker_that_leaves_a_restart_a_removal_and_a_restore() {
    let mut cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "work", "work", &[]).await;
    let worker = cluster.launch_new("leaving", &["--ephemeral"]);
    cluster.members[worker].running().ready(TIMEOUT).await;
    call_work(&cluster, 0, 7, 200).await;
    call_work(&cluster, worker, 5, 200).await;
    call_work(&cluster, worker, 2, 500).await;
    wait_for_usage(&cluster, 0, 14, 2).await;

    assert_eq!(cluster.members[worker].terminate().await, 0);
    wait_for_usage(&cluster, 0, 14, 2).await;
    assert_eq!(cluster.members[0].terminate().await, 0);
    cluster.restart(0).await;
    wait_for_usage(&cluster, 0, 14, 2).await;
    cluster.onrush(0, &["remove", "work"]).await.success();
    let csv = cluster.onrush(0, &["usage", "work", "--since", "30d", "-o", "csv"]).await.success();
    assert!(csv.lines().nth(1).is_some_and(|row| row.starts_with(",default,work,14,2,0,")), "{csv}");

    let file = cluster.root().join("backup.onrush");
    let file = file.to_str().unwrap();
    cluster.onrush(0, &["backup", file]).await.success();
    cluster.members[0].kill().await;
    let mut restored = Cluster::new(EXE, 1, "");
    let directory = restored.members[0].dir().to_str().unwrap();
    process::run(EXE.as_ref(), &["restore", file, "--data-dir", directory, "--name", "n1", "--insecure"])
        .await
        .success();
    restored.start_all().await;
    wait_for_usage(&restored, 0, 14, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_sees_only_the_usage_of_its_namespaces() {
    let root = tempfile::tempdir().unwrap();
    let mut node = member(EXE, "n1", root.path());
    let seeds = [node.peer()];
    private::start(&mut node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    let admin = fs::read_to_string(node.dir().join("admin-token")).unwrap().trim().to_owned();
    let component = onrush_tests::guests::component("hello");
    for name in ["hello.shop", "hello.blog"] {
        private::onrush(&node, &admin, &["deploy", name, "--wasm", component.to_str().unwrap()]).await.success();
        private::onrush(&node, &admin, &["invoke", name]).await.success();
    }
    let created = private::onrush(&node, &admin, &["token", "create", "shop", "--allow", "shop:read"]).await.success();
    let token = created.trim();

    let list_namespaces = async |token: &str| {
        let rows = private::onrush(&node, token, &["usage", "--by", "namespace", "-o", "json"]).await.json();
        rows.as_array().unwrap().iter().map(|row| row["namespace"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let are_counted = async || match list_namespaces(&admin).await {
        names if names == ["blog", "shop"] => Ok(()),
        names => Err(format!("{names:?}")),
    };
    wait::until("the usage of both namespaces", TIMEOUT, are_counted).await;
    assert_eq!(list_namespaces(token).await, ["shop"]);
    let hours = private::onrush(&node, token, &["usage", "--by", "hour", "-o", "json"]).await.json();
    assert_eq!((&hours[0]["calls"], &hours[0]["core_hours_present"]), (&json!(1), &Value::Null), "{hours}");
    let own = private::onrush(&node, &admin, &["usage", "hello.shop", "--by", "hour", "-o", "json"]).await.json();
    assert_eq!((&own[0]["calls"], &own[0]["core_hours_present"]), (&json!(1), &Value::Null), "{own}");
    assert_ne!(private::onrush(&node, token, &["usage", "hello.blog"]).await.code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_timeout_leaves_a_line_without_the_credentials_of_its_url() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "work", "work", &["--timeout", "300ms"]).await;
    for _ in 0..4 {
        assert_eq!(cluster.call(0, "/function/work/token/hunter2?sleep=9000&key=hunter2").await.unwrap().0, 504);
    }
    let has_lines = async || {
        let log = cluster.onrush(0, &["logs", "work", "--since", "1h"]).await.success();
        let lines = log.lines().filter(|line| line.contains("GET ") && line.contains("deadline_exceeded"));
        if lines.count() == 4 { Ok(log) } else { Err(log) }
    };
    let (log, _) = wait::until("a line for each call", TIMEOUT, has_lines).await;
    assert!(log.contains("n1") && !log.contains("hunter2"), "{log}");
    assert_eq!(cluster.onrush(0, &["logs", "work", "--since", "2h", "--until", "1h"]).await.success(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sample_of_a_slow_call_has_its_steps_on_both_engines() {
    let cluster = Cluster::start_with(EXE, 1, SCRIPT_SETTINGS).await;
    cluster.deploy(0, "work", "work", &[]).await;
    let origin = cluster.members[0].gateway();
    let code = format!(
        "export default {{ async fetch(request, env) {{
            if (request.url.endsWith('/late')) {{
                const start = (stream) => stream.enqueue(new Uint8Array(100000));
                const pull = (stream) => new Promise((resolve) => setTimeout(resolve, 600)).then(() => stream.close());
                return new Response(new ReadableStream({{ start, pull }}));
            }}
            await env.NOTES.get('hunter2');
            await (await fetch('{origin}/function/snapshot/late')).arrayBuffer();
            return fetch('{origin}/function/work?sleep=300&key=hunter2');
        }} }};"
    );
    for engine in ["snapshot"].into_iter().chain(deno::find().map(|_| "v8")) {
        deploy_script(&cluster, engine, &code).await;
        assert_eq!(cluster.call(0, &format!("/function/{engine}")).await.unwrap().0, 200);

        let sample = wait_for_sample(&cluster, engine, "slowest", "/").await;
        let steps = sample["steps"].as_array().unwrap();
        assert_eq!(steps.iter().map(|step| &step["kind"]).collect::<Vec<_>>(), ["keys", "fetch", "fetch"], "{sample}");
        assert_eq!((&steps[1]["detail"], &steps[1]["outcome"]), (&json!("GET 127.0.0.1"), &json!("200")));
        // The first host is slow with its body, and the second with its head.
        assert!(steps[1..].iter().all(|step| step["duration_ms"].as_f64().unwrap() >= 300.0), "{sample}");
        assert!(!sample.to_string().contains("hunter2"), "{sample}");
    }
}

/// Deploys the script as a function with the name of its engine.
async fn deploy_script(cluster: &Cluster, engine: &str, code: &str) {
    let origin = cluster.members[0].gateway();
    fs::write(cluster.root().join("script.js"), code).unwrap();
    let manifest = format!(
        "[function.{engine}]\nsource = 'script.js'\nengine = '{engine}'\negress = ['{origin}']\nstores = ['notes']\n"
    );
    let file = cluster.root().join("onrush.toml");
    fs::write(&file, manifest).unwrap();
    cluster.onrush(0, &["deploy", "-f", file.to_str().unwrap()]).await.success();
}

/// Waits for the first of the function's `slowest` or `failed` calls with this path.
async fn wait_for_sample(cluster: &Cluster, function: &str, list: &str, path: &str) -> Value {
    let url = format!("{}/v1/namespaces/default/functions/{function}/samples", cluster.members[0].api());
    let read_sample = async || {
        let samples: Value = cluster.http.get(&url).send().await.unwrap().json().await.unwrap();
        let found = samples[list].as_array().unwrap().iter().find(|sample| sample["path"] == path);
        found.cloned().ok_or_else(|| samples.to_string())
    };
    wait::until("the sample", TIMEOUT, read_sample).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_fails_after_its_client_has_left_counts_once_on_both_engines() {
    let cluster = Cluster::start_with(EXE, 1, SCRIPT_SETTINGS).await;
    let code = "export default { async fetch(request, env) {
        const name = new URL(request.url).searchParams.get('name');
        const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
        await env.NOTES.put(`begun-${name}`, '1');
        while (!(await env.NOTES.get(`go-${name}`))) await pause(10);
        // Of failures within 20 ms, only the first is sampled.
        await pause(30);
        throw new Error('too late');
    } };";
    for engine in ["snapshot"].into_iter().chain(deno::find().map(|_| "v8")) {
        deploy_script(&cluster, engine, code).await;
        let wait_for_counts = async |calls: u64, failed: u64| {
            let is_counted = async || {
                let rows = cluster.onrush(0, &["usage", engine, "-o", "json"]).await.json();
                if rows[0]["calls"] == calls && rows[0]["failed"] == failed { Ok(()) } else { Err(rows.to_string()) }
            };
            wait::until("the calls and failures", TIMEOUT, is_counted).await;
        };
        let has_begun = async || match cluster
            .onrush(0, &["kv", "get", &format!("begun-{engine}-pay"), "--store", "notes"])
            .await
        {
            output if output.code == 0 => Ok(()),
            output => Err(format!("{output:?}")),
        };
        let url = format!("{}/function/{engine}/pay?name={engine}-pay", cluster.members[0].gateway());
        tokio::select! {
            response = cluster.http.get(&url).send() => panic!("{response:?}"),
            _ = wait::until("the first write", TIMEOUT, has_begun) => {}
        }
        wait_for_counts(1, 0).await;
        // The gateway counts this one as failed when its client's time is over.
        let impatient = cluster.http.get(url.replace("pay", "hurry")).header("x-onrush-timeout", "1s");
        assert_eq!(impatient.send().await.unwrap().status(), 504);

        for name in ["pay", "hurry"] {
            cluster.onrush(0, &["kv", "set", &format!("go-{engine}-{name}"), "1", "--store", "notes"]).await.success();
            let sample = wait_for_sample(&cluster, engine, "failed", &format!("/{name}")).await;
            assert_eq!(sample["outcome"], "function_failed");
        }
        wait_for_counts(2, 2).await;
        let log = cluster.onrush(0, &["logs", engine, "--since", "1h"]).await.success();
        assert!(log.contains("GET /pay failed with function_failed") && log.contains("client had left"), "{log}");
    }
}
