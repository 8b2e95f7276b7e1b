use onrush_async_calls::{
    Config,
    fake::{FakeClock, queue},
    record::{CallRecord, StoredBody},
};
use onrush_catalog::{CatalogStore as _, Command, Proposal, fake::FakeStore};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_store_api::{conformance::check_object_store, fake::FakeObjectStore};
use onrush_types::{ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, Label, RequestId, RuntimeKind};

use super::*;

struct Bench {
    objects: Arc<FakeObjectStore>,
    observed: Arc<ObservedObjects>,
    queue: Arc<CallQueue>,
    keys: Arc<FakeKeyValueStore>,
}

fn label(text: &str) -> Label {
    text.parse().unwrap()
}

/// A function that is started by changes below `in/` of the store `photos.shop`.
async fn bench() -> Bench {
    bench_on(&["put", "delete"]).await
}

async fn bench_on(changes: &[&str]) -> Bench {
    let catalog = FakeStore::new();
    let name = FunctionName::new(label("shop"), label("thumbnail"));
    let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 });
    let trigger = json!({ "objects": { "store": "photos", "prefix": "in/", "on": changes } });
    let triggers = [(label("thumbnail"), serde_json::from_value(trigger).unwrap())].into();
    for command in
        [Command::PutFunction { name: name.clone(), spec, expected: None }, Command::SetTriggers { name, triggers }]
    {
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
        catalog.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
    }
    let keys = Arc::new(FakeKeyValueStore::default());
    let queue = queue(Config::default(), &keys, catalog.watch());
    let objects = Arc::new(FakeObjectStore::default());
    let clock = Arc::new(FakeClock::default());
    let observed = ObservedObjects::new(objects.clone(), Arc::clone(&queue), clock);
    Bench { objects, observed, queue, keys }
}

fn name(key: &str) -> ObjectName {
    ObjectName { store: StoreName::new(label("shop"), label("photos")), key: key.parse().unwrap() }
}

fn photo() -> NewObject {
    NewObject::new("image/png", Body::from("x"))
}

async fn calls(bench: &Bench) -> Vec<(InvocationId, CallRecord)> {
    bench.queue.list(None, 0).await.unwrap().0
}

