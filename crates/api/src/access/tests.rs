use std::{sync::atomic::Ordering, time::Duration};

use axum::{
    body::{Body, to_bytes},
    routing,
};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use onrush_catalog::{CatalogStore as _, Command, Proposal, TokenRecord};
use onrush_server::Unauthenticated;
use onrush_types::{ArtifactRef, Code, FunctionName, FunctionSpec, RequestId, RuntimeKind};
use tokio::time::{Instant, timeout};
use tower::ServiceExt as _;

use crate::{
    Config,
    access::as_platform,
    frontend::{Frontends, SignedApi},
    state::anonymous::{MAX_CONCURRENT, MAX_DURATION},
    testing::{Bench, answer, ask, commit, private_bench, token},
};

#[tokio::test]
async fn unknown_paths_require_a_token() {
    assert_eq!(ask(&private_bench(), "GET", "/unknown", None).await.0, 401);
}

#[tokio::test]
async fn a_token_shows_its_own_namespaces_until_it_is_revoked() {
    let bench = private_bench();
    let admin = format!("Bearer {}", token(&bench, "admin", &["*:admin"]).await);
    let reader = token(&bench, "reader", &["shop:read"]).await;
    assert_eq!(ask(&bench, "GET", "/v1/functions", Some(&format!("Bearer {reader}"))).await, (200, "[]".to_owned()));
    assert_eq!(ask(&bench, "GET", "/v1/namespaces/default/functions", Some(&admin)).await.0, 200);
    let basic = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, format!("admin:{reader}"));
    assert_eq!(ask(&bench, "GET", "/v1/cluster", Some(&format!("Basic {basic}"))).await.0, 200);
    let mut forged = reader.clone();
    forged.replace_range(20..21, if &reader[20..21] == "A" { "B" } else { "A" });
    assert_eq!(ask(&bench, "GET", "/v1/cluster", Some(&format!("Bearer {forged}"))).await.0, 401);
    assert_eq!(ask(&bench, "GET", "/v1/cluster", Some("Bearer nonsense")).await.0, 401);
    commit(&bench, Command::RemoveToken { name: "reader".parse().unwrap() }).await;
    assert_eq!(ask(&bench, "GET", "/v1/cluster", Some(&format!("Bearer {reader}"))).await.0, 401);
}

#[tokio::test]
async fn a_token_that_another_node_has_just_created_is_accepted() {
    let creator = private_bench();
    let credentials = format!("Bearer {}", token(&creator, "new", &["*:read"]).await);
    let TokenRecord { name, hash, grant, .. } =
        (**creator.store.watch().borrow().tokens.values().next().unwrap()).clone();
    let command = Command::AddToken { name, hash, grant, life_ms: 60_000, rate: None };

    let lagging = private_bench();
    lagging.store.commit_elsewhere(Proposal { request: RequestId::new(), at_ms: 0, command });
    assert_eq!(ask(&lagging, "GET", "/v1/cluster", Some(&credentials)).await.0, 200);
}

#[tokio::test]
async fn a_token_that_was_accepted_by_an_outdated_catalog_changes_nothing() {
    let bench = private_bench();
    token(&bench, "admin", &["*:admin"]).await;
    token(&bench, "reader", &["*:read"]).await;
    let former = format!("Bearer {}", token(&bench, "former", &["*:admin"]).await);
    let request = Request::builder().header("authorization", former).body(()).unwrap();
    let caller = bench.api.find_caller(request.headers(), request.uri()).await.unwrap();
    commit(&bench, Command::RemoveToken { name: "former".parse().unwrap() }).await;

    let change = super::CALLER.scope(caller, bench.api.revoke_token("reader".parse().unwrap(), RequestId::new()));
    assert_eq!(change.await.err().map(|error| error.code), Some(Code::Unauthenticated));
}

