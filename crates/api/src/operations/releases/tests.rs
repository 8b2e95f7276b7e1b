use onrush_types::{FunctionSpec, RuntimeKind};

use super::*;
use crate::{
    operations::{DeployRequest, Progress},
    testing::{Bench, bench},
};

fn hello() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "hello".parse().unwrap())
}

fn live() -> AliasName {
    AliasName { function: hello(), alias: "live".parse().unwrap() }
}

/// An API with this many versions of the function.
async fn deployed(versions: u64) -> Bench {
    let bench = bench();
    for number in 1..=versions {
        let mut spec = FunctionSpec::new(RuntimeKind::Wasm, bench.artifacts.add(b"component"));
        spec.environment.insert("N".to_owned(), number.to_string());
        let request =
            DeployRequest { name: hello(), spec, expected: None, is_engine_named: false, request: RequestId::new() };
        bench.api.deploy(request, Progress::default()).await.unwrap();
    }
    bench
}

async fn set_target(bench: &Bench, target: &str) -> SetAliasOutcome {
    let target = target.parse().unwrap();
    let request = AliasRequest { name: live(), target, annotations: None, expected: None, request: RequestId::new() };
    bench.api.set_alias(request).await.unwrap()
}

#[tokio::test]
async fn the_reply_to_a_change_of_an_alias_waits_for_the_live_nodes() {
    let bench = deployed(1).await;
    let set = set_target(&bench, "1").await;
    assert_eq!(bench.control.awaited.lock().unwrap().last(), Some(&set.revision));
}

#[tokio::test]
async fn a_version_is_published_once() {
    let bench = deployed(3).await;
    let request =
        PublishRequest { name: hello(), annotations: Annotations::new(), expected: None, request: RequestId::new() };
    let first = bench.api.publish(request.clone()).await.unwrap();
    assert_eq!((first.release, first.version, first.changed), (ReleaseNumber(1), VersionNumber(3), true));
    assert!(bench.api.publish(request.clone()).await.unwrap().changed, "a repeated request has its first outcome");
    let again = bench.api.publish(PublishRequest { request: RequestId::new(), ..request.clone() }).await.unwrap();
    assert_eq!((again.release, again.changed), (ReleaseNumber(1), false));
    let other = RequestId::new();
    bench.api.set_voters(3, other).await.unwrap();
    let taken = bench.api.publish(PublishRequest { request: other, ..request }).await.unwrap_err();
    assert_eq!(taken.code, Code::Conflict);
    bench.api.unpublish(hello(), ReleaseNumber(1), RequestId::new()).await.unwrap();
}

#[tokio::test]
async fn a_rollback_restores_the_last_version_that_had_all_calls() {
    let bench = deployed(3).await;
    assert_eq!(bench.api.rollback(live(), RequestId::new()).await.unwrap_err().code, Code::NotFound);
    set_target(&bench, "2").await;
    let nowhere = bench.api.rollback(live(), RequestId::new()).await.unwrap_err();
    assert!(nowhere.code == Code::Conflict && nowhere.message.contains("points to 2"), "{nowhere}");
    assert!(set_target(&bench, "2=90,3=10").await.changed);
    let request = RequestId::new();
    let back = bench.api.rollback(live(), request).await.unwrap();
    assert_eq!((back.alias.target.to_string().as_str(), back.changed), ("2", true));
    let again = bench.api.rollback(live(), request).await.unwrap();
    assert_eq!((again.revision, again.changed), (back.revision, true), "a repeated request has its first outcome");
    set_target(&bench, "3").await;
    assert_eq!(
        bench.api.rollback(live(), RequestId::new()).await.unwrap().alias.target,
        AliasTarget::at(VersionNumber(2))
    );
    bench.api.remove_alias(live(), RequestId::new()).await.unwrap();
    assert_eq!(bench.api.alias(&live(), false).await.unwrap_err().code, Code::NotFound);
}

#[tokio::test]
async fn a_conflict_tells_whether_the_expected_revision_is_outdated() {
    let bench = deployed(2).await;
    let alias = set_target(&bench, "1").await.alias;
    let request = |expected, request| {
        let target = "2".parse().unwrap();
        AliasRequest { name: live(), target, annotations: None, expected, request }
    };
    let outdated = bench.api.set_alias(request(Some(Revision(0)), RequestId::new())).await.unwrap_err();
    assert!(outdated.code == Code::Conflict && outdated.is_outdated(), "{outdated}");
    let used = RequestId::new();
    bench.api.set_voters(3, used).await.unwrap();
    let other = bench.api.set_alias(request(Some(alias.changed), used)).await.unwrap_err();
    assert!(other.code == Code::Conflict && !other.is_outdated(), "{other}");
    assert!(bench.api.set_alias(request(Some(alias.changed), RequestId::new())).await.unwrap().changed);
}
