//! Webhooks: the signature decides, and a repeated delivery starts no second call.

use http_body_util::Full;
use onrush_catalog::Command;
use onrush_trust::Authenticator;
use onrush_types::{EncryptedValue, FunctionName, KeyId, Label, SecretName};
use serde_json::json;

use super::harness::{TestGateway, TestResponse, echo, start_private_gateway};
use crate::Config;

/// That of the example in GitHub's documentation.
const SIGNATURE: &str = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";

/// A private cluster, whose function `hello` has the webhook `pushed`.
async fn start() -> TestGateway {
    let gateway = start_private_gateway(Some(Authenticator::new(None).into()), Config::default(), echo).await;
    let label = |text: &str| text.parse::<Label>().unwrap();
    let value = EncryptedValue { key: KeyId(1), bytes: vec![7; 50].into() };
    gateway.commit(Command::SetSecret { name: SecretName::new(label("default"), label("github")), value }).await;
    let webhook = json!({ "webhook": { "secret": "github", "format": "github" }, "path": "/push" });
    let triggers = [(label("pushed"), serde_json::from_value(webhook).unwrap())].into();
    let name = FunctionName::new(label("default"), label("hello"));
    gateway.commit(Command::SetTriggers { name, triggers }).await;
    gateway
}

async fn deliver(gateway: &TestGateway, path: &str, id: &str, body: &'static str) -> TestResponse {
    let request = gateway.request("POST", path).header("x-hub-signature-256", SIGNATURE);
    let request = request.header("x-github-delivery", id).header("x-onrush-trigger", "forged");
    gateway.send(request.body(Full::from(body)).unwrap()).await
}

#[tokio::test]
async fn each_signed_delivery_becomes_one_call_without_a_token() {
    let gateway = start().await;
    let first = deliver(&gateway, "/webhook/pushed", "1", "Hello, World!").await;
    assert_eq!(first.status, 202, "{:?}", first.body);
    let repeated = deliver(&gateway, "/webhook/pushed.default", "1", "Hello, World!").await;
    assert_eq!((repeated.status.as_u16(), repeated.header("x-call-id")), (202, first.header("x-call-id")));
    let other = deliver(&gateway, "/webhook/pushed", "2", "Hello, World!").await;
    assert_ne!(other.header("x-call-id"), first.header("x-call-id"));
    let (calls, _) = gateway.queue.as_ref().unwrap().list(None, 0).await.unwrap();
    assert_eq!(calls.len(), 2);
}

#[tokio::test]
async fn a_delivery_with_a_wrong_checksum_is_refused() {
    let gateway = start().await;
    let request = gateway.request("POST", "/webhook/pushed").header("x-hub-signature-256", SIGNATURE);
    let request = request.header("x-github-delivery", "1").header("x-amz-checksum-crc32", "AAAAAA==");
    let refused = gateway.send(request.body(Full::from("Hello, World!")).unwrap()).await;
    assert!(refused.status == 400 && refused.json()["message"].as_str().unwrap().contains("does not match"));
}

#[tokio::test]
async fn altered_and_unsigned_requests_are_refused() {
    let gateway = start().await;
    let altered = deliver(&gateway, "/webhook/pushed", "1", "Hello, World?").await;
    assert_eq!(altered.status, 401);
    assert!(altered.json()["message"].as_str().unwrap().contains("does not match"), "{:?}", altered.body);
    assert_eq!(gateway.post("/webhook/pushed", "Hello, World!").await.status, 401);
    assert_eq!(deliver(&gateway, "/webhook/other", "1", "Hello, World!").await.status, 404);
    assert!(gateway.queue.as_ref().unwrap().list(None, 0).await.unwrap().0.is_empty());
}

#[tokio::test]
async fn routes_keep_the_paths_without_a_webhook() {
    let gateway = start().await;
    let route = json!({ "path": "/webhook/{name}", "function": "hello", "filters": [{ "use": "public" }] });
    gateway.set_route("own", route).await;
    assert_eq!(gateway.post("/webhook/own", "hi").await.status, 200);
    assert_eq!(gateway.post("/webhook/pushed", "hi").await.status, 401);
}

#[tokio::test]
async fn the_query_and_the_depth_of_a_delivery_reach_its_call() {
    let gateway = start().await;
    let deliver = async |query: &str| {
        let request =
            gateway.request("POST", &format!("/webhook/pushed?{query}")).header("x-hub-signature-256", SIGNATURE);
        let request = request.header("x-github-delivery", "1").header("x-onrush-depth", "3");
        gateway.send(request.body(Full::from("Hello, World!")).unwrap()).await.status
    };
    assert_eq!([deliver("a=1").await, deliver("a=1").await, deliver("a=2").await], [202, 202, 409]);
    assert_eq!(gateway.queue.as_ref().unwrap().list(None, 0).await.unwrap().0[0].1.depth, 3);
}