#[tokio::test]
async fn the_last_administrator_token_cannot_be_revoked() {
    let bench = private_bench();
    token(&bench, "admin", &["*:admin"]).await;
    token(&bench, "reader", &["*:read"]).await;
    let revoke = async |name: &str| {
        as_platform(bench.api.revoke_token(name.parse().unwrap(), RequestId::new())).await.map_err(|error| error.code)
    };
    assert_eq!(revoke("admin").await.err(), Some(Code::Conflict));
    assert!(revoke("reader").await.is_ok());
    token(&bench, "second", &["*:admin"]).await;
    assert!(revoke("admin").await.is_ok());
    assert_eq!(revoke("second").await.err(), Some(Code::Conflict));
}

#[tokio::test]
async fn a_token_that_reads_nowhere_gets_an_error_instead_of_an_empty_list() {
    let bench = private_bench();
    let site = format!("Bearer {}", token(&bench, "site", &["default:invoke"]).await);
    let (status, body) = ask(&bench, "GET", "/v1/functions", Some(&site)).await;
    assert!(status == 403 && body.contains("read in no namespace"), "{status} {body}");
}

/// Deploys the function `hello` in a namespace, or another version of it.
async fn put(bench: &Bench, namespace: &str, artifact: ArtifactRef) {
    let name = FunctionName::new(namespace.parse().unwrap(), "hello".parse().unwrap());
    let spec = FunctionSpec::new(RuntimeKind::Wasm, artifact);
    commit(bench, Command::PutFunction { name, spec, expected: None }).await;
}

#[tokio::test]
async fn code_can_be_downloaded_only_by_those_who_may_deploy_it() {
    let bench = private_bench();
    let artifact = bench.artifacts.add(b"the shop's");
    put(&bench, "shop", artifact).await;
    put(&bench, "shop", bench.artifacts.add(b"the shop's newest")).await;
    let digest = artifact.digest.to_string();
    let nothing = "0".repeat(64);
    let get = async |rule: &str, digest: &str| {
        let token = format!("Bearer {}", token(&bench, &rule.replace([':', '*'], "x"), &[rule]).await);
        ask(&bench, "GET", &format!("/v1/artifacts/{digest}"), Some(&token)).await
    };
    assert_eq!(get("shop:deploy", &digest).await, (200, "the shop's".to_owned()));
    assert_eq!(get("*:deploy", &digest).await.0, 200);
    assert_eq!(get("shop:read", &digest).await.0, 403);
    let hidden = get("other:deploy", &digest).await;
    assert_eq!(hidden.0, 404);
    assert_eq!(hidden.1.replace(&digest, &nothing), get("*:admin", &nothing).await.1);
}

