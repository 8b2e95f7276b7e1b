//! Which version runs a call while a new one is being prepared.

use onrush_invoke::Fallback;

use super::*;

/// Prepares version 1 of a function and deploys version 2, whose artifact is not there yet. Returns the target of
/// calls to version 2.
async fn deploy_second_version(node: &TestNode, change: impl Fn(u8, &mut FunctionSpec)) -> CallTarget {
    let put = async |digest: u8| {
        let mut spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([digest; 32]), size: 1 });
        change(digest, &mut spec);
        node.commit(Command::PutFunction { name: name("f"), spec, expected: None }).await;
        let revision = node.store.watch().borrow().revision;
        CallTarget::new(name("f"), VersionNumber(digest.into()), revision)
    };
    let first = put(1).await;
    node.call(&first, "/").await.unwrap();
    node.artifacts.gate.forget_permits(100);
    put(2).await
}

/// The target of calls that ask for the newest version, not for a certain one.
fn newest(target: &CallTarget) -> CallTarget {
    CallTarget { fallback: Fallback { earlier_version: true, other_node: false }, ..target.clone() }
}

fn earlier_version(reply: &Reply) -> Option<VersionNumber> {
    reply.response.extensions().get::<EarlierVersion>().map(|earlier| earlier.0)
}

#[tokio::test(start_paused = true)]
async fn the_earlier_version_serves_until_the_new_one_is_ready() {
    let node = test_node(Config::default());
    let second = deploy_second_version(&node, |_, _| ()).await;
    let started = tokio::time::Instant::now();
    let reply = node.call(&newest(&second), "/").await.unwrap();
    assert_eq!((earlier_version(&reply), started.elapsed()), (Some(VersionNumber(1)), Duration::ZERO), "at once");
    let named = node.worker.invoke(call(&second, "/", Duration::from_secs(1))).await.unwrap_err();
    assert_eq!(named.code, Code::DeadlineExceeded, "a call that names a version waits for it");

    node.artifacts.gate.add_permits(100);
    assert_eq!(node.worker.await_ready(&name("f"), VersionNumber(2)).await, Ok(()));
    assert_eq!(earlier_version(&node.call(&newest(&second), "/").await.unwrap()), None);
}