async fn announce_deletion(observed: &ObservedObjects, key: &str) -> AnnouncedTriggers {
    let triggers = observed.find_triggers(&name(key), ObjectChange::Delete).await.unwrap();
    observed.announce(triggers, &name(key), ObjectChange::Delete).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn changes_below_the_prefix_start_the_function_once() {
    let bench = bench().await;
    bench.observed.put(&name("out/a"), photo()).await.unwrap();
    assert!(calls(&bench).await.is_empty());
    bench.observed.put(&name("in/a"), photo()).await.unwrap();
    assert!(bench.observed.put_if(&name("in/a"), photo(), &Preconditions::absent()).await.is_err());
    assert!(bench.observed.delete_if(&name("in/a"), &Preconditions::absent()).await.is_err());
    assert_eq!(calls(&bench).await.len(), 1, "a refused upload is not an event");
    assert_eq!(bench.observed.delete(&name("in/a")).await, Ok(true));
    assert_eq!(bench.observed.delete(&name("in/a")).await, Ok(false));
    let calls = calls(&bench).await;
    assert_eq!(calls.len(), 2);
    assert!(calls.iter().all(|(_, call)| call.function.to_string() == "thumbnail.shop"));
    let trigger = bench.observed.find_triggers(&name("in/a"), ObjectChange::Put).await.unwrap().remove(0);
    assert!(trigger.announcements().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_event_whose_node_has_failed_is_found_later() {
    let bench = bench().await;
    bench.observed.put(&name("other"), photo()).await.unwrap();
    for key in ["in/deleted", "in/kept"] {
        bench.objects.put(&name(key), photo()).await.unwrap();
        assert_eq!(announce_deletion(&bench.observed, key).await.len(), 1);
    }
    // The node ends here, before it has told anyone.
    bench.objects.delete(&name("in/deleted")).await.unwrap();
    let trigger = bench.observed.find_triggers(&name("in/a"), ObjectChange::Put).await.unwrap().remove(0);
    let follow = bench.observed.follow(&trigger);
    assert!(tokio::time::timeout(Duration::from_secs(25), follow).await.is_err());
    assert!(calls(&bench).await.is_empty(), "the node could still be at work");
    assert!(tokio::time::timeout(Duration::from_secs(60), bench.observed.follow(&trigger)).await.is_err());
    assert_eq!(calls(&bench).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn events_have_the_depth_of_their_change_even_if_they_are_found_later() {
    let bench = bench().await;
    let chained = bench.observed.at_depth(3).unwrap();
    chained.put(&name("in/a"), photo()).await.unwrap();
    chained.delete(&name("in/a")).await.unwrap();
    let failing = ObservedObjects { depth: 3, ..ObservedObjects::clone(&bench.observed) };
    announce_deletion(&failing, "in/b").await;
    let trigger = bench.observed.find_triggers(&name("in/a"), ObjectChange::Put).await.unwrap().remove(0);
    assert!(tokio::time::timeout(Duration::from_secs(60), bench.observed.follow(&trigger)).await.is_err());
    assert_eq!(calls(&bench).await.iter().map(|(_, call)| call.depth).collect::<Vec<_>>(), [3, 3, 3]);
}

#[tokio::test]
async fn an_event_that_cannot_be_stored_refuses_the_upload() {
    let bench = bench().await;
    bench.keys.set_down(true);
    assert!(bench.observed.put(&name("in/a"), photo()).await.is_err());
    assert_eq!(bench.objects.head(&name("in/a"), Consistency::Fresh).await, Ok(None));
    bench.observed.put(&name("out/a"), photo()).await.unwrap();
}

#[test]
fn the_parts_of_multipart_uploads_start_only_triggers_that_ask_for_them() {
    let observes = |prefix: &str, key| {
        let trigger = ObjectsSpec { store: "files".parse().unwrap(), prefix: prefix.to_owned(), on: Vec::new() };
        is_observed(&trigger, key, ObjectChange::Put)
    };
    assert!(observes("", "a") && observes("", "a/.multipart/1") && observes(".multipart/", ".multipart/id/1"));
    assert!(!observes("", ".multipart/id/1") && !observes(".", ".multipart/id/upload"));
}

#[tokio::test]
async fn observed_objects_conform() {
    check_object_store(&*bench().await.observed).await;
}

/// The kinds of the events so far, in their order.
async fn events(bench: &Bench) -> Vec<String> {
    let mut ids: Vec<_> = calls(bench).await.into_iter().map(|(id, _)| id).collect();
    ids.sort();
    let mut kinds = Vec::new();
    for id in ids {
        let request = bench.queue.find_request(id).await.unwrap().unwrap();
        let StoredBody::Inline(body) = request.body else { panic!("an event is small") };
        kinds.push(serde_json::from_slice::<Value>(&body).unwrap()["on"].as_str().unwrap().to_owned());
    }
    kinds
}

async fn recover_for_a_minute(bench: &Bench) {
    let trigger = bench.observed.find_triggers(&name("in/a"), ObjectChange::Delete).await.unwrap().remove(0);
    assert!(tokio::time::timeout(Duration::from_secs(60), bench.observed.follow(&trigger)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_has_not_happened_has_no_event_after_a_later_upload() {
    let bench = bench().await;
    bench.objects.put(&name("in/a"), photo()).await.unwrap();
    announce_deletion(&bench.observed, "in/a").await;
    recover_for_a_minute(&bench).await;

    bench.objects.set_time(u64::MAX);
    bench.observed.put(&name("in/a"), photo()).await.unwrap();
    recover_for_a_minute(&bench).await;
    assert_eq!(events(&bench).await, ["put"]);
}

#[tokio::test(start_paused = true)]
async fn a_late_delete_event_is_not_the_last_one_of_an_object_that_exists() {
    for has_node_failed in [true, false] {
        let bench = bench().await;
        bench.objects.set_time(u64::MAX);
        let announced = announce_deletion(&bench.observed, "in/a").await;
        bench.observed.put(&name("in/a"), photo()).await.unwrap();
        if has_node_failed {
            recover_for_a_minute(&bench).await;
        } else {
            bench.observed.finish(&name("in/a"), ObjectChange::Delete, announced, ChangeOutcome::Done(None)).await;
        }
        assert_eq!(events(&bench).await, ["put", "delete", "put"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_trigger_on_deletions_alone_gets_one_that_an_upload_has_followed() {
    let bench = bench_on(&["delete"]).await;
    bench.objects.put(&name("in/a"), photo()).await.unwrap();
    announce_deletion(&bench.observed, "in/a").await;
    // The node ends here, before it has told anyone.
    bench.objects.delete(&name("in/a")).await.unwrap();
    bench.objects.set_time(u64::MAX);
    bench.observed.put(&name("in/a"), photo()).await.unwrap();
    recover_for_a_minute(&bench).await;
    assert_eq!(events(&bench).await, ["delete"]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_upload_leaves_no_object_and_no_announcement() {
    let bench = bench().await;
    let key = name("in/a");
    let mut upload = bench.observed.put(&key, photo());
    assert!(futures::poll!(&mut upload).is_pending());
    drop(upload);
    // Paused time advances once the upload's task has ended.
    sleep(Duration::from_secs(1)).await;

    assert_eq!(bench.objects.head(&key, Consistency::Fresh).await, Ok(None));
    let trigger = bench.observed.find_triggers(&key, ObjectChange::Put).await.unwrap().remove(0);
    assert!(trigger.announcements().await.unwrap().is_empty() && calls(&bench).await.is_empty());
}
