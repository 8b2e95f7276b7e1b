//! Damaged and missing files, and reads on a node without a copy.

use std::os::unix::fs::FileExt as _;

use tokio::time::sleep;

use super::{
    cluster::{Cluster, MOMENT},
    *,
};
use crate::{
    ReadCaching,
    blob_dir::QUICKLY_HASHED_BYTES,
    scrub::{SLICE_TIME, slice_of},
};

fn damage_at(path: &Path, offset: u64) {
    fs::File::options().write(true).open(path).unwrap().write_all_at(b"XXXX", offset).unwrap();
}

async fn read(store: &LocalArtifactStore, artifact: ArtifactRef, range: Range<u64>) -> io::Result<Vec<u8>> {
    let chunks = store.stream(artifact, range, ReadCaching::KeepCopy).await.map_err(io::Error::other)?;
    Ok(chunks.try_collect::<Vec<_>>().await?.concat())
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_damaged_file_returns_the_right_bytes_and_replaces_the_file() {
    let mut cluster = Cluster::start(3).await;
    let content = megabyte();
    let artifact = cluster.upload_content(1, content.clone()).await;
    let path = cluster.path(1, artifact);
    let faults: [(&str, &dyn Fn()); 4] = [
        ("first block", &|| damage_at(&path, 1_000)),
        ("later block", &|| damage_at(&path, 600_000)),
        ("truncated", &|| fs::write(&path, &content[..512 << 10]).unwrap()),
        ("deleted", &|| fs::remove_file(&path).unwrap()),
    ];
    for (name, fault) in faults {
        for (range, restarts) in [(0..1 << 20, false), (500..700_000, false), (500..700_000, true)] {
            sleep(MOMENT).await;
            fault();
            if restarts {
                cluster.restart(1).await;
            }
            let bytes = read(cluster.store(1), artifact, range.start as u64..range.end as u64).await.unwrap();
            assert!(bytes == content[range], "{name}");
            sleep(MOMENT).await;
            assert_eq!(cluster.nodes_with(&content), [1, 2, 3], "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_only_copy_is_an_error() {
    let mut cluster = Cluster::start(1).await;
    let artifact = cluster.upload_content(1, megabyte()).await;
    damage_at(&cluster.path(1, artifact), artifact.size - 4);
    assert!(read(cluster.store(1), artifact, 0..artifact.size).await.is_err());
    assert_eq!(cluster.survey(1).await.unavailable, 1);
}

#[tokio::test(start_paused = true)]
async fn the_scrub_replaces_a_damaged_file_at_its_rate() {
    let mut cluster = Cluster::start(3).await;
    let artifact = cluster.upload_content(1, megabyte()).await;
    cluster.config.scrub_rate = ByteSize::kib(16);
    fs::write(cluster.store(1).state.blobs.scrub_position_path(), slice_of(artifact.digest).to_string()).unwrap();
    cluster.restart(1).await;
    // Computes the checksums, so that the scrub reads block by block.
    cluster.store(1).open(artifact).await.unwrap();
    damage_at(&cluster.path(1, artifact), artifact.size - 4);
    sleep(Duration::from_secs(50)).await;
    assert_eq!(cluster.nodes_with(&megabyte()), [2, 3], "three blocks take 48 s, after a delay of 10 s");
    sleep(Duration::from_secs(12)).await;
    assert_eq!(cluster.nodes_with(&megabyte()), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn the_scrub_rests_between_slices_and_continues_after_a_restart() {
    let mut cluster = Cluster::start(3).await;
    let artifact = cluster.upload_content(1, megabyte()).await;
    cluster.config.scrub_rate = ByteSize::gib(1);
    let position = cluster.store(1).state.blobs.scrub_position_path();
    fs::write(&position, (slice_of(artifact.digest) - 2).to_string()).unwrap();
    damage_at(&cluster.path(1, artifact), 0);

    cluster.restart(1).await;
    sleep(SLICE_TIME + Duration::from_mins(1)).await;
    assert_eq!(cluster.nodes_with(&megabyte()), [2, 3], "only the two slices before it were read");
    cluster.restart(1).await;
    sleep(Duration::from_mins(1)).await;
    assert_eq!(cluster.nodes_with(&megabyte()), [1, 2, 3]);

    fs::write(&position, "65535").unwrap();
    cluster.restart(1).await;
    sleep(Duration::from_mins(1)).await;
    assert!(fs::read_to_string(&position).unwrap().trim().parse::<u16>().unwrap() < 1_024);
}

#[tokio::test]
async fn code_that_was_damaged_after_its_first_use_is_pulled_again() {
    let fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.add_peer(2).add(b"hello");
    flip_last_bit(&fixture.store.open(artifact).await.unwrap());
    assert_eq!(fs::read(fixture.store.open(artifact).await.unwrap()).unwrap(), b"hello");
}

#[tokio::test(start_paused = true)]
async fn a_range_of_a_large_blob_is_checked_after_a_restart_without_reading_the_rest() {
    let mut cluster = Cluster::start(1).await;
    let content = vec![7; usize::try_from(QUICKLY_HASHED_BYTES).unwrap() + 1];
    let artifact = cluster.upload_content(1, content).await;
    damage_at(&cluster.path(1, artifact), 1 << 20);
    cluster.restart(1).await;
    assert_eq!(read(cluster.store(1), artifact, 0..2).await.unwrap(), [7, 7]);
    assert!(read(cluster.store(1), artifact, 1 << 20..(1 << 20) + 2).await.is_err());
}

#[tokio::test]
async fn a_large_file_is_hashed_again_only_if_it_has_visibly_changed() {
    let fixture = Fixture::new(Config::default()).await;
    let artifact = fixture.put(&vec![7; usize::try_from(QUICKLY_HASHED_BYTES).unwrap() + 1]).await.unwrap();
    let path = fixture.store.open(artifact).await.unwrap();
    damage_at(&path, 0);
    assert!(fixture.store.open(artifact).await.is_ok(), "it was hashed again");
    fs::write(&path, "short").unwrap();
    assert!(fixture.store.open(artifact).await.is_err());
}

#[tokio::test]
async fn a_read_needs_no_space_and_a_range_fetches_only_that_range() {
    let fixture = Fixture::new(Config::default()).await;
    let content = megabyte().repeat(3);
    let peer = fixture.add_peer(2);
    let large = peer.add(&content);
    assert!(read(&fixture.store, large, 1_000_000..2_500_000).await.unwrap() == content[1_000_000..2_500_000]);
    assert_eq!((fixture.peers.range_bytes(), fixture.peers.pulls().len()), (1_500_000, 0));

    fixture.disk.lock().unwrap().free = 0;
    assert!(read(&fixture.store, large, 0..large.size).await.unwrap() == content);
    assert!(read(&fixture.store, large, 70_000..70_003).await.unwrap() == content[70_000..70_003]);
    assert!(fixture.store.fetch_range(large, 70_000..90_000).await.unwrap() == content[70_000..90_000]);
    assert_eq!(read(&fixture.store, peer.add(b"hello"), 1..4).await.unwrap(), b"ell");
    assert_eq!(fixture.store.usage().blobs, 0);
}

#[tokio::test]
async fn a_read_continues_from_a_node_that_got_its_copy_meanwhile() {
    let fixture = Fixture::new(Config::default()).await;
    let content = megabyte().repeat(3);
    let artifact = fixture.add_peer(2).add(&content);
    let mut chunks = fixture.store.stream(artifact, 0..artifact.size, ReadCaching::PassThrough).await.unwrap();
    let first = chunks.try_next().await.unwrap().unwrap();

    fixture.set_alive(&[1, 4]);
    fixture.add_peer(4).add(&content);
    fixture.peers.set_down(2, true);
    let rest = chunks.try_collect::<Vec<_>>().await.unwrap().concat();
    assert!([first.to_vec(), rest].concat() == content);
}
