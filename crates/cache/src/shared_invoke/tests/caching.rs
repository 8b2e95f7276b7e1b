//! Storing, reusing, validating and refreshing replies.

use super::*;

/// Answers at once with these headers and the number of the call.
fn quick(headers: Headers) -> Arc<FakeFunction> {
    FakeFunction::new(move |index, _| async move { Ok(response(200, headers, &format!("reply {index}"))) })
}

#[tokio::test(start_paused = true)]
async fn a_stored_reply_ages_and_is_replaced_when_stale() {
    let function = quick(&[("cache-control", "max-age=60"), ("x", "1")]);
    let shared = shared(&function);
    assert_eq!(fetch(&shared, &cached(), &[]).await.1, "onrush; fwd=uri-miss; ttl=60; stored");
    sleep(Duration::from_secs(59)).await;
    let reply = shared.invoke(call(&cached(), &[])).await.unwrap();
    assert_eq!(reply.response.headers()["age"], "59");
    assert_eq!(reply.response.headers()["date"], "Tue, 14 Nov 2023 22:13:20 GMT", "when it was received");
    assert_eq!(reply.response.headers()["x"], "1");
    assert_eq!((&*reply.node, reply.load.in_flight), ("n-1", 7));
    assert_eq!(read(reply).await, (200, "onrush; hit; ttl=1".into(), "reply 1".into()));
    sleep(Duration::from_secs(1)).await;
    let replaced = fetch(&shared, &cached(), &[]).await;
    assert_eq!(replaced, (200, "onrush; fwd=stale; ttl=60; stored".into(), "reply 2".into()));
}

#[tokio::test(start_paused = true)]
async fn the_reply_of_an_earlier_version_is_not_stored_for_the_one_that_was_asked_for() {
    let function = FakeFunction::new(|index, _| async move {
        let mut response = response(200, &[("cache-control", "max-age=60")], &format!("reply {index}"));
        if index == 1 {
            response.extensions_mut().insert(onrush_invoke::EarlierVersion(VersionNumber(1)));
        }
        Ok(response)
    });
    let shared = shared(&function);
    for reply in ["reply 1", "reply 2", "reply 2"] {
        assert_eq!(fetch(&shared, &cached(), &[]).await.2, reply);
    }
}

