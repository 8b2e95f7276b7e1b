//! Purges of stored replies and of running executions.

use super::{
    streaming::{send, streaming},
    *,
};
use crate::PurgeSelection;

const TAGGED: Headers = &[("cache-control", "max-age=60"), ("cache-tag", "photo-7")];

const SELECTIONS: [&str; 4] = [
    r#"{"urls": ["https://example.com/x"]}"#,
    r#"{"prefixes": ["/"]}"#,
    r#"{"tags": ["photo-7"]}"#,
    r#"{"functions": ["f"]}"#,
];

async fn purge_in(shared: &CachingInvoke, namespace: &str, json: &str) {
    let selection = PurgeSelection::from_json(json.as_bytes()).unwrap();
    shared.context.deps.purges.purge(&namespace.parse().unwrap(), selection).await.unwrap();
}

async fn purge(shared: &CachingInvoke, json: &str) {
    purge_in(shared, "default", json).await;
}

#[tokio::test(start_paused = true)]
async fn a_purge_drops_only_the_matching_replies_of_its_namespace() {
    for selection in SELECTIONS {
        let shared = shared(&FakeFunction::slow(TAGGED));
        fetch(&shared, &cached(), &[]).await;
        purge_in(&shared, "other", selection).await;
        purge(&shared, r#"{"urls": ["/y"], "prefixes": ["/y"], "tags": ["photo-8"], "functions": ["g"]}"#).await;
        assert_eq!(fetch(&shared, &cached(), &[]).await.2, "reply 1");

        purge(&shared, selection).await;
        for _ in 0..2 {
            assert_eq!(fetch(&shared, &cached(), &[]).await.2, "reply 2", "{selection}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_is_found_by_the_url_of_its_client() {
    let rewritten = SharingOptions { client_path: Some("/public?a=1".parse().unwrap()), ..cached() };
    let proxied: Headers = &[("x-forwarded-host", "www.example:8443"), ("x-forwarded-prefix", "/app")];
    for (sharing, headers, url) in [
        (rewritten, &[][..], "https://example.com/public?a=1"),
        (SharingOptions { is_for_any_host: true, ..cached() }, &[], "https://other.example/x"),
        (cached(), proxied, "https://www.example/app/x"),
    ] {
        let shared = shared(&FakeFunction::slow(TAGGED));
        fetch(&shared, &sharing, headers).await;
        purge(&shared, &format!(r#"{{"urls": ["{url}"]}}"#)).await;
        assert_eq!(fetch(&shared, &sharing, headers).await.2, "reply 2", "{url}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_execution_is_neither_stored_nor_given_to_later_calls() {
    for (selection, sharing) in SELECTIONS.into_iter().flat_map(|one| [(one, cached()), (one, coalesced())]) {
        let function = FakeFunction::slow(TAGGED);
        let shared = shared(&function);
        let earlier = [0, 1].map(|_| spawn_call(&shared, call(&sharing, &[])));
        sleep(Duration::from_millis(50)).await;
        purge(&shared, selection).await;

        let later = fetch_many(&shared, &sharing, 10).await;
        assert!(later.iter().all(|outcome| outcome.as_ref().unwrap().2 == "reply 2"), "{selection}: {later:?}");
        for call in earlier {
            assert_eq!(read(call.await.unwrap().unwrap()).await.2, "reply 1");
        }
        assert_eq!(function.calls(), 2, "{selection}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_is_purged_while_it_streams_gets_no_further_readers() {
    let (function, mut bodies) = streaming(TAGGED, Some(3));
    let shared = shared(&function);
    let _leader = spawn_call(&shared, call(&cached(), &[]));
    let old = bodies.recv().await.unwrap();
    send(&old, "o").await;
    purge(&shared, SELECTIONS[2]).await;

    let later = spawn_call(&shared, call(&cached(), &[]));
    send(&bodies.recv().await.unwrap(), "new").await;
    assert_eq!(read(later.await.unwrap().unwrap()).await.2, "new");
    send(&old, "ld").await;
    drop(old);
    settle().await;
    assert_eq!(fetch(&shared, &cached(), &[]).await.2, "new");
}

#[tokio::test(start_paused = true)]
async fn a_purged_reply_does_not_cover_a_failure() {
    let function = FakeFunction::new(|index, _| async move {
        sleep(Duration::from_millis(100)).await;
        Ok(response(if index == 1 { 200 } else { 500 }, &[("cache-control", "max-age=1, stale-if-error=60")], ""))
    });
    let shared = shared(&function);
    fetch(&shared, &cached(), &[]).await;
    sleep(Duration::from_secs(2)).await;
    let validating = spawn_call(&shared, call(&cached(), &[]));
    settle().await;
    purge(&shared, SELECTIONS[0]).await;
    assert_eq!(read(validating.await.unwrap().unwrap()).await.0, 500);
}
