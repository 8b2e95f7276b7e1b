//! Requests with `Range`.

use super::{
    streaming::{send, streaming},
    *,
};

const STORED: Headers = &[("cache-control", "max-age=60"), ("etag", "\"1\"")];

#[tokio::test(start_paused = true)]
async fn ranges_fill_the_cache_and_are_answered_from_it() {
    let function = FakeFunction::new(|_, call| async move {
        assert!(!call.request.headers().contains_key("range") && !call.request.headers().contains_key("if-range"));
        Ok(response(200, STORED, "0123456789"))
    });
    let shared = shared(&function);
    let table: [(Headers, _, _, _); 9] = [
        (&[("range", "bytes=2-4"), ("if-range", "\"1\"")], 206, "bytes 2-4/10", "234"),
        (&[("range", "bytes=0-524288")], 206, "bytes 0-9/10", "0123456789"),
        (&[("range", "bytes=-2")], 206, "bytes 8-9/10", "89"),
        (&[("range", "bytes=10-")], 416, "bytes */10", ""),
        (&[("range", "bytes=0-1,4-5")], 200, "", "0123456789"),
        (&[("range", "bytes=0-1"), ("if-range", "\"2\"")], 200, "", "0123456789"),
        (&[("range", "bytes=0-1"), ("if-range", "W/\"1\"")], 200, "", "0123456789"),
        (&[("range", "bytes=0-1"), ("if-none-match", "\"1\"")], 304, "", ""),
        (&[], 200, "", "0123456789"),
    ];
    for (headers, status, content_range, body) in table {
        let reply = shared.invoke(call(&cached(), headers)).await.unwrap();
        let actual = reply.response.headers().get("content-range").map_or("", |value| value.to_str().unwrap());
        assert_eq!(actual, content_range, "{headers:?}");
        let (actual_status, _, actual_body) = read(reply).await;
        assert_eq!((actual_status, actual_body.as_str()), (status, body), "{headers:?}");
    }
    assert_eq!(function.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn concurrent_ranges_share_a_reply_that_is_still_being_received() {
    for length in [Some(6), None] {
        let (function, mut bodies) = streaming(STORED, length);
        let shared = shared(&function);
        let calls = ["bytes=1-3", "bytes=4-"].map(|range| spawn_call(&shared, call(&cached(), &[("range", range)])));
        let body = bodies.recv().await.unwrap();
        send(&body, "abc").await;
        send(&body, "def").await;
        drop(body);
        for (call, expected) in calls.into_iter().zip(["bcd", "ef"]) {
            let (status, _, part) = read(call.await.unwrap().unwrap()).await;
            assert_eq!((status, part.as_str()), (206, expected), "{length:?}");
        }
        assert_eq!(function.calls(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_function_answers_the_ranges_that_the_cache_cannot() {
    let small = SharingOptions { largest: 4, ..cached() };
    for (sharing, range, calls) in [
        (coalesced(), "bytes=0-1", 1),
        (small.clone(), "bytes=4-", 1),
        (small.clone(), "bytes=-1", 1),
        (small, "bytes=0-1", 2),
    ] {
        let function = FakeFunction::new(|_, call| async move {
            if call.request.headers().contains_key("range") {
                return Ok(response(206, STORED, "part"));
            }
            let (sender, chunks) = mpsc::channel(1);
            sender.send(Ok(Bytes::from_static(b"too large"))).await.unwrap();
            Ok(response(200, STORED, "").map(|_| Body::stream(ChannelBody { chunks, length: None })))
        });
        let (status, _, body) = fetch(&shared(&function), &sharing, &[("range", range)]).await;
        assert_eq!((status, body.as_str(), function.calls()), (206, "part", calls), "{range}");
    }
}
