use http::Request;
use onrush_catalog::{CatalogStore as _, Command, Proposal, fake::FakeStore};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_types::{ArtifactRef, Digest, FunctionName, FunctionSpec, RequestId, RuntimeKind};

use super::*;
use crate::{CallOptions, NewCall, fake::queue, record::StoredRequest, rows::request_key};

async fn new_queue(config: Config) -> (Arc<CallQueue>, Arc<FakeKeyValueStore>) {
    let keys = Arc::new(FakeKeyValueStore::default());
    let catalog = FakeStore::new();
    let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
    let name = FunctionName::new("default".parse().unwrap(), "mail".parse().unwrap());
    let spec = FunctionSpec::new(RuntimeKind::Wasm, artifact);
    let command = Command::PutFunction { name, spec, expected: None };
    let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
    catalog.commit(proposal, Duration::from_secs(1)).await.unwrap();
    (queue(config, &keys, catalog.watch()), keys)
}

fn call(function: &str, body: Vec<u8>, options: CallOptions) -> NewCall {
    let request = Request::post("http://mail/").header("authorization", "x").body(Body::whole(body)).unwrap();
    NewCall { id: InvocationId::new(), function: function.parse().unwrap(), request, event: None, options }
}

fn with_key(key: &str) -> CallOptions {
    CallOptions { idempotency_key: Some(key.to_owned()), ..CallOptions::default() }
}

async fn stored_request(keys: &FakeKeyValueStore, id: InvocationId) -> StoredRequest {
    let found = keys.get(&calls_store(), &[request_key(id)], Consistency::Fresh).await.unwrap();
    StoredRequest::decode(&found[0].as_ref().unwrap().value).unwrap()
}

#[tokio::test]
async fn repeating_a_request_with_its_key_returns_the_first_call() {
    let (queue, _) = new_queue(Config::default()).await;
    let first = queue.accept(call("mail", vec![1], with_key("a"))).await.unwrap();
    assert_eq!(queue.accept(call("mail", vec![1], with_key("a"))).await, Ok(first));
    assert_ne!(queue.accept(call("mail", vec![1], with_key("b"))).await, Ok(first));
    let other = queue.accept(call("mail", vec![2], with_key("a"))).await.unwrap_err();
    assert!(other.code == Code::Conflict && other.why.contains("idempotency-key"), "{other}");
    assert_eq!(queue.list(None, 10).await.unwrap().0.len(), 2);
}

#[tokio::test]
async fn a_request_can_be_repeated_through_another_node() {
    let (queue, _) = new_queue(Config::default()).await;
    let call_at = |uri: &str| {
        let mut new = call("mail", vec![1], with_key("a"));
        *new.request.uri_mut() = uri.parse().unwrap();
        new
    };
    let first = queue.accept(call_at("http://node-1:8080/a?b")).await.unwrap();
    assert_eq!(queue.accept(call_at("http://node-2:8080/a?b")).await, Ok(first));
    assert_eq!(queue.accept(call_at("http://node-1:8080/a?c")).await.unwrap_err().code, Code::Conflict);
}

#[tokio::test]
async fn a_call_keeps_its_large_body_although_its_client_got_no_answer() {
    let (queue, keys) = new_queue(Config::default()).await;
    let body = vec![7; 200 << 10];
    keys.set_losing_answers(true);
    let unknown = queue.accept(call("mail", body.clone(), with_key("a"))).await.unwrap_err();
    assert_eq!(unknown.code, Code::OutcomeUnknown);
    keys.set_losing_answers(false);
    let id = queue.accept(call("mail", body.clone(), with_key("a"))).await.unwrap();
    let stored = queue.read_body(&stored_request(&keys, id).await.body).await.unwrap();
    assert_eq!(stored.collect(1 << 20).await.unwrap(), body);
}

#[tokio::test]
async fn calls_that_can_never_run_are_refused() {
    let (queue, _) = new_queue(Config { max_body: bytesize::ByteSize::kib(100), ..Config::default() }).await;
    let forbidden = std::net::TcpListener::bind("127.0.0.2:0").unwrap();
    let url = format!("http://{}/", forbidden.local_addr().unwrap());
    let private = CallOptions { callback: Some(url), ..CallOptions::default() };
    for (call, code) in [
        (call("gone", vec![], CallOptions::default()), Code::NotFound),
        (call("mail@7", vec![], CallOptions::default()), Code::NotFound),
        (call("mail", vec![0; 200 << 10], CallOptions::default()), Code::TooLarge),
        (call("mail", vec![], private), Code::BadRequest),
    ] {
        assert_eq!(queue.accept(call).await.unwrap_err().code, code);
    }
    assert!(queue.list(None, 10).await.unwrap().0.is_empty());
}

#[tokio::test]
async fn without_a_majority_nothing_is_accepted() {
    let (queue, keys) = new_queue(Config::default()).await;
    keys.set_down(true);
    let refused = queue.accept(call("mail", vec![], CallOptions::default())).await.unwrap_err();
    assert_eq!(refused.code, Code::Unavailable);
}

#[tokio::test]
async fn a_function_with_too_many_calls_is_refused() {
    let (queue, _) = new_queue(Config { waiting: Some(2), ..Config::default() }).await;
    for _ in 0..2 {
        queue.accept(call("mail", vec![], CallOptions::default())).await.unwrap();
    }
    let refused = queue.accept(call("mail", vec![], CallOptions::default())).await.unwrap_err();
    assert!(refused.code == Code::RateLimited && refused.why.contains("[tune.calls] waiting"), "{refused}");
}

#[tokio::test]
async fn credentials_are_not_stored() {
    let (queue, keys) = new_queue(Config::default()).await;
    let id = queue.accept(call("mail", vec![], CallOptions::default())).await.unwrap();
    let request = stored_request(&keys, id).await;
    assert!(request.headers.is_empty(), "{request:?}");
}
