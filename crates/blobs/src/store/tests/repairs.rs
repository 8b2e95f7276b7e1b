//! Repairs of code: what is pulled, and what is deleted.

use super::*;

#[tokio::test]
async fn repair_pulls_the_artifacts_that_this_node_should_hold() {
    let fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.add_peer(2).add(b"hello");
    fixture.deploy(&[artifact, artifact_of(b"nowhere")]);
    let last_error = Some(ArtifactError::Missing(artifact_of(b"nowhere").digest));
    assert_eq!(
        fixture.repair().await,
        RepairReport { copied: 1, failed: 1, removed: 0, last_error: last_error.clone() }
    );
    assert_eq!(fixture.store.local_size(artifact.digest).await, Some(5));
    assert_eq!(fixture.repair().await, RepairReport { copied: 0, failed: 1, removed: 0, last_error });
}

#[tokio::test]
async fn a_new_version_is_pulled_without_waiting_for_the_interval() {
    let config =
        Config { repair_interval: Duration::from_secs(3_600), repair_pause: Duration::ZERO, ..Config::default() };
    let fixture = Fixture::new(config).await;
    let artifact = fixture.add_peer(2).add(b"hello");
    let stop = CancellationToken::new();
    let running = tokio::spawn(Arc::clone(&fixture.store).run(stop.clone()));
    fixture.deploy(&[artifact]);
    wait_until("the artifact is pulled", || fixture.store.state.blobs.list().len() == 1).await;
    stop.cancel();
    tokio::time::timeout(TIMEOUT, running).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_unreferenced_and_unused_artifacts_are_deleted() {
    let fixture = Fixture::new(Config::default()).await;
    let referenced = fixture.put(b"referenced").await.unwrap();
    let old = fixture.put(b"old").await.unwrap();
    let recently_used = fixture.put(b"recently used").await.unwrap();
    fixture.deploy(&[referenced]);
    assert_eq!(fixture.repair().await.removed, 0);
    tokio::time::advance(Duration::from_secs(3_500)).await;
    assert!(fixture.store.local_size(recently_used.digest).await.is_some());
    tokio::time::advance(Duration::from_secs(101)).await;
    // Without a quorum, the catalog may be outdated.
    fixture.has_quorum.store(false, Ordering::Relaxed);
    assert!(fixture.store.state.repair().await.is_err());
    fixture.has_quorum.store(true, Ordering::Relaxed);
    assert_eq!(fixture.repair().await.removed, 1);
    let stored: BTreeSet<_> = fixture.store.state.blobs.list().into_iter().map(|(digest, _)| digest).collect();
    assert_eq!(stored, BTreeSet::from([referenced.digest, recently_used.digest]));
    assert!(!fixture.store.state.blobs.path(old.digest).try_exists().unwrap());
    assert!(fixture.read(referenced.digest).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_referenced_artifact_stays_even_if_other_nodes_should_hold_it() {
    let fixture = Fixture::new(Config { copies: 1, ..Config::default() }).await;
    fixture.set_alive(&[1, 2, 3, 4]);
    fixture.voters.send_replace(Arc::new([2, 3, 4].map(NodeId).into()));
    let artifact = fixture.put(b"a").await.unwrap();
    fixture.deploy(&[artifact]);
    for voter in 2..=4 {
        fixture.add_peer(voter).add(b"a");
    }
    assert!(!fixture.store.state.placement().is_holder(NodeId(1), artifact.digest));
    tokio::time::advance(Duration::from_secs(36_000)).await;
    assert_eq!(fixture.repair().await, RepairReport::default());
    assert_eq!(fixture.store.local_size(artifact.digest).await, Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_catalog_deletes_nothing() {
    let fixture = Fixture::new(Config::default()).await;
    fixture.put(b"hello").await.unwrap();
    tokio::time::advance(Duration::from_secs(36_000)).await;
    assert_eq!(fixture.repair().await, RepairReport::default());
    assert_eq!(fixture.store.state.blobs.list().len(), 1);
}
