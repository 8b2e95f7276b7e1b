use std::os::unix::fs::FileExt as _;

use bytes::Buf as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::{Accept as _, AnyConnection, AnyListener};

/// Its period divides no size of a page or a segment, so a wrong offset shows.
fn patterned(size: usize) -> Bytes {
    (0..=250).cycle().take(size).collect()
}

fn make_hot(cache: &SendfileCache, buffer: &[u8]) -> Option<FilePosition> {
    (0..=HOT_WRITES).find_map(|_| cache.find_file(buffer))
}

async fn connect(cache: &Arc<SendfileCache>) -> (AnyConnection, TcpStream) {
    let config = crate::Config { tcp_unsent_bytes: 32 << 10, ..crate::Config::default() };
    let mut listener = AnyListener::new(crate::bind::listen(([127, 0, 0, 1], 0).into(), &config).unwrap());
    listener.sendfile = Some(Arc::clone(cache));
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (listener.accept().await.unwrap().0, client)
}

/// What a client receives for a head, this content and a trailer.
async fn transfer(cache: &Arc<SendfileCache>, content: Bytes) -> Vec<u8> {
    let (mut connection, mut client) = connect(cache).await;
    let send = async move { connection.write_all_buf(&mut Bytes::from("<").chain(content).chain(&b">"[..])).await };
    let mut received = Vec::new();
    tokio::try_join!(send, client.read_to_end(&mut received)).unwrap();
    received
}

#[tokio::test]
async fn each_range_of_a_hot_buffer_arrives_unchanged() {
    let cache = Arc::default();
    let buffer = SendfileCache::register(&cache, patterned(4 << 20));
    make_hot(&cache, &buffer).unwrap();
    for range in [0..buffer.len(), 1..MIN_BYTES + 1, 70_001..3_000_000, 5..6] {
        let received = transfer(&cache, buffer.slice(range.clone())).await;
        assert!(received == [b"<", &buffer[range.clone()], b">"].concat(), "{range:?}");
    }
}

#[tokio::test]
async fn a_hot_buffer_is_sent_from_its_file_and_a_copy_of_it_is_not() {
    let cache = Arc::default();
    let buffer = SendfileCache::register(&cache, patterned(MIN_BYTES));
    make_hot(&cache, &buffer).unwrap().file.write_all_at(b"file", 0).unwrap();
    assert!(transfer(&cache, buffer.clone()).await.starts_with(b"<file"));
    assert!(transfer(&cache, Bytes::copy_from_slice(&buffer)).await.starts_with(b"<\0\x01"));
}

#[test]
fn only_a_buffer_above_16_kib_gets_a_file() {
    let cache = Arc::<SendfileCache>::default();
    for (size, gets_file) in [(16 << 10, false), ((16 << 10) + 1, true)] {
        assert_eq!(make_hot(&cache, &cache.register(patterned(size))).is_some(), gets_file, "{size} bytes");
    }
}

#[tokio::test]
async fn a_client_that_disconnects_fails_the_write() {
    let cache = Arc::default();
    let mut buffer = SendfileCache::register(&cache, patterned(4 << 20));
    make_hot(&cache, &buffer).unwrap();
    let (mut connection, client) = connect(&cache).await;
    drop(client);
    connection.write_all_buf(&mut buffer).await.unwrap_err();
}

#[test]
fn files_are_bounded_and_end_with_their_buffers() {
    let cache = Arc::<SendfileCache>::default();
    let content = patterned(MIN_BYTES);
    let buffers: Vec<_> = (0..=MAX_FILES).map(|_| cache.register(content.clone())).collect();
    assert!(make_hot(&cache, &content).is_none(), "only the returned bytes are registered");
    for buffer in &buffers {
        make_hot(&cache, buffer).unwrap();
    }
    assert_eq!(cache.0.lock().files.len(), MAX_FILES);
    assert!(cache.find_file(&buffers[0]).is_none(), "the oldest file was evicted");
    assert!(make_hot(&cache, &buffers[0]).is_some());

    drop(buffers);
    let table = cache.0.lock();
    assert!(table.files.is_empty() && table.by_address.is_empty());
}