#[tokio::test(start_paused = true)]
async fn replies_are_stored_only_if_rfc_9111_allows_it() {
    let table: [(Headers, Headers, bool); 10] = [
        (&[("cache-control", "max-age=60")], &[], true),
        (&[], &[], false),
        (&[("cache-control", "max-age=0")], &[], false),
        (&[("cache-control", "max-age=60, no-store")], &[], false),
        (&[("cache-control", "max-age=60, private")], &[], false),
        (&[("cache-control", "max-age=60"), ("set-cookie", "a=b")], &[], false),
        (&[("cache-control", "max-age=60")], &[("authorization", "Basic x")], false),
        (&[("cache-control", "max-age=60, public")], &[("authorization", "Basic x")], true),
        (&[("cache-control", "max-age=60"), ("vary", "*")], &[], false),
        (&[("cache-control", "max-age=60"), ("age", "61")], &[], false),
    ];
    for (headers, request, is_stored) in table {
        let function = quick(headers);
        let shared = shared(&function);
        for _ in 0..2 {
            fetch(&shared, &cached(), request).await;
        }
        assert_eq!(function.calls() == 1, is_stored, "{headers:?} {request:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_routes_ttl_never_overrides_the_replys_own_directives() {
    let table: [(u16, Headers, bool); 6] = [
        (200, &[], true),
        (301, &[], true),
        (404, &[], false),
        (200, &[("cache-control", "no-store")], false),
        (200, &[("cache-control", "private")], false),
        (200, &[("expires", "0")], false),
    ];
    for (status, headers, is_stored) in table {
        let function = FakeFunction::new(move |_, _| async move { Ok(response(status, headers, "")) });
        let shared = shared(&function);
        let sharing = SharingOptions {
            cache: Some(CacheOptions { ttl: Some(Duration::from_secs(60)), ..caching() }),
            ..cached()
        };
        for _ in 0..2 {
            fetch(&shared, &sharing, &[]).await;
        }
        assert_eq!(function.calls() == 1, is_stored, "{status} {headers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_variant_is_stored_separately() {
    let function = FakeFunction::new(|index, call| async move {
        let language = call.request.headers().get("accept-language").map_or("none", |value| value.to_str().unwrap());
        let headers = [("cache-control", "max-age=60"), ("vary", "accept-language")];
        // The third reply has no `Vary`.
        Ok(response(200, if index == 3 { &headers[..1] } else { &headers }, language))
    });
    let shared = shared(&function);
    let of = |language: &'static str| [("accept-language", language)];
    assert_eq!(fetch(&shared, &both(), &of("de")).await.1, "onrush; fwd=uri-miss; ttl=60; stored");
    assert_eq!(fetch(&shared, &both(), &of("fr")).await.1, "onrush; fwd=vary-miss; ttl=60; stored");
    assert_eq!(fetch(&shared, &both(), &[]).await.1, "onrush; fwd=vary-miss; ttl=60; stored");
    for (headers, wanted) in [(&of("de")[..], "de"), (&of("fr"), "fr"), (&[], "none")] {
        assert_eq!(fetch(&shared, &both(), headers).await, (200, "onrush; hit; ttl=60".into(), wanted.into()));
    }
    assert_eq!(function.calls(), 3);
}

#[tokio::test(start_paused = true)]
async fn stale_while_revalidate_serves_the_stale_reply_and_refreshes_once() {
    let function = FakeFunction::slow(&[("cache-control", "max-age=10, stale-while-revalidate=20")]);
    for sharing in [both(), cached()] {
        let before = function.calls();
        let shared = shared(&function);
        fetch(&shared, &sharing, &[]).await;
        sleep(Duration::from_secs(15)).await;
        let answers = fetch_many(&shared, &sharing, 1_000).await;
        assert!(answers.iter().flatten().all(|(_, cache_status, _)| cache_status == "onrush; hit; ttl=-5"));
        sleep(Duration::from_millis(200)).await;
        assert_eq!(function.calls() - before, 2);
        assert_eq!(fetch(&shared, &sharing, &[]).await.1, "onrush; hit; ttl=9");
        // Stale for longer than `stale-while-revalidate`.
        sleep(Duration::from_secs(40)).await;
        assert_eq!(fetch(&shared, &sharing, &[]).await.1, "onrush; fwd=stale; ttl=10; stored");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_refresh_is_retried_after_a_pause() {
    let function = FakeFunction::new(|index, _| async move {
        let fine = response(200, &[("cache-control", "max-age=10, stale-while-revalidate=60")], "fine");
        if index == 1 { Ok(fine) } else { Err(InvokeError::refused(Code::Overloaded, "full")) }
    });
    let shared = shared(&function);
    fetch(&shared, &both(), &[]).await;
    sleep(Duration::from_secs(15)).await;
    for _ in 0..10 {
        fetch(&shared, &both(), &[]).await;
        settle().await;
    }
    assert_eq!(function.calls(), 2);
    sleep(Duration::from_secs(1)).await;
    fetch(&shared, &both(), &[]).await;
    settle().await;
    assert_eq!(function.calls(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_refresh_removes_a_reply_that_the_function_no_longer_lets_be_stored() {
    let table: [(u16, Headers, &str); 4] =
        [(404, &[], "new"), (200, &[("cache-control", "no-store")], "new"), (200, &[], "new"), (500, &[], "old")];
    for (status, headers, left) in table {
        let function = FakeFunction::new(move |index, _| async move {
            let storable = [("cache-control", "max-age=10, stale-while-revalidate=600")];
            Ok(if index == 1 { response(200, &storable, "old") } else { response(status, headers, "new") })
        });
        let shared = shared(&function);
        fetch(&shared, &both(), &[]).await;
        sleep(Duration::from_secs(15)).await;
        assert_eq!(fetch(&shared, &both(), &[]).await.2, "old", "served while the refresh runs");
        settle().await;
        assert_eq!(fetch(&shared, &both(), &[]).await.2, left, "{status} {headers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn stop_cancels_refreshes_and_calls_that_waited_for_one_execute() {
    let function = FakeFunction::slow(&[("cache-control", "max-age=10, stale-while-revalidate=10")]);
    let shared = shared(&function);
    fetch(&shared, &both(), &[]).await;
    sleep(Duration::from_millis(19_950)).await;
    assert_eq!(fetch(&shared, &both(), &[]).await.1, "onrush; hit; ttl=-10");
    settle().await;
    assert_eq!(function.running(), 1);
    sleep(Duration::from_millis(60)).await;
    let waiter = spawn_call(&shared, call(&both(), &[]));
    settle().await;
    shared.stop();
    settle().await;
    assert_eq!(read(waiter.await.unwrap().unwrap()).await.2, "reply 3");
    sleep(Duration::from_secs(15)).await;
    fetch(&shared, &both(), &[]).await;
    settle().await;
    assert_eq!(function.running(), 0, "no refresh starts after stop");
}

#[tokio::test(start_paused = true)]
async fn stale_if_error_answers_all_calls_of_a_failed_execution() {
    let broken = |failure: u16| {
        FakeFunction::new(move |index, _| async move {
            sleep(Duration::from_millis(100)).await;
            match (index, failure) {
                (1, _) => Ok(response(200, &[("cache-control", "max-age=10, stale-if-error=60")], "stored")),
                (_, 0) => Err(InvokeError::refused(Code::Overloaded, "full")),
                (_, status) => Ok(response(status, &[], "oops")),
            }
        })
    };
    for (failure, forward_status) in [(0, "503"), (500, "500"), (502, "502"), (503, "503"), (504, "504")] {
        let function = broken(failure);
        let shared = shared(&function);
        fetch(&shared, &both(), &[]).await;
        sleep(Duration::from_secs(30)).await;
        let answers = fetch_many(&shared, &both(), 100).await;
        assert!(answers.iter().flatten().all(|(status, _, body)| *status == 200 && body == "stored"));
        assert_eq!((answers.iter().flatten().count(), function.calls()), (100, 2));
        let line = format!("onrush; fwd=stale; fwd-status={forward_status}; ttl=-21");
        assert!(answers.iter().flatten().any(|(_, cache_status, _)| *cache_status == line), "{answers:?}");
        // The function is asked again only after `retry-pause`, and the stale reply is not served forever.
        assert_eq!(fetch(&shared, &both(), &[]).await.1, "onrush; hit; ttl=-21");
        sleep(Duration::from_secs(60)).await;
        let after = shared.invoke(call(&both(), &[])).await;
        assert!(after.is_err() || after.unwrap().response.status().is_server_error());
    }
    // A 404 does not count as an error.
    let function = broken(404);
    let shared = shared(&function);
    fetch(&shared, &both(), &[]).await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(fetch(&shared, &both(), &[]).await.0, 404);
}

#[tokio::test(start_paused = true)]
async fn a_stale_reply_is_validated_with_its_entity_tag() {
    let function = FakeFunction::new(|index, call| async move {
        let asked = call.request.headers().get("if-none-match").map(|tag| tag.to_str().unwrap().to_owned());
        let headers =
            [("cache-control", "max-age=10"), ("etag", "\"v1\""), ("x", if index == 1 { "old" } else { "new" })];
        Ok(match asked.as_deref() {
            Some("\"v1\"") => response(304, &headers, ""),
            Some(other) => response(400, &[], other),
            None => response(200, &headers, "body"),
        })
    });
    let shared = shared(&function);
    // The cache evaluates the client's condition; the function does not see it.
    let mine = [("if-none-match", "\"mine\"")];
    assert_eq!(
        fetch(&shared, &both(), &mine).await,
        (200, "onrush; fwd=uri-miss; ttl=10; stored".into(), "body".into())
    );
    sleep(Duration::from_secs(11)).await;
    let reply = shared.invoke(call(&both(), &mine)).await.unwrap();
    assert_eq!(reply.response.headers()["x"], "new");
    assert_eq!(read(reply).await, (200, "onrush; fwd=stale; fwd-status=304; ttl=10; stored".into(), "body".into()));
    assert_eq!(fetch(&shared, &both(), &[]).await.1, "onrush; hit; ttl=10");
    let same = shared.invoke(call(&both(), &[("if-none-match", "W/\"v1\"")])).await.unwrap();
    assert_eq!(same.response.headers()["etag"], "\"v1\"");
    assert!(!same.response.headers().contains_key("x"));
    assert_eq!(read(same).await, (304, "onrush; hit; ttl=10".into(), String::new()));
}

#[tokio::test(start_paused = true)]
async fn after_a_304_with_another_entity_tag_the_function_is_asked_for_the_complete_reply() {
    let function = FakeFunction::new(|index, call| async move {
        let asked = call.request.headers().contains_key("if-none-match");
        let tag = if index == 1 { "\"v1\"" } else { "\"v2\"" };
        let body = if asked { String::new() } else { format!("reply {index}") };
        Ok(response(if asked { 304 } else { 200 }, &[("cache-control", "max-age=10"), ("etag", tag)], &body))
    });
    let shared = shared(&function);
    fetch(&shared, &both(), &[]).await;
    sleep(Duration::from_secs(11)).await;
    let complete = (200, "onrush; fwd=stale; ttl=10; stored".into(), "reply 3".into());
    assert_eq!(fetch(&shared, &both(), &[]).await, complete);
    assert_eq!(fetch(&shared, &both(), &[]).await.2, "reply 3");
    assert_eq!(function.calls(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_successful_write_makes_the_replies_for_its_uri_invalid() {
    let function = FakeFunction::new(|index, call| async move {
        let status = if *call.request.method() == Method::DELETE { 403 } else { 200 };
        Ok(response(status, &[("cache-control", "max-age=60"), ("vary", "accept")], &format!("reply {index}")))
    });
    let shared = shared(&function);
    assert_eq!(fetch(&shared, &both(), &[]).await.2, "reply 1");
    for (method, uri, expected) in [
        (Method::DELETE, "http://example.com/x", "reply 1"),
        (Method::PUT, "http://example.com/y", "reply 1"),
        (Method::PUT, "http://example.com/x", "reply 5"),
    ] {
        write(&shared, method.clone(), uri).await;
        assert_eq!(fetch(&shared, &both(), &[]).await.2, expected, "{method} {uri}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_execution_that_began_before_a_write_serves_no_later_calls() {
    let function = FakeFunction::new(|index, call| async move {
        if *call.request.method() == Method::GET {
            sleep(Duration::from_millis(100)).await;
        }
        Ok(response(200, &[("cache-control", "max-age=60")], &format!("reply {index}")))
    });
    let shared = shared(&function);
    // A write counts only once there has been a call that can share its reply.
    let before = spawn_call(&shared, call(&both(), &[]));
    settle().await;
    write(&shared, Method::POST, "http://example.com/x").await;
    assert_eq!(fetch(&shared, &both(), &[]).await.2, "reply 3");
    assert_eq!(read(before.await.unwrap().unwrap()).await.2, "reply 1");
    assert_eq!(fetch(&shared, &both(), &[]).await.2, "reply 3");
}

/// Sends a request that changes something.
async fn write(shared: &CachingInvoke, method: Method, uri: &str) {
    let mut write = call(&both(), &[]);
    write.sharing = None;
    *write.request.method_mut() = method;
    *write.request.uri_mut() = uri.parse().unwrap();
    shared.invoke(write).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_reply_to_a_request_with_no_store_is_not_stored_and_removes_no_other() {
    let function = FakeFunction::new(|_, call| async move {
        let asked = call.request.headers().contains_key("if-none-match");
        Ok(response(if asked { 304 } else { 200 }, &[("cache-control", "max-age=10"), ("etag", "\"1\"")], "body"))
    });
    let shared = shared(&function);
    let no_store = [("cache-control", "no-store")];
    for expected in ["onrush; fwd=uri-miss", "onrush; fwd=uri-miss"] {
        assert_eq!(fetch(&shared, &both(), &no_store).await.1, expected);
    }
    assert_eq!(fetch(&shared, &both(), &[]).await.1, "onrush; fwd=uri-miss; ttl=10; stored");
    assert_eq!(fetch(&shared, &both(), &no_store).await.1, "onrush; hit; ttl=10");
    sleep(Duration::from_secs(11)).await;
    assert_eq!(fetch(&shared, &both(), &no_store).await.2, "body");
    let renewed = "onrush; fwd=stale; fwd-status=304; ttl=10; stored";
    assert_eq!(fetch(&shared, &both(), &[]).await.1, renewed, "the stale reply was still there");
}

#[tokio::test(start_paused = true)]
async fn a_no_cache_reply_is_validated_for_each_call() {
    let function = FakeFunction::new(|_, call| async move {
        let asked = call.request.headers().contains_key("if-none-match");
        Ok(response(if asked { 304 } else { 200 }, &[("cache-control", "no-cache"), ("etag", "\"1\"")], "body"))
    });
    let shared = shared(&function);
    assert_eq!(fetch(&shared, &both(), &[]).await.2, "body");
    for round in 2..=3 {
        let renewed = (200, "onrush; fwd=stale; fwd-status=304; ttl=0; stored".into(), "body".into());
        assert_eq!(fetch(&shared, &both(), &[]).await, renewed);
        assert_eq!(function.calls(), round);
    }
}

#[tokio::test(start_paused = true)]
async fn a_head_is_answered_from_a_stored_get_and_stores_one() {
    let function = FakeFunction::new(|_, call| async move {
        assert_eq!(*call.request.method(), Method::GET);
        Ok(response(200, &[("cache-control", "max-age=60")], "four"))
    });
    let shared = shared(&function);
    for line in ["onrush; fwd=uri-miss; ttl=60; stored", "onrush; hit; ttl=60"] {
        let mut head = call(&both(), &[]);
        *head.request.method_mut() = Method::HEAD;
        let reply = shared.invoke(head).await.unwrap();
        assert_eq!(reply.response.headers()["content-length"], "4");
        assert_eq!(read(reply).await, (200, line.into(), String::new()));
    }
    assert_eq!(fetch(&shared, &both(), &[]).await.2, "four");
}

#[tokio::test(start_paused = true)]
async fn a_client_can_force_an_execution_only_with_obey_request() {
    let function = quick(&[("cache-control", "max-age=60")]);
    let shared = shared(&function);
    let obey_request = SharingOptions { cache: Some(CacheOptions { obey_request: true, ..caching() }), ..both() };
    let fresh = [("cache-control", "no-cache")];
    fetch(&shared, &both(), &[]).await;
    assert_eq!(fetch(&shared, &both(), &fresh).await.1, "onrush; hit; ttl=60");
    assert_eq!(fetch(&shared, &obey_request, &fresh).await.1, "onrush; fwd=request; ttl=60; stored");
    assert_eq!(fetch(&shared, &obey_request, &[("cache-control", "no-store")]).await.1, "onrush; hit; ttl=60");
    sleep(Duration::from_secs(30)).await;
    assert_eq!(fetch(&shared, &obey_request, &[("cache-control", "max-age=40")]).await.1, "onrush; hit; ttl=30");
    assert_eq!(
        fetch(&shared, &obey_request, &[("cache-control", "max-age=20")]).await.1,
        "onrush; fwd=request; ttl=60; stored"
    );
    let elsewhere = SharingOptions { key: SharingKey([2; 32]), ..obey_request.clone() };
    let only = [("cache-control", "only-if-cached")];
    assert_eq!(fetch(&shared, &elsewhere, &only).await.0, 504);
    assert_eq!(fetch(&shared, &obey_request, &only).await.0, 200);
    fetch(&shared, &elsewhere, &[("cache-control", "no-store")]).await;
    assert_eq!(fetch(&shared, &elsewhere, &only).await.0, 504, "the request cache_status no-store");
}

#[tokio::test(start_paused = true)]
async fn replies_are_bounded_by_bytes_and_hit_for_miss_keys_by_count() {
    let large =
        FakeFunction::new(
            |_, _| async move { Ok(response(200, &[("cache-control", "max-age=60")], &"x".repeat(100_000))) },
        );
    let config = Config { cache_bytes: bytesize::ByteSize::mb(1), marks: 10, ..Config::default() };
    let shared = shared_with(config.clone(), &large, SharingScope::Gateway);
    let key = |index: usize| {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&index.to_le_bytes());
        SharingKey(key)
    };
    for index in 0..200 {
        fetch(&shared, &SharingOptions { key: key(index), ..both() }, &[]).await;
        assert!(shared.context.replies.bytes() <= 1_000_000, "even before moka runs its own maintenance");
    }
    let (bytes, count, _) = shared.context.replies.enforce_limits();
    assert!(bytes <= 1_000_000 && (1..10).contains(&count), "{bytes} {count}");
    let own = quick(&[("cache-control", "no-store")]);
    let shared = shared_with(config, &own, SharingScope::Gateway);
    for index in 0..200 {
        fetch(&shared, &SharingOptions { key: key(index), ..both() }, &[]).await;
    }
    assert!(shared.context.replies.enforce_limits().2 <= 10);
}

#[tokio::test(start_paused = true)]
async fn the_cache_status_of_other_caches_stays_and_comes_first() {
    let function = quick(&[("cache-control", "max-age=60"), ("cache-status", "origin; hit"), ("age", "5")]);
    let shared = shared(&function);
    assert_eq!(fetch(&shared, &both(), &[]).await.1, "origin; hit, onrush; fwd=uri-miss; ttl=55; stored");
    let reply = shared.invoke(call(&both(), &[("if-none-match", "\"x\"")])).await.unwrap();
    assert_eq!(reply.response.headers()["age"], "5");
    assert_eq!(read(reply).await.1, "origin; hit, onrush; hit; ttl=55");
    assert_eq!(fetch(&shared, &both(), &[]).await.1, "origin; hit, onrush; hit; ttl=55");
}

/// Cost of a cache hit in this crate, including the drop of call and reply. Run it optimised on an idle machine:
/// `cargo nextest run -p onrush-cache --config profile.dev.package.onrush-cache.opt-level=3 --run-ignored only
/// --no-capture`.
#[tokio::test]
#[ignore = "a measurement"]
async fn cost_of_a_cache_hit() {
    const ROUNDS: u32 = 200_000;
    let function = quick(&[
        ("cache-control", "public, max-age=600"),
        ("content-type", "text/html; charset=utf-8"),
        ("content-length", "7"),
        ("last-modified", "Sun, 06 Nov 1994 08:49:37 GMT"),
        ("etag", "\"abc\""),
        ("x-one", "1"),
        ("x-two", "2"),
    ]);
    let shared = shared(&function);
    let sharing =
        SharingOptions { cache: Some(CacheOptions { ttl: Some(Duration::from_secs(600)), ..caching() }), ..both() };
    fetch(&shared, &sharing, &[]).await;
    let calls: Vec<_> = (0..ROUNDS).map(|_| call(&sharing, &[("accept", "*/*"), ("user-agent", "x")])).collect();
    let began = Instant::now();
    for call in calls {
        let reply = shared.invoke(call).await.unwrap();
        std::hint::black_box(reply);
    }
    println!("{:?} for each of {ROUNDS} hits; {} executions", began.elapsed() / ROUNDS, function.calls());
}

#[tokio::test(start_paused = true)]
async fn only_a_fresh_reply_for_the_same_variant_is_found_before_a_call() {
    let find = |shared: &CachingInvoke, sharing: &SharingOptions, headers: Headers| {
        shared.stored_reply(sharing, &call(sharing, headers).request.into_parts().0)
    };
    let cache = shared(&quick(&[("cache-control", "max-age=60"), ("vary", "accept")]));
    assert!(find(&cache, &cached(), &[]).is_none());
    fetch(&cache, &cached(), &[]).await;
    let hit = find(&cache, &cached(), &[]).unwrap();
    assert_eq!(read(hit).await, (200, "onrush; hit; ttl=60".into(), "reply 1".into()));
    assert!(find(&cache, &cached(), &[("accept", "text/html")]).is_none());
    assert_eq!(read(find(&cache, &cached(), &[("range", "bytes=0-1")]).unwrap()).await.2, "re");
    assert!(find(&cache, &coalesced(), &[]).is_none());
    assert!(find(&cache, &SharingOptions { scope: SharingScope::Cluster, ..cached() }, &[]).is_none());
    let obeying = SharingOptions { cache: Some(CacheOptions { obey_request: true, ..caching() }), ..cached() };
    assert!(find(&cache, &obeying, &[("cache-control", "no-cache")]).is_none());
    sleep(Duration::from_secs(60)).await;
    assert!(find(&cache, &cached(), &[]).is_none());

    let cache = shared(&quick(&[("cache-control", "max-age=60"), ("vary", "x-forwarded-for")]));
    fetch(&cache, &cached(), &[]).await;
    assert!(find(&cache, &cached(), &[]).is_none(), "the request does not have that header yet");
}
