//! Uploads that are copied to a majority of the voters at once.

use super::*;

async fn put_on_quorum<'a>(fixture: &'a Fixture, bytes: &[u8]) -> BlobCopies<'a> {
    fixture.store.put_on_quorum(stream_of(bytes), |_| TIMEOUT).await.unwrap()
}

#[tokio::test]
async fn a_new_small_blob_is_sent_from_memory_without_asking_for_it() {
    let fixture = Fixture::new(Config { max_reads: 1, ..Config::default() }).await;
    let others = [fixture.add_peer(2), fixture.add_peer(3)];
    let other_blob = fixture.put(b"other").await.unwrap();
    // Nothing else can be read from the disk meanwhile.
    let _read = fixture.store.read(other_blob.digest).await.unwrap();
    let content = &megabyte()[..100 << 10];
    let mut copies = put_on_quorum(&fixture, content).await;
    copies.continue_during(async {}).await;
    assert_eq!(copies.artifact(), artifact_of(content));
    assert_eq!(fs::read(fixture.store.open(copies.artifact()).await.unwrap()).unwrap(), content);
    for other in others {
        assert_eq!(other.local_size(copies.artifact().digest).await, Some(100 << 10));
    }
    assert!(fixture.peers.size_requests().is_empty());
    assert_eq!(fixture.store.state.buffer_slots.available_permits(), Config::default().max_pushes);
}

#[tokio::test]
async fn a_known_blob_is_not_sent_again() {
    let fixture = Fixture::new(Config::default()).await;
    fixture.add_peer(2);
    drop(put_on_quorum(&fixture, b"hello").await);
    drop(put_on_quorum(&fixture, b"hello").await);
    assert_eq!(fixture.peers.pushes(), [NodeId(2)]);
}

#[tokio::test]
async fn blobs_of_any_size_are_copied_also_without_memory_for_them() {
    let fixture = Fixture::new(Config { max_pushes: 1, ..Config::default() }).await;
    let other = fixture.add_peer(2);
    let _buffered = fixture.store.try_buffer(Bytes::from_static(b"other")).unwrap();
    for size in [0, 5, (256 << 10) - 1, 256 << 10, 1 << 20] {
        let content = &megabyte()[..size];
        let artifact = put_on_quorum(&fixture, content).await.artifact();
        assert_eq!(artifact, artifact_of(content));
        assert_eq!(other.local_size(artifact.digest).await, Some(artifact.size));
    }
    assert_eq!(fixture.peers.size_requests().len(), 5);
}

#[tokio::test]
async fn the_last_copy_continues_beside_other_work() {
    let fixture = Fixture::new(Config::default()).await;
    fixture.add_peer(2);
    let mut copies = put_on_quorum(&fixture, b"hello").await;
    copies.continue_during(async {}).await;
    let three = fixture.add_peer(3);
    let arrived = async {
        while three.local_size(artifact_of(b"hello").digest).await.is_none() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    copies.continue_during(tokio::time::timeout(TIMEOUT, arrived)).await.expect("node 3 gets its copy");
    assert_eq!(copies.into_nodes(), [1, 2, 3].map(NodeId));
}

#[tokio::test]
async fn the_last_copy_is_not_cancelled_by_the_response() {
    let fixture = Fixture::new(Config::default()).await;
    fixture.set_alive(&[1, 2, 3]);
    fixture.add_peer(2);
    let copies = put_on_quorum(&fixture, b"hello").await;
    let artifact = copies.artifact();
    // The repair queue does not run, so only the upload's own attempt can reach this node.
    let three = fixture.add_peer(3);
    copies.finish().await.unwrap();

    let slots = &fixture.store.state.straggler_slots;
    wait_until("the last copy has ended", || slots.available_permits() == MAX_STRAGGLERS).await;
    assert_eq!(three.local_size(artifact.digest).await, Some(5));
}
