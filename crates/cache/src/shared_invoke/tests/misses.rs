//! Concurrent misses on a route that has only `cache`, and replies that are too large.

use std::assert_matches;

use super::{
    streaming::{send, streaming},
    *,
};

#[tokio::test(start_paused = true)]
async fn concurrent_misses_share_one_execution() {
    let function = FakeFunction::slow(&[("cache-control", "max-age=60")]);
    let outcomes = fetch_many(&shared(&function), &cached(), 100).await;
    assert!(outcomes.iter().all(|outcome| outcome.as_ref().unwrap().2 == "reply 1"));
    assert_eq!(function.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn misses_share_only_what_the_cache_would_reuse_and_wait_for_it_once() {
    let table: [Headers; 3] = [
        &[],
        &[("cache-control", "no-cache"), ("etag", "\"1\"")],
        &[("cache-control", "max-age=0"), ("etag", "\"1\"")],
    ];
    for headers in table {
        let function = FakeFunction::slow(headers);
        let shared = shared(&function);
        for (calls, milliseconds) in [(5, 200), (10, 100)] {
            let started = Instant::now();
            fetch_many(&shared, &cached(), 5).await;
            assert_eq!((function.calls(), started.elapsed().as_millis()), (calls, milliseconds), "{headers:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_without_a_lifetime_does_not_keep_the_next_one_out() {
    let function = FakeFunction::new(|index, _| async move {
        Ok(if index == 1 { response(404, &[], "") } else { response(200, &[("cache-control", "max-age=60")], "new") })
    });
    let shared = shared(&function);
    for _ in 0..3 {
        fetch(&shared, &cached(), &[]).await;
    }
    assert_eq!(function.calls(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_slow_body_releases_the_waiting_calls_and_is_still_stored() {
    let (function, mut bodies) = streaming(&[("cache-control", "max-age=60")], None);
    let shared = shared(&function);
    let leader = spawn_call(&shared, call(&cached(), &[]));
    let body = bodies.recv().await.unwrap();
    send(&body, "abc").await;
    let waiter = spawn_call(&shared, call(&cached(), &[]));
    drop(bodies.recv().await.unwrap());
    assert_eq!(read(waiter.await.unwrap().unwrap()).await.2, "");

    send(&body, "def").await;
    drop(body);
    assert_eq!(read(leader.await.unwrap().unwrap()).await.2, "abcdef");
    assert_eq!(fetch(&shared, &cached(), &[]).await.2, "abcdef");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_does_not_read_leaves_the_budget_to_other_replies() {
    for length in [Some(6), None] {
        let (function, mut bodies) = streaming(&[("cache-control", "max-age=60")], length);
        let shared = shared(&function);
        let leader = spawn_call(&shared, call(&cached(), &[]));
        let body = bodies.recv().await.unwrap();
        send(&body, "abc").await;
        send(&body, "def").await;
        drop(body);
        settle().await;
        assert_eq!(shared.context.memory.used(), 0, "{length:?}");
        assert_eq!(read(leader.await.unwrap().unwrap()).await.2, "abcdef");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_is_too_large_is_named_in_the_log_of_its_function() {
    for length in [Some(6), None] {
        let (function, mut bodies) = streaming(&[("cache-control", "max-age=60")], length);
        let lines = Arc::<parking_lot::Mutex<Vec<String>>>::default();
        let written = Arc::clone(&lines);
        let parts = CacheDependencies { log: Arc::new(move |_, text| written.lock().push(text.to_owned())), ..parts() };
        let shared = CachingInvoke::new(Config::default(), parts, function, SharingScope::Gateway);

        let leader = spawn_call(&shared, call(&SharingOptions { largest: 4, ..cached() }, &[]));
        let body = bodies.recv().await.unwrap();
        send(&body, "abcdef").await;
        drop(body);
        assert_eq!(read(leader.await.unwrap().unwrap()).await.2, "abcdef");
        let lines = lines.lock();
        assert_matches!(&lines[..], [line] if line.contains("for /x is too large") && line.contains("`largest`"));
    }
}
