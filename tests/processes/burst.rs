//! Bursts: 10,000 identical requests at once, rate limits, overload.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    load::{Load, summary},
    wait,
};
use tokio::{sync::Barrier, task::JoinSet};

use crate::EXE;

/// The size of a burst.
const REQUESTS: usize = 10_000;

/// HTTP/2 connections to each gateway.
const CONNECTIONS: usize = 40;

/// A reply. The body begins with the random id of the execution that created it.
struct BurstReply {
    status: u16,
    body: String,
    cache_status: String,
}

/// Sends the burst to these gateways.
async fn send_burst(cluster: &Cluster, gateways: &[usize], path: &str) -> Vec<BurstReply> {
    let client = || reqwest::Client::builder().http2_prior_knowledge().timeout(TIMEOUT).build().expect("a client");
    let clients: Vec<_> = gateways.iter().map(|_| (0..CONNECTIONS).map(|_| client()).collect::<Vec<_>>()).collect();
    let mut calls = JoinSet::new();
    let start = Arc::new(Barrier::new(REQUESTS));
    for request in 0..REQUESTS {
        let target = request % gateways.len();
        let client = clients[target][request / gateways.len() % CONNECTIONS].clone();
        let url = format!("{}{path}", cluster.members[gateways[target]].gateway());
        let start = Arc::clone(&start);
        calls.spawn(async move {
            start.wait().await;
            let reply = client.get(url).send().await.expect("a reply");
            let status = reply.status().as_u16();
            let cache_status = reply.headers().get("cache-status").and_then(|value| value.to_str().ok());
            let cache_status = cache_status.unwrap_or_default().to_owned();
            BurstReply { status, cache_status, body: reply.text().await.expect("a complete body") }
        });
    }
    calls.join_all().await
}

/// Checks that every request succeeded. Returns the ids of the executions, and the number of replies by cache status.
fn executions(replies: &[BurstReply]) -> (BTreeSet<&str>, BTreeMap<&str, usize>) {
    assert_eq!(replies.len(), REQUESTS);
    let mut counts = BTreeMap::new();
    for BurstReply { status, body, cache_status } in replies {
        assert_eq!(*status, 200, "{body}");
        let kind = match cache_status {
            status if status.contains("hit") => "hit",
            status if status.contains("collapsed") => "collapsed",
            status if status.contains("fwd=") => "forwarded",
            status => panic!("unexpected cache-status {status:?}"),
        };
        *counts.entry(kind).or_default() += 1;
    }
    (replies.iter().map(|reply| &reply.body[..16]).collect(), counts)
}