/// The complete body of a stream that ends.
async fn whole(answer: Response<Body>) -> String {
    let bytes = timeout(Duration::from_secs(60), to_bytes(answer.into_body(), 1 << 20)).await.expect("it ends");
    String::from_utf8(bytes.unwrap().to_vec()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn streams_end_with_a_reason_when_the_token_does() {
    let bench = private_bench();
    put(&bench, "default", bench.artifacts.add(b"component")).await;
    let reader = format!("Bearer {}", token(&bench, "reader", &["default:logs"]).await);
    let auditor = format!("Bearer {}", token(&bench, "auditor", &["*:admin"]).await);
    let logs = "/v1/namespaces/default/functions/hello/logs?follow=true";
    let logs = answer(&bench, "GET", logs, Some(&reader)).await;
    let audit = answer(&bench, "GET", "/v1/audit?follow=true", Some(&auditor)).await;

    let revoked = commit(&bench, Command::RemoveToken { name: "auditor".parse().unwrap() });
    let (body, ()) = tokio::join!(whole(audit), revoked);
    assert!(body.contains(r#""code":"unauthenticated""#) && body.contains("was revoked"), "{body}");
    let expired = async { bench.clock.0.store(60_000, Ordering::SeqCst) };
    let (body, ()) = tokio::join!(whole(logs), expired);
    assert_eq!(body.lines().count(), 3, "existing lines come first: {body}");
    assert!(body.contains(r#""code":"unauthenticated""#) && body.contains("has expired"), "{body}");
}

#[tokio::test(start_paused = true)]
async fn anonymous_watchers_are_bounded_and_health_checks_always_succeed() {
    let bench = private_bench();
    let router = bench.api.router().unwrap();
    let health = async |method: &str| {
        let request = Request::post(format!("/grpc.health.v1.Health/{method}"));
        // An empty message.
        let request = request.header("content-type", "application/grpc").body(Body::from(vec![0_u8; 5])).unwrap();
        router.clone().oneshot(request).await.unwrap()
    };
    let status = async |answer: Response<Body>| {
        let whole = answer.into_body().collect().await.unwrap();
        whole.trailers().unwrap()["grpc-status"].to_str().unwrap().to_owned()
    };
    let began = Instant::now();
    let first = health("Watch").await;
    let mut others = Vec::new();
    for _ in 0..MAX_CONCURRENT {
        others.push(health("Watch").await);
    }
    assert_eq!(status(first).await, "4", "the newest request replaced it");
    assert_eq!(status(health("Check").await).await, "0");
    assert!(began.elapsed() < MAX_DURATION);
    assert_eq!(status(others.pop().unwrap()).await, "4");
    assert_eq!(began.elapsed().as_secs(), MAX_DURATION.as_secs());
}

#[tokio::test]
async fn responses_to_unauthenticated_clients_are_marked_for_the_server() {
    let bench = private_bench();
    let little = format!("Bearer {}", token(&bench, "little", &["elsewhere:read"]).await);
    for (path, credentials, stranger) in [
        ("/healthz", None, true),
        ("/v1/functions", None, true),
        ("/v1/functions", Some("Bearer nonsense"), true),
        ("/v1/functions", Some(little.as_str()), false),
        ("/v1/audit", Some(little.as_str()), false),
    ] {
        let answer = answer(&bench, "GET", path, credentials).await;
        assert_eq!(answer.extensions().get::<Unauthenticated>().is_some(), stranger, "{path} {credentials:?}");
    }
}

/// The API of a private cluster with a frontend for signed requests.
fn bench_with_signed_api(refusal: Option<&'static str>) -> Bench {
    let signed_api = SignedApi {
        handler: routing::any(async || "signed"),
        owns_path: |path| path.starts_with("/signed/"),
        is_signed: |_, headers| headers.get("authorization").is_some_and(|value| value == "TEST-SIGNATURE 123"),
        refusal,
    };
    Bench::new(Config::default(), Frontends { signed_api: Some(signed_api), ..Frontends::default() }, true)
}

#[tokio::test]
async fn signed_requests_are_passed_to_their_frontend() {
    let signature = Some("TEST-SIGNATURE 123");
    let bench = bench_with_signed_api(None);
    let response = answer(&bench, "GET", "/signed/path", signature).await;
    assert!(response.extensions().get::<Unauthenticated>().is_some(), "the frontend has not authenticated the client");
    assert_eq!(to_bytes(response.into_body(), 99).await.unwrap(), "signed");
    assert_eq!(ask(&bench, "GET", "/signed/path", None).await.0, 401);
    assert_eq!(ask(&bench, "GET", "/v1/functions", signature).await.0, 401, "the path of another API");
    let (status, why) = ask(&bench_with_signed_api(Some("no keys")), "GET", "/signed/path", signature).await;
    assert!(status == 401 && why.contains("no keys"), "{status} {why}");
}

#[tokio::test]
async fn a_401_says_how_to_authenticate() {
    let bench = private_bench();
    let ask = async |headers: &[(&str, &str)]| {
        let request =
            headers.iter().fold(Request::get("/v1/functions"), |request, (name, value)| request.header(*name, *value));
        let answer = bench.api.router().unwrap().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        let challenges =
            answer.headers().get_all("www-authenticate").iter().map(|value| value.to_str().unwrap().to_owned());
        (answer.status().as_u16(), challenges.collect::<Vec<_>>())
    };
    let bearer = r#"Bearer realm="onrush""#;
    let basic = r#"Basic realm="onrush""#;
    let invalid = r#"Bearer realm="onrush", error="invalid_token""#;
    assert_eq!(ask(&[]).await, (401, vec![bearer.to_owned(), basic.to_owned()]));
    assert_eq!(ask(&[("authorization", "Bearer nonsense")]).await, (401, vec![invalid.to_owned(), basic.to_owned()]));
    assert_eq!(ask(&[("sec-fetch-site", "none")]).await, (401, vec![bearer.to_owned()]), "a browser");
}
