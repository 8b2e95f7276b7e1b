//! What clients that do not read keep in memory.

use http_body_util::BodyExt as _;

use super::*;
use crate::{
    archive::Extent,
    archive_cache::{ArchiveCache, BLOCK_BYTES},
};

#[tokio::test]
async fn slow_clients_hold_half_of_the_cache_at_most_and_get_their_whole_files() {
    const FILES: u64 = 40;
    const LIMIT: u64 = 16 * BLOCK_BYTES;
    let fixture = Fixture::new(&["/a"], "{}");
    let content = (0..=250).collect::<Vec<u8>>().repeat((FILES * BLOCK_BYTES / 250) as usize);
    let archive = fixture.store_archive(content.clone());
    let cache = ArchiveCache::new(fixture.store, LIMIT, ::metrics::Counter::noop());

    let mut downloads = Vec::new();
    for number in 0..FILES {
        let file = Extent { at: number * BLOCK_BYTES, size: BLOCK_BYTES };
        let mut body = cache.body(archive, file, 0..file.size).await.unwrap();
        let unsent = body.frame().await.unwrap().unwrap().into_data().unwrap();
        downloads.push((unsent, body));
    }
    let held: u64 = downloads.iter().map(|(unsent, _)| unsent.len() as u64).sum();
    assert!(held < LIMIT / 2 + 2 * BLOCK_BYTES, "{held}");

    // The last ones first, while the others still hold their blocks.
    for ((unsent, body), expected) in downloads.into_iter().zip(content.chunks(BLOCK_BYTES as usize)).rev() {
        assert!([unsent, body.collect(usize::MAX).await.unwrap()].concat() == expected);
    }
}
