use axum::body::Body;
use onrush_catalog::Command;
use onrush_types::{NodeId, Roles};
use tower::ServiceExt as _;

use super::*;
use crate::{
    Config,
    testing::{Bench, bench, bench_with, commit, private_bench, token},
};

/// Whether a request with these headers, written as `name=value ...`, may drain a node.
async fn may_drain(bench: &Bench, headers: &str, credentials: Option<&str>) -> bool {
    let pairs = headers.split(' ').filter_map(|pair| pair.split_once('='));
    let pairs = pairs.chain(credentials.map(|credentials| ("authorization", credentials)));
    let request = Request::post("/v1/nodes/1/drain");
    let request = pairs.fold(request, |request, (name, value)| request.header(name, value));
    let response = bench.api.router().unwrap().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    assert!([200, 403].contains(&response.status().as_u16()), "{headers}: {}", response.status());
    response.status() == 200
}

#[tokio::test]
async fn pages_of_other_origins_change_no_cluster() {
    let private = private_bench();
    let admin = format!("Bearer {}", token(&private, "admin", &["*:admin"]).await);
    let insecure = bench();
    for headers in [
        "host=node.test:7070 origin=http://other.test",
        "host=10.0.0.1:7070 origin=http://10.0.0.2:7070",
        // A function's page on the gateway of the same host.
        "host=node1:7070 origin=http://node1:8080",
        "host=node1:7070 origin=http://node1",
        "host=node1:7070 origin=null",
        "host=node1:7070 origin=null sec-fetch-site=same-origin",
        "host=localhost:7070 origin=http://localhost:7070 sec-fetch-site=same-site",
        "host=node1:7070 origin=chrome-extension://node1:7070",
        "origin=http://node1:7070",
    ] {
        assert!(!may_drain(&insecure, headers, None).await, "{headers}");
        assert!(!may_drain(&private, headers, Some(&admin)).await, "{headers}");
    }
}

#[tokio::test]
async fn a_name_that_another_site_points_at_the_node_changes_no_cluster() {
    let bench = bench();
    for headers in [
        "host=other.test:7070 origin=http://other.test:7070",
        "host=other.test:7070 origin=http://other.test:7070 sec-fetch-site=same-origin",
        "host=other.test:7070 origin=http://other.test:7070 x-forwarded-host=localhost:7070",
        // A form of an HTTPS page that is sent to plain HTTP.
        "host=other.test:7070 origin=https://other.test:7070",
        "host=localhost.other.test origin=http://localhost.other.test",
        "host=10.0.0.1.other.test origin=http://10.0.0.1.other.test",
    ] {
        assert!(!may_drain(&bench, headers, None).await, "{headers}");
    }
}

#[tokio::test]
async fn programs_use_any_name_and_the_dashboard_those_of_the_cluster() {
    let listed = PageOrigin::try_from("http://Onrush.example.com/".to_owned()).unwrap();
    let bench = bench_with(Config { allowed_origins: vec![listed], ..Config::default() });
    let peer = "node2.example.com:7071".to_owned();
    let name = "node2".parse().unwrap();
    commit(&bench, Command::AllocateNode { name, peer, roles: Roles::default(), token: None }).await;
    assert!(bench.api.catalog(false).await.unwrap().nodes.contains_key(&NodeId(2)));
    for headers in [
        "host=any.example.com:7070",
        "host=any.example.com:7070 sec-fetch-mode=cors",
        "host=10.0.0.1:7070 origin=http://10.0.0.1:7070",
        "host=[fd00::1]:7070 origin=http://[fd00::1]:7070",
        "host=NODE1:7070 origin=http://node1:7070",
        "host=node2.example.com:7070 origin=http://node2.example.com:7070",
        // Behind proxies.
        "host=127.0.0.1:7070 origin=http://proxy x-forwarded-host=proxy",
        "host=127.0.0.1:7070 origin=http://onrush.example.com",
        "host=127.0.0.1:7070 origin=https://any.example.com sec-fetch-site=same-origin",
    ] {
        assert!(may_drain(&bench, headers, None).await, "{headers}");
    }

    let private = private_bench();
    let admin = format!("Bearer {}", token(&private, "admin", &["*:admin"]).await);
    assert!(may_drain(&private, "host=any.example.com origin=https://any.example.com", Some(&admin)).await);
}

#[test]
fn an_origin_has_a_scheme_and_no_path() {
    for text in ["onrush.example.com", "*", "http://*.example.com", "http://example.com/ui/", "ftp://example.com"] {
        assert!(PageOrigin::try_from(text.to_owned()).is_err(), "{text}");
    }
}

#[tokio::test]
async fn a_grpc_client_gets_the_reason_why_its_host_is_refused() {
    let bench = bench_with(Config { allowed_hosts: vec!["api.test".to_owned()], ..Config::default() });
    let request = Request::post("http://127.0.0.1/grpc.health.v1.Health/Check");
    let request = request.header("content-type", "application/grpc").body(Body::empty()).unwrap();
    let response = bench.api.router().unwrap().oneshot(request).await.unwrap();
    let status = tonic::Status::from_header_map(response.headers()).unwrap();
    assert_eq!(status.code(), tonic::Code::PermissionDenied);
    assert!(status.message().contains("expected api.test ([tune.api] allowed-hosts)"), "{status}");
}
