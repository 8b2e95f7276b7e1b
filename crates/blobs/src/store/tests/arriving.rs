//! Blobs that are read while they arrive from another node.

use std::ops::Range;

use onrush_catalog::{Inventory, InventoryRequest};
use tokio::sync::mpsc;

use super::*;

/// A node that sends a blob as the test says.
struct SlowPeer {
    artifact: ArtifactRef,
    chunks: Mutex<Option<mpsc::Receiver<Bytes>>>,
}

#[async_trait]
impl ArtifactPeers for SlowPeer {
    async fn size_on(&self, _: NodeId, _: Digest) -> Result<Option<u64>, ArtifactError> {
        Ok(Some(self.artifact.size))
    }

    async fn push(&self, _: NodeId, _: ArtifactRef, _: ByteStream) -> Result<(), ArtifactError> {
        Err(ArtifactError::Unavailable("it only sends".to_owned()))
    }

    async fn pull(&self, _: NodeId, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        let chunks = self.chunks.lock().unwrap().take().ok_or(ArtifactError::Missing(digest))?;
        let bytes =
            stream::unfold(chunks, |mut chunks| async move { chunks.recv().await.map(|one| (Ok(one), chunks)) });
        Ok((self.artifact, bytes.boxed()))
    }

    async fn pull_range(&self, _: NodeId, artifact: ArtifactRef, _: Range<u64>) -> Result<Bytes, ArtifactError> {
        Err(ArtifactError::Missing(artifact.digest))
    }

    async fn inventory_of(&self, _: NodeId, _: InventoryRequest) -> Result<Inventory, ArtifactError> {
        Err(ArtifactError::Unavailable("it only sends".to_owned()))
    }
}

/// A store whose other nodes send this blob.
async fn store_with(artifact: ArtifactRef) -> (Fixture, Arc<LocalArtifactStore>, mpsc::Sender<Bytes>) {
    let fixture = Fixture::new(Config::default()).await;
    let (sender, chunks) = mpsc::channel(1);
    let peers = Arc::new(SlowPeer { artifact, chunks: Mutex::new(Some(chunks)) });
    let links = StoreContext { peers, ..fixture.store.state.links.clone() };
    let store = LocalArtifactStore::open(Config::default(), fixture.dir.path().join("slow"), links).await.unwrap();
    (fixture, store, sender)
}

async fn open(store: &LocalArtifactStore, artifact: ArtifactRef) -> Result<ByteStream, ArtifactError> {
    store.stream(artifact, 0..artifact.size, crate::ReadCaching::KeepCopy).await
}

async fn read_until(bytes: &mut ByteStream, length: usize) -> Vec<u8> {
    let mut read = Vec::new();
    while read.len() < length {
        read.extend(bytes.next().await.unwrap().unwrap());
    }
    read
}

#[tokio::test]
async fn a_large_blob_is_read_while_it_arrives() {
    let content: Vec<u8> = (0..3_000_000_u32).map(|number| number.to_le_bytes()[0]).collect();
    let artifact = artifact_of(&content);
    let (_fixture, store, sender) = store_with(artifact).await;
    let (first, last) = content.split_at(1_000_000);
    let send = async {
        sender.send(Bytes::copy_from_slice(first)).await.unwrap();
        // So that the first part is written: a batch ends with the next chunk.
        sender.send(Bytes::copy_from_slice(&last[..300_000])).await.unwrap();
    };
    let (opened, part, ()) = tokio::join!(open(&store, artifact), open(&store, artifact), send);
    let (mut opened, mut part) = (opened.unwrap(), part.unwrap());
    assert!(content.starts_with(&read_until(&mut part, 400_000).await), "a second reader shares the pull");
    let mut read = read_until(&mut opened, 1_000_000).await;
    sender.send(Bytes::copy_from_slice(&last[300_000..])).await.unwrap();
    drop(sender);
    while let Some(chunk) = opened.next().await {
        read.extend(chunk.unwrap());
    }
    assert!(read == content);
    assert_eq!(store.local_size(artifact.digest).await, Some(artifact.size));
}

#[tokio::test]
async fn a_damaged_blob_is_never_read_to_its_end() {
    let content = vec![7; 2_000_000];
    let artifact = ArtifactRef { digest: Digest([1; 32]), ..artifact_of(&content) };
    let (_fixture, store, sender) = store_with(artifact).await;
    let send = async {
        for chunk in content.chunks(500_000) {
            sender.send(Bytes::copy_from_slice(chunk)).await.unwrap();
        }
        drop(sender);
    };
    let read = async {
        let mut bytes = open(&store, artifact).await?;
        let mut length = 0;
        while let Some(chunk) = bytes.next().await {
            length += chunk.map_err(|error| ArtifactError::Internal(error.to_string()))?.len();
        }
        Ok::<_, ArtifactError>(length)
    };
    let (read, ()) = tokio::join!(read, send);
    assert!(read.is_err(), "{read:?}");
}
