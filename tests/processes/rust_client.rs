//! The Rust client and its example, against a private cluster of one node.

#[allow(dead_code, reason = "`main` only reads the arguments")]
#[path = "../../clients/rust/examples/tour.rs"]
mod tour;

use std::{fs, path::Path, time::Duration};

use onrush_client::{
    ApiClient, ClientOptions, Code, KeyOptions, ObjectOptions, post,
    v1::{FunctionSpec, HttpHeader, set_key_request::Condition},
};
use onrush_tests::{
    cluster::{Member, TIMEOUT},
    guests::component,
    private::{member, onrush, start},
};

use crate::EXE;

/// Starts a cluster. Returns its node, and options with the admin token.
async fn start_node(root: &Path) -> (Member, ClientOptions) {
    let mut node = member(EXE, "n1", root);
    let seeds = [node.peer()];
    start(&mut node, &seeds, None);
    node.running().ready(TIMEOUT).await;
    let token = fs::read_to_string(node.dir().join("admin-token")).unwrap();
    let options = ClientOptions { token: Some(token), ..ClientOptions::new(node.api()) };
    (node, options)
}

fn read_echo() -> Vec<u8> {
    fs::read(component("echo")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_runs() {
    let root = tempfile::tempdir().unwrap();
    let (_node, options) = start_node(root.path()).await;
    let client = ApiClient::connect(&options).await.unwrap();
    tour::run(&client, read_echo()).await.unwrap();
    let replies = client.objects("example").unwrap();
    let listed = replies.list("replies/").await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(replies.get(&listed[0].key).await.unwrap().text().await.unwrap(), "hello again");
    assert_eq!(client.keys("example").unwrap().add("runs", 2, None).await.unwrap(), 3);
    let entries = [serde_json::json!({ "increment": "runs", "max": 4 })];
    for expected in [Some(vec![4.into()]), None] {
        assert_eq!(client.keys("example").unwrap().atomic(&entries).await.unwrap(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_are_called_and_a_token_limits_the_client() {
    let root = tempfile::tempdir().unwrap();
    let (node, options) = start_node(root.path()).await;
    let client = ApiClient::connect(&options).await.unwrap();
    assert!(client.deploy("echo.shop", read_echo(), FunctionSpec::default()).await.unwrap().changed);
    assert_eq!(client.list(Some("shop")).await.unwrap()[0].name, "echo");
    assert!(client.list(Some("default")).await.unwrap().is_empty());
    assert_eq!(client.invoke(post("echo.shop@1", "ping")).await.unwrap().body, "ping");
    assert_eq!(client.invoke(post("echo", "")).await.unwrap_err().code(), Code::NotFound);

    let mut delayed = post("echo.shop", "later");
    delayed.headers.push(HttpHeader { name: "x-onrush-delay".to_owned(), value: "10m".into() });
    let call = client.invoke_async(delayed).await.unwrap();
    assert!(client.result(&call, Duration::from_millis(50)).await.unwrap().reply.is_none());
    assert_eq!(client.cancel(&call).await.unwrap().state, "cancelled");

    let admin = options.token.as_deref().unwrap().trim();
    let token = onrush(&node, admin, &["token", "create", "reader", "--allow", "*:read"]).await.success();
    let reading = ClientOptions { api: node.api(), token: Some(token), ca: Some(node.dir().join("ca.pem")) };
    let reader = ApiClient::connect(&reading).await.unwrap();
    assert_eq!(reader.describe("echo.shop").await.unwrap().versions.len(), 1);
    assert_eq!(reader.remove("echo.shop").await.unwrap_err().code(), Code::Forbidden);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_objects_are_stored_listed_and_deleted() {
    const KEY: &str = "a b/ü?#%";
    let root = tempfile::tempdir().unwrap();
    let (_node, options) = start_node(root.path()).await;
    let client = ApiClient::connect(&options).await.unwrap();

    let keys = client.keys("sessions.shop").unwrap();
    let revision = keys.put(KEY, "cart", KeyOptions::default()).await.unwrap();
    assert_eq!(keys.get(KEY).await.unwrap().unwrap().revision, revision);
    let if_absent = KeyOptions { ttl: None, condition: Some(Condition::IfAbsent(true)) };
    assert_eq!(keys.put(KEY, "other", if_absent).await.unwrap_err().code(), Code::Conflict);
    assert_eq!(keys.list("a ").await.unwrap()[0].key, KEY);
    keys.delete(KEY).await.unwrap();
    assert!(keys.get(KEY).await.unwrap().is_none());

    let objects = client.objects("photos.shop").unwrap();
    let digest = objects.put(KEY, "pixels", ObjectOptions::default()).await.unwrap();
    let listed = objects.list("a ").await.unwrap();
    assert_eq!((listed[0].key.as_str(), &listed[0].digest), (KEY, &digest));
    objects.delete(KEY).await.unwrap();
    assert_eq!(objects.get(KEY).await.unwrap_err().code(), Code::NotFound);
}
