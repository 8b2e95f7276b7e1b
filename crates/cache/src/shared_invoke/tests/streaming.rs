//! Bodies that arrive in pieces, and clients that read them slowly.

use super::*;

type BodySender = mpsc::Sender<Result<Bytes, BodyError>>;

/// A function whose bodies a test sends chunk by chunk; each call gets its own.
pub(super) fn streaming(headers: Headers, length: Option<u64>) -> (Arc<FakeFunction>, mpsc::Receiver<BodySender>) {
    let (bodies, taken) = mpsc::channel(100);
    let function = FakeFunction::new(move |_, _| {
        let bodies = bodies.clone();
        async move {
            let (send, receive) = mpsc::channel(100);
            bodies.send(send).await.unwrap();
            Ok(response(200, headers, "").map(|_| Body::stream(ChannelBody { chunks: receive, length })))
        }
    });
    (function, taken)
}

pub(super) async fn send(body: &BodySender, text: &'static str) {
    body.send(Ok(Bytes::from_static(text.as_bytes()))).await.unwrap();
    settle().await;
}

async fn frame(reply: &mut Reply) -> String {
    let data = reply.response.body_mut().frame().await.unwrap().unwrap().into_data().unwrap();
    String::from_utf8(data.to_vec()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_small_reply_streams_to_all_calls_at_their_own_pace() {
    let (function, mut bodies) = streaming(&[("cache-control", "max-age=60")], Some(6));
    let shared = shared(&function);
    let leader = spawn_call(&shared, call(&both(), &[]));
    let body = bodies.recv().await.unwrap();
    settle().await;
    let mut leader = leader.await.unwrap().unwrap();
    send(&body, "abc").await;
    assert_eq!(frame(&mut leader).await, "abc");
    // A late call reads from the first byte; another one does not read at all.
    let mut late = shared.invoke(call(&both(), &[])).await.unwrap();
    let idle = shared.invoke(call(&both(), &[])).await.unwrap();
    assert_eq!(frame(&mut late).await, "abc");
    send(&body, "def").await;
    drop(body);
    assert_eq!(frame(&mut late).await, "def");
    assert!(late.response.body_mut().frame().await.is_none());
    settle().await;
    assert_eq!(fetch(&shared, &both(), &[]).await.2, "abcdef", "stored, although one call does not read");
    assert_eq!(read(idle).await.2, "abcdef");
    assert_eq!((function.calls(), function.running(), shared.context.flights.count()), (1, 0, 0));
    drop((leader, late));
    assert_eq!(shared.context.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_reply_of_unknown_length_streams_to_the_leader_and_goes_to_the_others_when_complete() {
    let (function, mut bodies) = streaming(&[("cache-control", "max-age=60")], None);
    let shared = shared(&function);
    let leader = spawn_call(&shared, call(&both(), &[]));
    let body = bodies.recv().await.unwrap();
    let waiter = spawn_call(&shared, call(&both(), &[]));
    send(&body, "abc").await;
    let mut leader = leader.await.unwrap().unwrap();
    assert_eq!(frame(&mut leader).await, "abc");
    assert!(!waiter.is_finished());
    send(&body, "def").await;
    drop(body);
    assert_eq!(read(waiter.await.unwrap().unwrap()).await.2, "abcdef");
    assert_eq!(frame(&mut leader).await, "def");
    assert_eq!(fetch(&shared, &both(), &[]).await.1, "onrush; hit; ttl=60");
    assert_eq!(function.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_grows_too_large_goes_only_to_the_leader() {
    let (function, mut bodies) = streaming(&[], None);
    let shared = shared(&function);
    let sharing = SharingOptions { largest: 4, ..both() };
    let leader = spawn_call(&shared, call(&sharing, &[]));
    let body = bodies.recv().await.unwrap();
    let waiter = spawn_call(&shared, call(&sharing, &[]));
    send(&body, "abc").await;
    send(&body, "def").await;
    let other = bodies.recv().await.unwrap();
    send(&other, "other").await;
    drop(other);
    assert_eq!(read(waiter.await.unwrap().unwrap()).await.2, "other");
    send(&body, "ghi").await;
    drop(body);
    assert_eq!(read(leader.await.unwrap().unwrap()).await.2, "abcdefghi");
    let marked = spawn_call(&shared, call(&sharing, &[]));
    drop(bodies.recv().await.unwrap());
    assert_eq!(read(marked.await.unwrap().unwrap()).await.1, "onrush; fwd=bypass; detail=hit-for-miss");
    assert_eq!(function.running(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_of_a_large_reply_applies_backpressure_to_the_function() {
    let (function, mut bodies) = streaming(&[], None);
    let shared = shared(&function);
    let sharing = SharingOptions { largest: 4, ..both() };
    let leader = spawn_call(&shared, call(&sharing, &[]));
    let body = bodies.recv().await.unwrap();
    send(&body, "abcdef").await;
    let leader = leader.await.unwrap().unwrap();
    // The cache no longer reads ahead, so the function's channel fills up.
    while body.try_send(Ok(Bytes::from_static(b"x"))).is_ok() {
        settle().await;
    }
    assert_eq!(function.running(), 1);
    drop(leader);
    settle().await;
    assert_eq!(function.running(), 0, "cancelled when the only reader disconnects");
}

#[tokio::test(start_paused = true)]
async fn a_reply_with_a_too_large_content_length_is_passed_on_at_once() {
    let (function, mut bodies) = streaming(&[("content-length", "5")], None);
    let shared = shared(&function);
    let sharing = SharingOptions { largest: 4, ..both() };
    let leader = spawn_call(&shared, call(&sharing, &[]));
    let body = bodies.recv().await.unwrap();
    let waiter = spawn_call(&shared, call(&sharing, &[]));
    let other = bodies.recv().await.unwrap();
    send(&body, "abcde").await;
    send(&other, "other").await;
    drop((body, other));
    assert_eq!(read(leader.await.unwrap().unwrap()).await.2, "abcde");
    assert_eq!(read(waiter.await.unwrap().unwrap()).await.2, "other");
}

#[tokio::test(start_paused = true)]
async fn waiting_calls_stop_waiting_for_a_slow_body_after_lock_age() {
    let (function, mut bodies) = streaming(&[], None);
    let shared = shared(&function);
    let began = Instant::now();
    let leader = spawn_call(&shared, call(&coalesced(), &[]));
    let body = bodies.recv().await.unwrap();
    send(&body, "abc").await;
    let waiter = spawn_call(&shared, call(&coalesced(), &[]));
    let other = bodies.recv().await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 5);
    drop(other);
    assert_eq!(read(waiter.await.unwrap().unwrap()).await.2, "");
    send(&body, "def").await;
    drop(body);
    assert_eq!(read(leader.await.unwrap().unwrap()).await.2, "abcdef");
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_reply_is_neither_stored_nor_taken_for_complete() {
    for length in [Some(6), None] {
        let (function, mut bodies) = streaming(&[("cache-control", "max-age=60")], length);
        let shared = shared(&function);
        let leader = spawn_call(&shared, call(&both(), &[]));
        let body = bodies.recv().await.unwrap();
        settle().await;
        send(&body, "abc").await;
        let waiter = spawn_call(&shared, call(&both(), &[]));
        settle().await;
        body.send(Err(BodyError::new(Code::OutcomeUnknown, "lost"))).await.unwrap();
        let leader = leader.await.unwrap().unwrap();
        assert!(leader.response.into_body().collect(99).await.is_err());
        if length.is_some() {
            assert!(waiter.await.unwrap().unwrap().response.into_body().collect(99).await.is_err());
        } else {
            // The waiting call has got nothing of the reply, so it leads.
            let body = bodies.recv().await.unwrap();
            send(&body, "fine").await;
            drop(body);
            assert_eq!(read(waiter.await.unwrap().unwrap()).await.2, "fine");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_shorter_than_its_content_length_is_not_stored() {
    let (function, mut bodies) = streaming(&[("cache-control", "max-age=60"), ("content-length", "6")], None);
    let shared = shared(&function);
    let leader = spawn_call(&shared, call(&both(), &[]));
    let body = bodies.recv().await.unwrap();
    settle().await;
    send(&body, "abc").await;
    drop(body);
    drop(leader.await.unwrap());
    settle().await;
    let next = spawn_call(&shared, call(&both(), &[]));
    drop(bodies.recv().await.unwrap());
    drop(next);
    assert_eq!(function.calls(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_reply_without_readers_that_is_not_stored_is_cancelled() {
    for length in [Some(6), None] {
        let (function, mut bodies) = streaming(&[], length);
        let shared = shared(&function);
        let leader = spawn_call(&shared, call(&coalesced(), &[]));
        let body = bodies.recv().await.unwrap();
        settle().await;
        send(&body, "abc").await;
        drop(leader.await.unwrap());
        settle().await;
        assert_eq!((function.running(), shared.context.flights.count()), (0, 0), "{length:?}");
        assert_eq!(shared.context.memory.used(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_over_the_memory_budget_is_passed_on_unshared() {
    let (function, mut bodies) = streaming(&[("cache-control", "max-age=60")], Some(6));
    let config = Config { collecting_bytes: bytesize::ByteSize::b(5), ..Config::default() };
    let shared = shared_with(config, &function, SharingScope::Gateway);
    let leader = spawn_call(&shared, call(&both(), &[]));
    let body = bodies.recv().await.unwrap();
    settle().await;
    send(&body, "abcdef").await;
    drop(body);
    assert_eq!(read(leader.await.unwrap().unwrap()).await.2, "abcdef");
    let next = spawn_call(&shared, call(&both(), &[]));
    drop(bodies.recv().await.unwrap());
    drop(next);
}

#[tokio::test(start_paused = true)]
async fn an_event_stream_is_not_shared() {
    let (function, mut bodies) = streaming(&[("content-type", "text/event-stream")], None);
    let shared = shared(&function);
    let one = spawn_call(&shared, call(&both(), &[]));
    let first = bodies.recv().await.unwrap();
    let two = spawn_call(&shared, call(&both(), &[]));
    let second = bodies.recv().await.unwrap();
    send(&first, "data: 1").await;
    send(&second, "data: 2").await;
    assert_eq!(frame(&mut one.await.unwrap().unwrap()).await, "data: 1");
    assert_eq!(frame(&mut two.await.unwrap().unwrap()).await, "data: 2");
}
