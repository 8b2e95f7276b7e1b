use onrush_catalog::{CatalogStore as _, Command};
use onrush_types::ClusterVersion;
use serde_json::{Value, json};

use crate::{
    rest::tests::{ask, json_of},
    testing::{Bench, bench, commit},
};

async fn post(bench: &Bench, path: &str, document: &Value) -> (u16, Value) {
    json_of(ask(bench, "POST", path, document.to_string()).await).await
}

async fn start() -> (Bench, Value) {
    let bench = bench();
    commit(&bench, Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
    let document = json!({
        "app": "store",
        "functions": { "web": { "digest": bench.artifacts.add(b"first").digest, "calls": ["absent"] } },
        "triggers": { "web": { "daily": { "schedule": { "cron": "0 7 * * *" } } } },
        "routes": { "home": { "path": "/", "function": "web" } },
        "workflows": { "order": { "steps": ["web"] } },
        "commit": "abc",
        "user": "ann",
    });
    (bench, document)
}

const RELEASES: &str = "/v1/namespaces/shop/releases";

#[tokio::test]
async fn a_release_is_previewed_made_and_rolled_back() {
    let (bench, mut document) = start().await;
    let revision = || bench.store.watch().borrow().revision;
    let before = revision();
    document["dry_run"] = json!(true);
    let (status, plan) = post(&bench, RELEASES, &document).await;
    assert_eq!((status, revision()), (200, before), "{plan}");
    assert_eq!(plan["changes"].as_array().unwrap().len(), 4, "{plan}");
    assert!(plan["warnings"][0].as_str().unwrap().contains("absent"), "{plan}");

    document["dry_run"] = json!(false);
    let (_, first) = post(&bench, RELEASES, &document).await;
    assert_eq!((&first["release"], &first["changes"]), (&json!(1), &plan["changes"]), "{first}");
    assert_eq!(post(&bench, RELEASES, &document).await.1["changed"], false);
    document["functions"]["web"]["digest"] = json!(bench.artifacts.add(b"second").digest);
    assert_eq!(post(&bench, RELEASES, &document).await.1["release"], 2);

    let rollback = "/v1/namespaces/shop/apps/store/rollback";
    let before = revision();
    assert_eq!(post(&bench, &format!("{rollback}?dry_run=true"), &json!({})).await.0, 200);
    assert_eq!(revision(), before);
    let (_, restored) = post(&bench, &format!("{rollback}?user=bob"), &json!({})).await;
    assert_eq!(restored["functions"][0]["digest"], first["functions"][0]["digest"], "{restored}");
    let (_, apps) = json_of(ask(&bench, "GET", "/v1/apps", "").await).await;
    let releases = &apps[0]["releases"];
    assert_eq!([&releases[0]["author"], &releases[2]["author"], &releases[2]["commit"]], ["bob", "ann", "abc"]);
}

#[tokio::test]
async fn an_invalid_part_is_named_and_nothing_changes() {
    let (bench, valid) = start().await;
    for (part, value, expected) in [
        ("functions", json!({ "web": { "digest": "x" } }), "functions.web: "),
        (
            "routes",
            json!({ "home": { "path": "/", "function": "web", "expected_revision": 1 } }),
            "routes.home: remove",
        ),
        ("routes", json!({ "home": { "path": "/", "function": "other" } }), "other"),
        ("triggers", json!({ "other": {} }), "triggers.other"),
        ("workflow", json!({}), "unknown field"),
    ] {
        let mut document = valid.clone();
        document[part] = value;
        let (status, error) = post(&bench, RELEASES, &document).await;
        assert!(status >= 400 && error["message"].as_str().unwrap().contains(expected), "{status} {error}");
    }
    assert!(bench.store.watch().borrow().functions.is_empty());
}

#[tokio::test]
async fn a_client_learns_what_to_upload_and_for_which_platform() {
    let bench = bench();
    let present = bench.artifacts.add(b"first");
    let absent = json!({ "digest": "00".repeat(32), "size": 1 });
    let (status, missing) = post(&bench, "/v1/missing-artifacts", &json!({ "artifacts": [present, absent] })).await;
    assert_eq!((status, missing), (200, json!({ "artifacts": [absent] })));

    let (_, platform) = json_of(ask(&bench, "GET", "/v1/platform", "").await).await;
    assert_eq!(platform["architecture"], onrush_image::host_architecture());
    assert_eq!(ask(&bench, "GET", "/v1/platform?runtime=cobol", "").await.status(), 400);
}

#[tokio::test]
async fn a_namespace_is_refused_to_a_second_project_unless_it_is_shared() {
    let (bench, mut document) = start().await;
    let claim = async |namespace: &str, claim: Value| {
        ask(&bench, "POST", &format!("/v1/namespaces/{namespace}/claims"), claim.to_string()).await.status().as_u16()
    };
    assert_eq!(claim("live", json!({ "app": "blog", "dry_run": true })).await, 204);
    assert_eq!(claim("live", json!({ "app": "store" })).await, 204);
    for second in [json!({ "app": "blog" }), json!({ "app": "blog", "dry_run": true }), json!({})] {
        assert_eq!(claim("live", second).await, 409);
    }
    assert_eq!(claim("live", json!({ "app": "blog", "shared": true })).await, 204);
    let (status, error) = post(&bench, "/v1/namespaces/live/apps/store/rollback", &json!({})).await;
    assert!(status == 409 && error["message"].as_str().unwrap().contains("no release yet"), "{error}");

    // A project without `app` owns a namespace before its first deploy, and keeps it when it grows or gets a name.
    for (project, status) in [
        (json!({ "functions": ["mail"] }), 204),
        (json!({ "functions": ["posts"] }), 409),
        (json!({ "functions": ["posts"], "app": "mail" }), 409),
        (json!({ "functions": ["jobs", "mail"] }), 204),
        (json!({ "functions": ["mail"], "app": "letters" }), 204),
        (json!({ "functions": ["mail"] }), 409),
    ] {
        assert_eq!(claim("test", project.clone()).await, status, "{project}");
    }

    // It is known by its functions and hosts.
    assert_eq!(claim("shop", json!({ "functions": ["web"], "hosts": ["store.test"] })).await, 204);
    document["app"] = Value::Null;
    document["routes"]["home"]["host"] = json!("store.test");
    assert_eq!(post(&bench, RELEASES, &document).await.0, 200);
    for (function, host, status) in
        [("posts", "store.test", 409), ("web", "blog.test", 409), ("web", "store.test", 204)]
    {
        assert_eq!(claim("shop", json!({ "app": "new", "functions": [function], "hosts": [host] })).await, status);
    }
}

#[tokio::test]
async fn triggers_that_are_set_alone_also_need_their_stream() {
    let (bench, document) = start().await;
    post(&bench, RELEASES, &document).await;
    let triggers = json!({ "triggers": { "orders": { "nats": { "stream": "ORDERS" } } } }).to_string();
    let set =
        async || ask(&bench, "PUT", "/v1/namespaces/shop/functions/web/triggers", triggers.clone()).await.status();

    assert_eq!(ask(&bench, "PUT", "/v1/namespaces/other/streams/ORDERS", "").await.status(), 204);
    assert_eq!(set().await, 409);
    assert_eq!(ask(&bench, "PUT", "/v1/namespaces/shop/streams/ORDERS", "").await.status(), 204);
    assert_eq!(set().await, 200);
    assert_eq!(ask(&bench, "DELETE", "/v1/namespaces/other/streams/ORDERS", "").await.status(), 204);
    let (_, grants) = json_of(ask(&bench, "GET", "/v1/streams", "").await).await;
    assert_eq!(grants, json!([{ "stream": "ORDERS", "namespace": "shop" }]));
}

#[tokio::test]
async fn a_function_does_not_inherit_the_log_of_a_removed_one() {
    const WEB: &str = "/v1/namespaces/shop/functions/web";
    let (bench, document) = start().await;
    let has_line = async || {
        let (_, text) = crate::testing::ask(&bench, "GET", &format!("{WEB}/logs"), None).await;
        text.contains("stdout")
    };
    post(&bench, RELEASES, &document).await;
    post(&bench, RELEASES, &json!({ "app": "store", "functions": {}, "prune": true })).await;
    assert!(has_line().await);
    post(&bench, RELEASES, &document).await;
    assert!(!has_line().await);
}
