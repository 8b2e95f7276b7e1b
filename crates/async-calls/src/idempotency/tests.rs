use std::sync::Arc;

use http::Request;
use onrush_catalog::CatalogStore as _;
use onrush_invoke::Body;
use onrush_kv::{KeyValueStore as _, fake::FakeKeyValueStore};

use super::*;
use crate::{
    CallOptions, Config, NewCall,
    fake::{catalog_with, queue},
};

/// Without a caller, the rows are those that a build before cluster version 10 writes.
async fn send(queue: &CallQueue, key: &str, caller: Option<&str>) -> (InvocationId, bool) {
    try_send(queue, key, caller).await.unwrap()
}

async fn try_send(queue: &CallQueue, key: &str, caller: Option<&str>) -> Result<(InvocationId, bool), CodedError> {
    let caller = caller.map(str::to_owned);
    let options = CallOptions { idempotency_key: Some(key.to_owned()), caller, ..CallOptions::default() };
    let request = Request::post("http://mail/").body(Body::empty()).unwrap();
    let new = NewCall { id: InvocationId::new(), function: "mail".parse().unwrap(), request, event: None, options };
    queue.accept_with_ownership(new).await
}

#[tokio::test]
async fn a_retry_across_the_upgrade_does_not_run_twice_and_shows_no_reply_of_unknown_origin() {
    let keys = Arc::new(FakeKeyValueStore::default());
    let queue = queue(Config::default(), &keys, catalog_with(&["mail.default"]).await.watch());

    let (of_old_build, _) = send(&queue, "a", None).await;
    assert_eq!(send(&queue, "a", Some("ann")).await, (of_old_build, false));

    // At cluster version 9, release 0.3.0 also wrote the shared row, and one that says that its caller is known.
    let (of_ann, _) = send(&queue, "b", Some("ann")).await;
    let function = FunctionName::new("default".parse().unwrap(), "mail".parse().unwrap());
    let key = IdempotencyKey::of_call(&function, "b", Duration::MAX).of_caller("ann");
    let own = keys.get(&queue.store, std::slice::from_ref(&key.row), Consistency::Fresh).await.unwrap();
    let set = Change::Set { value: own[0].as_ref().unwrap().value.clone(), expires_ms: None };
    let rows = [key.owned_row(), key.shared_row].map(|row| Write::new(row.unwrap(), set.clone()));
    keys.write(&queue.store, rows.into()).await.unwrap();
    assert_eq!(send(&queue, "b", Some("ann")).await, (of_ann, true));
    assert_eq!(try_send(&queue, "b", Some("bob")).await.unwrap_err().code, Code::Conflict);

    let (of_ann, _) = send(&queue, "c", Some("ann")).await;
    assert_eq!(send(&queue, "c", Some("ann")).await, (of_ann, true));
    assert_ne!(send(&queue, "c", Some("bob")).await.0, of_ann);
}
