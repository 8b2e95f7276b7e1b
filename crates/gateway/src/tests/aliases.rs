//! Aliases: the weighted choice of a version for each call.

use onrush_catalog::Command;
use onrush_types::{FunctionName, VersionNumber};
use serde_json::json;

use super::harness::{TestGateway, echo, start_gateway};
use crate::Config;

fn hello() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "hello".parse().unwrap())
}

async fn set_alias(gateway: &TestGateway, target: &str) {
    let (name, alias, target) = (hello(), "live".parse().unwrap(), target.parse().unwrap());
    gateway.commit(Command::SetAlias { name, alias, target, annotations: None, expected: None }).await;
}

/// Makes calls and returns how many of them ran each of the first two versions.
async fn count_versions(gateway: &TestGateway, path: &str, calls: usize) -> [usize; 2] {
    gateway.function.calls.lock().unwrap().clear();
    for _ in 0..calls {
        assert_eq!(gateway.get(path).await.status, 200);
    }
    let calls = gateway.function.calls.lock().unwrap();
    [1, 2].map(|number| calls.iter().filter(|call| call.target.version == VersionNumber(number)).count())
}

#[tokio::test]
async fn calls_of_an_alias_are_divided_by_weight_and_follow_its_changes() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.deploy("hello", |spec| spec.idempotent = true).await;
    assert_eq!(gateway.get("/function/hello@live").await.status, 404);
    set_alias(&gateway, "1=3,2=1").await;
    let [first, second] = count_versions(&gateway, "/function/hello@live", 200).await;
    // Six standard deviations.
    assert!(first + second == 200 && (113..=187).contains(&first), "{first} and {second}");
    gateway.set_route("r", json!({ "path": "/r", "function": "hello", "qualifier": "live" })).await;
    set_alias(&gateway, "2").await;
    assert_eq!(count_versions(&gateway, "/function/hello@live", 5).await, [0, 5]);
    assert_eq!(count_versions(&gateway, "/r", 5).await, [0, 5]);
    assert_eq!(count_versions(&gateway, "/function/hello@1", 5).await, [5, 0]);
}

#[tokio::test]
async fn a_function_whose_concurrency_is_0_takes_no_calls() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.commit(Command::SetCap { name: hello(), cap: Some(0) }).await;
    let refused = gateway.get("/function/hello@1").await;
    assert_eq!((refused.status.as_u16(), &refused.json()["code"]), (429, &json!("rate_limited")));
    gateway.commit(Command::SetCap { name: hello(), cap: None }).await;
    assert_eq!(gateway.get("/function/hello").await.status, 200);
}
