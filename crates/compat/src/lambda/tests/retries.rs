//! SDKs give up on slow requests, and send them again with the same id.

use onrush_catalog::{CatalogStore as _, Command};
use onrush_types::{ClusterVersion, RequestId};

use super::*;

async fn ask_with_id(bench: &Bench, id: RequestId, line: &str, document: &Value) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path).header("amz-sdk-invocation-id", id.to_string());
    read(send(bench, request, document.to_string()).await).await
}

#[tokio::test]
async fn a_request_finishes_all_its_steps_after_its_client_has_gone() {
    let bench = bench();
    let mut document = hello();
    document["Publish"] = true.into();
    let line = format!("POST {FUNCTIONS}");
    let mut create = Box::pin(ask(&bench, &line, document));
    assert!(futures::poll!(&mut create).is_pending());
    drop(create);
    bench.api.drained().await;

    let catalog = bench.store.watch().borrow().clone();
    let function = catalog.functions.values().next().expect("the function was not created");
    assert!(!function.annotations.is_empty() && !function.releases.is_empty(), "{function:?}");
}

#[tokio::test]
async fn a_retry_gets_its_first_reply_and_another_request_with_its_id_is_refused() {
    let bench = bench();
    commit(&bench, Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
    let (_, created) = ask(&bench, &format!("POST {FUNCTIONS}"), hello()).await;
    let update = format!("PUT {FUNCTIONS}/hello/code");
    let id = RequestId::new();
    let document = json!({ "ZipFile": package(b"2"), "RevisionId": created["RevisionId"] });
    let first = ask_with_id(&bench, id, &update, &document).await;
    assert_eq!(first.0, 200, "{first:?}");

    assert_eq!(ask(&bench, &update, json!({ "ZipFile": package(b"3") })).await.0, 200);
    assert_eq!(ask_with_id(&bench, id, &update, &document).await, first);
    assert_eq!(ask_with_id(&bench, id, &update, &json!({ "ZipFile": package(b"4") })).await.0, 409);

    let id = RequestId::new();
    for _ in 0..2 {
        assert_eq!(ask_with_id(&bench, id, &format!("DELETE {FUNCTIONS}/hello"), &json!({})).await.0, 204);
    }
}
