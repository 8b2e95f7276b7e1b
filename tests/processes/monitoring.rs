//! Live numbers of a cluster, through its API and the command line.

use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use serde_json::{Value, json};

use crate::EXE;

async fn stats(cluster: &Cluster, node: usize) -> Value {
    let reply = cluster.http.get(format!("{}/v1/stats", cluster.members[node].api())).send().await.unwrap();
    assert_eq!(reply.status(), 200);
    reply.json().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_reports_each_call_once_and_names_nodes_that_are_missing() {
    let mut cluster = Cluster::start(EXE, 3).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    for _ in 0..20 {
        assert_eq!(cluster.call(0, "/function/hello").await.unwrap().0, 200);
    }
    // Through the API, which counts its own calls.
    let invoke = format!("{}/v1/namespaces/default/functions/hello/invoke", cluster.members[1].api());
    assert_eq!(cluster.http.post(invoke).send().await.unwrap().status(), 200);
    let metric = "onrush_function_calls_total{namespace=\"default\",function=\"hello\",code=\"ok\"} ";
    let count_calls = async |node: usize| {
        let metrics = cluster.http.get(format!("{}/metrics", cluster.members[node].api())).send().await.unwrap();
        let text = metrics.text().await.unwrap();
        text.lines().find_map(|line| line.strip_prefix(metric)?.parse::<u32>().ok()).unwrap_or_default()
    };
    let are_counted = async || match [count_calls(0).await, count_calls(1).await, count_calls(2).await] {
        [20, 1, 0] => Ok(()),
        other => Err(format!("{other:?}")),
    };
    wait::until("each call to be counted by the node that took it", TIMEOUT, are_counted).await;

    let document = stats(&cluster, 2).await;
    assert_eq!((&document["functions"][0]["name"], &document["missing_nodes"]), (&json!("hello.default"), &json!([])));
    assert!(document["functions"][0]["p99_ms"].as_f64().unwrap() > 0.0, "{document}");
    let states: Vec<_> = document["nodes"].as_array().unwrap().iter().map(|node| &node["state"]).collect();
    assert_eq!(states, ["ready"; 3]);

    cluster.members[1].kill().await;
    let killed = cluster.members[1].name.clone();
    let document = stats(&cluster, 2).await;
    assert_eq!(document["missing_nodes"], json!([killed]), "{document}");
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_of_routes_add_up_over_gateways_with_cache_hits_refusals_and_cancellations() {
    let cluster = Cluster::start(EXE, 2).await;
    cluster.deploy(0, "work", "work", &["--idempotent"]).await;
    for (name, filter) in [
        ("cached", "cache ttl=10m"),
        ("limited", "rate-limit rate=1/h"),
        ("queue", "waiting-room new-users=60/m opens=2099-01-01T00:00:00Z"),
    ] {
        let path = format!("/{name}");
        let set = ["route", "set", name, "--path", &path, "--function", "work", "--filter", filter];
        cluster.onrush(0, &set).await.success();
    }
    // Requests that match no route are not counted, and a node that has the last route has all.
    for node in 0..2 {
        let is_served = async || match cluster.call(node, "/queue").await {
            Ok((429, ..)) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("the routes to be served", TIMEOUT, is_served).await;
        for _ in 0..3 {
            assert_eq!(cluster.call(node, "/cached").await.unwrap().0, 200);
        }
    }
    for status in [200, 429] {
        assert_eq!(cluster.call(1, "/limited").await.unwrap().0, status);
    }
    let is_in_flight = async || match read_metric(&cluster, "onrush_gateway_requests_in_flight").await {
        Some(1.0) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    tokio::select! {
        reply = cluster.call(0, "/limited?sleep=25000") => panic!("{reply:?}"),
        _ = wait::until("the request that is cancelled", TIMEOUT, is_in_flight) => {}
    }

    let route =
        |name, requests, cache| json!({ "namespace": "default", "name": name, "requests": requests, "cache": cache });
    let expected = json!([
        route("cached", json!({ "2xx": 6 }), json!({ "hit": 4, "new-url": 2 })),
        route("limited", json!({ "2xx": 1, "4xx": 1, "cancelled": 1 }), json!({})),
        route("queue", json!({ "4xx": 2 }), json!({})),
    ]);
    for interval in ["second", "minute"] {
        let url = format!("{}/v1/stats/routes?interval={interval}", cluster.members[1].api());
        let are_counted = async || {
            let document: Value = cluster.http.get(&url).send().await.unwrap().json().await.unwrap();
            let refused: u64 = document["requests"]["4xx"].as_array().unwrap().iter().filter_map(Value::as_u64).sum();
            if document["routes"] == expected && refused == 3 { Ok(()) } else { Err(document["routes"].to_string()) }
        };
        wait::until("the requests of both gateways", TIMEOUT, are_counted).await;
    }

    let all = cluster.onrush(0, &["top", "--routes", "-o", "json"]).await.json();
    assert_eq!(all["top"]["paths"][0], json!({ "route": "cached.default", "value": "/cached", "requests": 6 }));
    let limited = cluster.onrush(0, &["top", "--routes", "limited"]).await.success();
    for text in ["3         limited.default  127.0.0.1", "1         limited.default  429 GET /limited"] {
        assert!(limited.contains(text), "{limited}");
    }
    assert!(!limited.contains("sleep") && !limited.contains("cached"), "{limited}");
}

#[tokio::test(flavor = "multi_thread")]
async fn top_and_doctor_describe_the_cluster() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    assert_eq!(cluster.call(0, "/function/hello").await.unwrap().0, 200);
    let shows_hello = async || {
        let text = cluster.onrush(0, &["top", "--once"]).await.success();
        if text.contains("the node is ready") && text.contains("hello.default") { Ok(()) } else { Err(text) }
    };
    wait::until("the function in `onrush top`", TIMEOUT, shows_hello).await;
    let selected = cluster.onrush(0, &["top", "hello", "--once", "-o", "json"]).await.json();
    assert_eq!(selected["functions"][0]["name"], "hello.default");

    // What it finds about the machine depends on where the test runs, and so does the exit code.
    let findings: Value = serde_json::from_str(&cluster.onrush(0, &["doctor", "-o", "json"]).await.stdout).unwrap();
    let state_of = |check: &str| {
        let found = findings.as_array().unwrap().iter().find(|finding| finding["check"] == check);
        found.map(|finding| finding["state"].clone())
    };
    for check in ["quorum", "versions", "nodes", "clocks"] {
        assert_eq!(state_of(check), Some(json!("ok")), "{check}: {findings}");
    }
    for check in ["open files", "disk", "gateway port", "cgroups"] {
        assert!(state_of(check).is_some(), "{check}: {findings}");
    }
}

async fn read_metric(cluster: &Cluster, name: &str) -> Option<f64> {
    let metrics = cluster.http.get(format!("{}/metrics", cluster.members[0].api())).send().await.unwrap();
    metrics.text().await.unwrap().lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_of_calls_that_wait_wants_workers_until_it_is_paused() {
    let cluster = Cluster::start_with(EXE, 1, "[tune.worker]\nmax-running = 4\n").await;
    cluster.deploy(0, "work", "work", &[]).await;
    assert_eq!(stats(&cluster, 0).await["wanted_workers"], 0);

    let url = format!("{}/async-function/work?sleep=1000", cluster.members[0].gateway());
    for _ in 0..600 {
        assert_eq!(cluster.http.post(&url).send().await.unwrap().status(), 202);
    }
    // About ten calls must run to end them in a minute, and a worker should run 2.4 calls of one function.
    let wants = async |expected: std::ops::RangeInclusive<f64>| {
        let field = stats(&cluster, 0).await["wanted_workers"].as_f64();
        let both = [field, read_metric(&cluster, "onrush_cluster_wanted_workers ").await];
        if both.iter().all(|it| it.is_some_and(|it| expected.contains(&it))) {
            Ok(())
        } else {
            Err(format!("{both:?}"))
        }
    };
    wait::until("further workers to be wanted", TIMEOUT, async || wants(3.0..=8.0).await).await;

    cluster.onrush(0, &["queue", "pause", "work"]).await.success();
    wait::until("no worker to be wanted", TIMEOUT, async || wants(0.0..=0.0).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_and_status_warn_of_a_quota_and_the_refusal_names_its_setting() {
    let cluster = Cluster::start_with(EXE, 1, "[tune.stores]\nnamespace-bytes = \"10KiB\"\n").await;
    let put = async |key: &str| {
        let url = format!("{}/v1/keys/s/{key}", cluster.members[0].api());
        cluster.http.put(url).body(vec![0; 9_000]).send().await.unwrap()
    };
    assert_eq!(put("a").await.status(), 204);
    let warns = async || {
        let text = cluster.onrush(0, &["doctor"]).await.stdout;
        if text.contains("88 % of [tune.stores] namespace-bytes") { Ok(()) } else { Err(text) }
    };
    wait::until("the warning of doctor", TIMEOUT, warns).await;
    let status = cluster.onrush(0, &["cluster", "status"]).await.success();
    assert!(status.contains("warning: quota: 88 % of [tune.stores] namespace-bytes"), "{status}");

    let refusal = put("b").await.text().await.unwrap();
    assert!(refusal.contains("[tune.stores] namespace-bytes"), "{refusal}");
}
