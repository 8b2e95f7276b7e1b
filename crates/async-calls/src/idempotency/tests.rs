use std::sync::Arc;

use http::Request;
use onrush_catalog::{CatalogStore as _, Command, fake::FakeStore};
use onrush_invoke::Body;
use onrush_kv::fake::FakeKeyValueStore;
use onrush_types::ClusterVersion;

use super::*;
use crate::{
    CallOptions, Config, NewCall,
    fake::{catalog_with, commit, deploy, queue},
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
    let earlier = FakeStore::new();
    commit(&earlier, Command::SetLevel { level: ClusterVersion(9), held: true }).await;
    deploy(&earlier, "mail.default").await;
    let before = queue(Config::default(), &keys, earlier.watch());
    let after = queue(Config::default(), &keys, catalog_with(&["mail.default"]).await.watch());

    let (of_old_build, _) = send(&before, "a", None).await;
    assert_eq!(send(&before, "a", Some("ann")).await, (of_old_build, false));
    assert_eq!(send(&after, "a", Some("ann")).await, (of_old_build, false));

    let (of_ann, _) = send(&before, "b", Some("ann")).await;
    assert_eq!(send(&before, "b", None).await.0, of_ann, "the retry reaches an old build");
    assert_eq!(send(&after, "b", Some("ann")).await, (of_ann, true));
    for queue in [&before, &after] {
        assert_eq!(try_send(queue, "b", Some("bob")).await.unwrap_err().code, Code::Conflict);
    }

    let (of_ann, _) = send(&after, "c", Some("ann")).await;
    assert_eq!(send(&before, "c", Some("ann")).await, (of_ann, true), "a node that lags");
    assert_ne!(send(&after, "c", Some("bob")).await.0, of_ann);
}