async fn cluster_with(filters: &[&str]) -> Cluster {
    let cluster = Cluster::start(EXE, 3).await;
    cluster.deploy(0, "work", "work", &["--idempotent"]).await;
    let mut arguments = vec!["route", "set", "shared", "--path", "/shared", "--function", "work"];
    arguments.extend(filters.iter().flat_map(|filter| ["--filter", *filter]));
    cluster.onrush(0, &arguments).await.success();
    for node in 0..3 {
        let is_served = async || match cluster.call(node, "/shared?warm").await {
            Ok((200, ..)) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        wait::until("the route to be served", TIMEOUT, is_served).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_identical_requests_cost_one_execution_per_gateway() {
    let cluster = cluster_with(&["coalesce lock-age=60s", "cache ttl=10m"]).await;
    let replies = send_burst(&cluster, &[0], "/shared?id&sleep=1500&one").await;
    let (ids, counts) = executions(&replies);
    assert_eq!(ids.len(), 1, "{counts:?}");
    assert_eq!(counts["forwarded"], 1, "{counts:?}");
    // How many arrive during the execution depends on the machine's speed. Later ones find the reply in the cache.
    let cached = counts.get("hit").copied().unwrap_or_default();
    assert!(cached < REQUESTS - 1, "no request waited for the execution: {counts:?}");
    assert_eq!(counts["collapsed"] + cached, REQUESTS - 1, "{counts:?}");

    let replies = send_burst(&cluster, &[0, 1, 2], "/shared?id&sleep=1500&three").await;
    let (ids, counts) = executions(&replies);
    assert_eq!(ids.len(), 3, "one per gateway: {counts:?}");
    assert_eq!(counts["forwarded"], 3, "{counts:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_identical_requests_cost_one_execution_per_cluster() {
    let cluster =
        cluster_with(&["coalesce lock-age=60s scope=cluster host=false", "cache ttl=10m scope=cluster host=false"])
            .await;
    let replies = send_burst(&cluster, &[0, 1, 2], "/shared?id&sleep=1500").await;
    for member in &cluster.members {
        let log = std::fs::read_to_string(member.log_path()).unwrap();
        assert!(!log.contains("member is dead"), "the key's owner is only busy");
    }
    let (ids, counts) = executions(&replies);
    assert_eq!(ids.len(), 1, "{counts:?}");
    assert_eq!(counts["forwarded"], 1, "{counts:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_limit_answers_429_with_retry_after() {
    let cluster = cluster_with(&["rate-limit rate=1/h burst=4 per=route"]).await;
    let url = format!("{}/shared", cluster.members[0].gateway());
    let mut refused = None;
    for _ in 0..6 {
        let reply = cluster.http.get(&url).send().await.unwrap();
        if reply.status().as_u16() == 429 {
            refused = Some(reply);
        }
    }
    let reply = refused.expect("a request beyond the burst is refused");
    let header = |name: &str| reply.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
    let wait: u64 = header("retry-after").expect("retry-after").parse().unwrap();
    assert!(Duration::from_secs(wait) <= Duration::from_secs(3_600), "{wait}");
    assert_eq!(header("x-onrush-error-origin").as_deref(), Some("platform"));
    let body: serde_json::Value = reply.json().await.unwrap();
    assert_eq!(body["code"], "rate_limited", "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_filter_is_refused_with_its_position() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "work", "work", &[]).await;
    let set = async |filters: &[&str]| {
        let mut arguments = vec!["route", "set", "shop", "--path", "/shop", "--function", "work"];
        arguments.extend(filters.iter().flat_map(|filter| ["--filter", *filter]));
        cluster.onrush(0, &arguments).await
    };
    for (filters, place) in [
        (&["rate-limit rate=0/s"][..], "filters[0].rate"),
        (&["cors", "rate-limt rate=1/s"], "filters[1].use"),
        (&["cache ttl=60s"], "filters[0]"),
        (&["timeout after=1s colour=red"], "filters[0]"),
    ] {
        let output = set(filters).await;
        assert_ne!(output.code, 0, "{filters:?}");
        assert!(output.stderr.contains(place), "{filters:?}: {}", output.stderr);
    }
    assert_eq!(cluster.onrush(0, &["route", "list", "-o", "json"]).await.json(), serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_function_is_recompiled_while_it_serves() {
    let cluster = Cluster::start_compiling(EXE, 1, "[tune.wasm]\nquick = \"0s\"\ntier-up = \"1ms\"\n").await;
    cluster.deploy(0, "work", "work", &[]).await;
    let compiled = cluster.members[0].dir().join("compiled");
    wait::until("the second compilation", TIMEOUT, async || {
        let (status, _, body) = cluster.call(0, "/function/work?us=500").await.map_err(|error| error.to_string())?;
        assert_eq!(status, 200, "{body:?}");
        let files = std::fs::read_dir(&compiled).map_err(|error| error.to_string())?;
        let count = files.flatten().filter(|file| file.path().extension().is_some_and(|end| end == "cwasm")).count();
        if count == 2 { Ok(()) } else { Err(format!("{count} compiled files")) }
    })
    .await;
    assert_eq!(cluster.call(0, "/function/work?us=500").await.unwrap().0, 200, "with the recompiled code");
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_are_cached_during_an_overload() {
    let cluster = Cluster::start_with(EXE, 1, "[tune.worker]\nmax-running = 1\nqueue-calls = 1\n").await;
    cluster.deploy(0, "work", "work", &[]).await;
    let load = Load::start(&cluster.http, &[format!("{}/function/work?sleep=300", cluster.members[0].gateway())], 32);
    let metrics = format!("{}/metrics", cluster.members[0].api());
    wait::until("cached refusals", TIMEOUT, async || {
        let text = cluster.http.get(&metrics).send().await.unwrap().text().await.unwrap();
        let line =
            text.lines().find(|line| line.starts_with("onrush_gateway_repeated_refusals_total")).unwrap_or_default();
        let number = line.rsplit(' ').next().and_then(|number| number.parse::<u64>().ok()).unwrap_or_default();
        if number > 100 { Ok(()) } else { Err(line.to_owned()) }
    })
    .await;
    let counts = summary(&load.finish().await);
    assert!(counts.keys().all(|status| status == "200" || status == "503"), "{counts:?}");
    wait::until("a successful call", TIMEOUT, async || match cluster.call(0, "/function/work").await {
        Ok((200, ..)) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}