#[tokio::test(start_paused = true)]
async fn the_earlier_version_serves_while_the_new_one_cannot_be_prepared() {
    let node = test_node(Config::default());
    let second = deploy_second_version(&node, |_, _| ()).await;
    node.artifacts.are_missing.store(true, Ordering::SeqCst);
    node.artifacts.gate.add_permits(100);
    let why = node.worker.await_ready(&name("f"), VersionNumber(2)).await.unwrap_err();
    assert!(why.contains("cannot get the artifact"), "{why}");
    for _ in 0..3 {
        let reply = node.call(&newest(&second), "/").await.unwrap();
        assert_eq!(earlier_version(&reply), Some(VersionNumber(1)));
        tokio::time::advance(Duration::from_secs(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn calls_of_an_idempotent_version_do_not_run_on_an_earlier_one_that_is_not() {
    let node = test_node(Config::default());
    let second = deploy_second_version(&node, |version, spec| spec.idempotent = version == 2).await;
    let outcome = node.worker.invoke(call(&newest(&second), "/", Duration::from_secs(1))).await;
    assert_eq!(outcome.unwrap_err().code, Code::DeadlineExceeded);
}

#[tokio::test(start_paused = true)]
async fn after_the_new_version_was_ready_no_call_runs_on_the_earlier_one() {
    let node = test_node(Config { prepared_versions: 3, ..Config::default() });
    let second = deploy_second_version(&node, |_, _| ()).await;
    node.artifacts.gate.add_permits(100);
    node.call(&newest(&second), "/").await.unwrap();
    let first = CallTarget { version: VersionNumber(1), ..second.clone() };
    for other in ["a", "b"] {
        node.call(&first, "/").await.unwrap();
        let other = node.deploy(other, Limits::default()).await;
        node.call(&other, "/").await.unwrap();
    }
    node.call(&first, "/").await.unwrap();
    assert!(node.worker.versions.get(&name("f"), VersionNumber(2)).is_none(), "it was evicted");
    assert_eq!(earlier_version(&node.call(&newest(&second), "/").await.unwrap()), None);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_may_go_to_another_node_is_refused_soon_where_no_version_is_ready() {
    let node = test_node(Config::default());
    let closed = node.artifacts.gate.acquire_many(100).await.unwrap();
    let mut target = node.deploy("f", Limits::default()).await;
    target.fallback = Fallback { earlier_version: true, other_node: true };
    for wait in [50, 0] {
        let started = tokio::time::Instant::now();
        let error = node.call(&target, "/").await.unwrap_err();
        assert_eq!((error.code, error.reached), (Code::Behind, Reached::NotSent));
        assert_eq!(started.elapsed(), Duration::from_millis(wait));
    }
    drop(closed);
    assert_eq!(node.worker.await_ready(&name("f"), VersionNumber(1)).await, Ok(()), "it is prepared in any case");
    node.call(&target, "/").await.unwrap();
}

/// Whether version 1 is still there after this many more seconds.
async fn is_first_kept_after(node: &TestNode, seconds: u64) -> bool {
    for _ in 0..=seconds {
        let catalog = node.store.watch().borrow().clone();
        node.worker.versions.retire_replaced(&catalog);
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    node.worker.versions.len() == 2
}

#[tokio::test(start_paused = true)]
async fn a_version_is_retired_only_after_its_successor_is_ready() {
    let node = test_node(Config::default());
    let second = deploy_second_version(&node, |_, _| ()).await;
    node.call(&newest(&second), "/").await.unwrap();
    assert!(is_first_kept_after(&node, 8).await);

    node.artifacts.gate.add_permits(100);
    node.call(&second, "/").await.unwrap();
    assert!(is_first_kept_after(&node, 3).await);
    assert!(!is_first_kept_after(&node, 3).await);
    assert!(node.worker.versions.get(&name("f"), VersionNumber(2)).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_replaced_version_stays_while_an_alias_or_calls_name_it() {
    let node = test_node(Config::default());
    let second = deploy_second_version(&node, |_, _| ()).await;
    node.artifacts.gate.add_permits(100);
    node.call(&second, "/").await.unwrap();
    let (alias, target) = ("live".parse().unwrap(), "1".parse().unwrap());
    node.commit(Command::SetAlias { name: name("f"), alias, target, annotations: None, expected: None }).await;
    assert!(is_first_kept_after(&node, 600).await);

    node.commit(Command::RemoveAlias { name: name("f"), alias: "live".parse().unwrap() }).await;
    let first = CallTarget { version: VersionNumber(1), ..second };
    for pause in [3, 3, 6, 12] {
        node.call(&first, "/").await.unwrap();
        assert!(is_first_kept_after(&node, pause).await, "{pause}");
    }
    assert!(!is_first_kept_after(&node, 10).await);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_learns_of_a_version_late_leaves_its_calls_to_other_nodes() {
    let node = test_node(Config::default());
    let long_ago = deploy_second_version(&node, |_, _| ()).await;
    let fallback = Fallback { earlier_version: true, other_node: true };
    assert_eq!(node.call(&CallTarget { fallback, ..long_ago }, "/").await.unwrap_err().code, Code::Behind);

    let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([3; 32]), size: 1 });
    let command = Command::PutFunction { name: name("f"), spec, expected: None };
    let proposal =
        Proposal { request: RequestId::new(), at_ms: onrush_seams::WallClock::now_ms(&SystemClock), command };
    let revision = node.store.commit(proposal, Duration::from_secs(1)).await.unwrap().revision;
    let just_now = CallTarget { fallback, ..CallTarget::new(name("f"), VersionNumber(3), revision) };
    assert_eq!(earlier_version(&node.call(&just_now, "/").await.unwrap()), Some(VersionNumber(1)));
}
