//! What a full cache keeps in memory.

use super::*;

const REPLY_BYTES: usize = 100_000;

fn numbered(number: u8) -> SharingOptions {
    let mut key = [1; 32];
    key[0] = number;
    SharingOptions { key: SharingKey(key), ..both() }
}

/// Has space for 19 replies.
fn small_cache() -> (Arc<CachingInvoke>, Arc<FakeFunction>) {
    let function = FakeFunction::new(|_, _| async {
        Ok(response(200, &[("cache-control", "max-age=60")], &"x".repeat(REPLY_BYTES)))
    });
    let config = Config { cache_bytes: bytesize::ByteSize::mb(2), ..Config::default() };
    (shared_with(config, &function, SharingScope::Gateway), function)
}

#[tokio::test(start_paused = true)]
async fn a_full_cache_drops_its_oldest_replies() {
    let (shared, function) = small_cache();
    for number in (0..40).chain(30..40) {
        fetch(&shared, &numbered(number), &[]).await;
    }
    assert_eq!(function.calls(), 40);
    fetch(&shared, &numbered(0), &[]).await;
    assert_eq!(function.calls(), 41);
}

#[tokio::test(start_paused = true)]
async fn clients_that_do_not_read_hold_at_most_half_of_the_cache() {
    let (shared, function) = small_cache();
    let mut unread = Vec::new();
    for number in 0..200 {
        fetch(&shared, &numbered(number), &[]).await;
        unread.push(shared.invoke(call(&numbered(number), &[])).await.unwrap().response.into_body());
    }
    assert_eq!(function.calls(), 200, "each reply was stored");
    assert_eq!(unread.iter().filter_map(Body::whole_len).count(), 11);

    let (_, entries, _) = shared.context.replies.enforce_limits();
    assert!(entries <= 10, "{entries} entries beside 11 evicted replies");
    assert_eq!(unread.pop().unwrap().collect(REPLY_BYTES).await.unwrap().len(), REPLY_BYTES);
}

#[tokio::test(start_paused = true)]
async fn a_stored_header_does_not_keep_the_buffer_of_its_connection() {
    let buffer = Bytes::from(vec![b'x'; 8_192]);
    let part = Arc::new(parking_lot::Mutex::new(Some(buffer.slice(..9))));
    let function = FakeFunction::new(move |_, _| {
        let mut response = response(200, &[("cache-control", "max-age=60")], "");
        let value = HeaderValue::from_maybe_shared(part.lock().take().unwrap()).unwrap();
        response.headers_mut().insert("x-part", value);
        async { Ok(response) }
    });
    let shared = shared(&function);
    for _ in 0..2 {
        fetch(&shared, &both(), &[]).await;
    }
    assert!(buffer.is_unique());
}
