//! Requests that wait for an execution before they are calls.

use super::*;

/// Does what a gateway does: waits for a running execution, and calls if that gives no reply. `added` are the headers
/// of the platform.
async fn join_or_call(shared: Arc<CachingInvoke>, call: Invocation, added: Headers) -> Result<Reply, InvokeError> {
    let (mut parts, body) = call.request.into_parts();
    let joined = shared.join_execution(call.sharing.as_ref().unwrap(), &mut parts, call.deadline);
    if let Some(reply) = joined.expect("an execution runs").await {
        return Ok(reply);
    }
    for (name, value) in added {
        parts.headers.insert(*name, HeaderValue::from_static(value));
    }
    shared.invoke(Invocation { request: http::Request::from_parts(parts, body), ..call }).await
}

async fn start_leader(shared: &Arc<CachingInvoke>, sharing: &SharingOptions) -> JoinHandle<Result<Reply, InvokeError>> {
    let leader = spawn_call(shared, call(sharing, &[]));
    settle().await;
    leader
}

fn failing() -> Arc<FakeFunction> {
    FakeFunction::new(|_, _| async move {
        sleep(Duration::from_millis(100)).await;
        Err(InvokeError::function(Code::FunctionFailed, "trap"))
    })
}

#[tokio::test(start_paused = true)]
async fn a_request_gets_the_reply_of_a_running_execution_although_its_leader_has_left() {
    let function = FakeFunction::slow(&[]);
    let shared = shared(&function);
    let leader = start_leader(&shared, &coalesced()).await;
    let mut parts = call(&coalesced(), &[]).request.into_parts().0;
    let joined = shared.join_execution(&coalesced(), &mut parts, Deadline::after(Duration::from_secs(1))).unwrap();
    leader.abort();
    assert_eq!(read(joined.await.unwrap()).await, (200, "onrush; fwd=miss; collapsed".into(), "reply 1".into()));
    assert_eq!(function.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_request_joins_only_where_its_call_would() {
    let shared = shared(&FakeFunction::slow(&[]));
    let joins = |sharing: &SharingOptions, headers: Headers| {
        let call = call(sharing, headers);
        shared.join_execution(sharing, &mut call.request.into_parts().0, call.deadline).is_some()
    };
    assert!(!joins(&coalesced(), &[]), "nothing runs");
    let _leader = start_leader(&shared, &coalesced()).await;
    assert!(joins(&coalesced(), &[]));
    assert!(!joins(&coalesced(), &[("range", "bytes=0-1")]));
    assert!(!joins(&both(), &[]));
    for sharing in [
        SharingOptions { key: SharingKey([2; 32]), ..coalesced() },
        SharingOptions { scope: SharingScope::Cluster, ..coalesced() },
        SharingOptions { coalesce: Some(CoalesceOptions { waiters: 0, ..coalesce() }), ..coalesced() },
        SharingOptions { coalesce: Some(CoalesceOptions { lock_age: Duration::ZERO, ..coalesce() }), ..coalesced() },
    ] {
        assert!(!joins(&sharing, &[]), "{sharing:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_for_another_variant_or_for_the_leader_only_is_not_passed_on() {
    let table: [(Headers, Headers, Headers); 3] = [
        (&[("vary", "accept")], &[("accept", "text/html")], &[]),
        (&[("vary", "x-forwarded-for")], &[], &[("x-forwarded-for", "192.0.2.7")]),
        (&[("set-cookie", "a=b")], &[], &[]),
    ];
    for (reply_headers, own, added) in table {
        let shared = shared(&FakeFunction::slow(reply_headers));
        let _leader = start_leader(&shared, &coalesced()).await;
        let reply = join_or_call(shared, call(&coalesced(), own), added).await.unwrap();
        assert_eq!(read(reply).await, (200, "onrush; fwd=miss".into(), "reply 2".into()), "{reply_headers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_failure_that_a_request_has_waited_for_counts_for_its_call() {
    let function = failing();
    let shared = shared(&function);
    let _leader = start_leader(&shared, &coalesced()).await;
    let calls: JoinSet<_> = (0..10).map(|_| join_or_call(Arc::clone(&shared), call(&coalesced(), &[]), &[])).collect();
    assert!(calls.join_all().await.iter().all(Result::is_err));
    assert_eq!(function.calls(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_shared_failure_ends_the_first_attempt_only() {
    let sharing =
        SharingOptions { coalesce: Some(CoalesceOptions { share_errors: true, ..coalesce() }), ..coalesced() };
    for (attempt, executions) in [(1, 1), (2, 2)] {
        let function = failing();
        let shared = shared(&function);
        let _leader = start_leader(&shared, &sharing).await;
        join_or_call(shared, Invocation { attempt, ..call(&sharing, &[]) }, &[]).await.unwrap_err();
        assert_eq!(function.calls(), executions, "attempt {attempt}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_keeps_its_deadline() {
    let shared = shared(&FakeFunction::slow(&[]));
    let _leader = start_leader(&shared, &coalesced()).await;
    let began = Instant::now();
    let short = Invocation { deadline: Deadline::after(Duration::from_millis(50)), ..call(&coalesced(), &[]) };
    let error = join_or_call(shared, short, &[]).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::DeadlineExceeded, Reached::NotSent));
    assert_eq!(began.elapsed(), Duration::from_millis(50));
}
