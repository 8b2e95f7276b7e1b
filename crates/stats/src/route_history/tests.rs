use serde_json::{Value, json};

use super::*;

/// The start of a minute.
const START_MS: u64 = 1_000 * HOUR_MS;

fn route(namespace: &str, name: &str) -> RouteName {
    RouteName::new(namespace.parse().unwrap(), name.parse().unwrap())
}

fn started_history() -> RouteHistory {
    let mut history = RouteHistory::default();
    history.advance(START_MS);
    history
}

/// Counts requests on a route that is then removed.
fn count(history: &mut RouteHistory, route: &RouteName, status: u16, requests: usize) {
    let counter = history.add_counter(route, "/");
    for _ in 0..requests {
        counter.count_request(Some(status));
    }
}

fn query(resolution: Resolution, now_ms: u64, namespaces: &[&str]) -> RouteQuery {
    let namespaces = namespaces.iter().map(|namespace| namespace.parse().unwrap()).collect();
    RouteQuery { resolution, now_ms, namespaces, name: None }
}

fn totals(report: &RouteReport) -> Value {
    serde_json::to_value(&report.routes).unwrap()
}

#[test]
fn requests_belong_to_the_second_and_the_minute_of_their_response() {
    let mut history = started_history();
    let web = route("shop", "web");
    count(&mut history, &web, 200, 3);
    // A reader in the middle of the second.
    history.advance(START_MS + 400);
    count(&mut history, &web, 204, 2);
    history.advance(START_MS + 1_000);
    count(&mut history, &web, 429, 7);
    history.advance(START_MS + 2_000);

    let seconds = history.report(&query(Resolution::Second, START_MS + 2_500, &["shop"]));
    assert_eq!(seconds.series["2xx"][296..], [0, 5, 0, 0]);
    assert_eq!(seconds.series["4xx"][296..], [0, 0, 7, 0]);
    let minutes = history.report(&query(Resolution::Minute, START_MS + 60_000, &["shop"]));
    assert_eq!(minutes.series["2xx"][57..], [0, 5, 0]);
    assert_eq!(totals(&minutes), json!({ "shop": { "web": { "requests": { "2xx": 5, "4xx": 7 }, "cache": {} } } }));
    assert!(!minutes.is_truncated);
}

#[test]
fn each_status_class_and_cache_result_has_its_own_column() {
    let mut history = started_history();
    let counter = history.add_counter(&route("shop", "web"), "/");
    for status in [None, Some(101), Some(304), Some(503), Some(999)] {
        counter.count_request(status);
    }
    for (index, result) in CacheResult::ALL.into_iter().enumerate() {
        assert_eq!(result as usize, index);
        counter.count_cache_result(result);
    }
    history.advance(START_MS);

    let totals = totals(&history.report(&query(Resolution::Second, START_MS, &["shop"])));
    assert_eq!(totals["shop"]["web"]["requests"], json!({ "cancelled": 1, "1xx": 1, "3xx": 1, "5xx": 2 }));
    assert_eq!(totals["shop"]["web"]["cache"].as_object().unwrap().len(), CacheResult::ALL.len());
}

#[test]
fn old_requests_expire_and_unused_counters_are_dropped() {
    let mut history = started_history();
    let _in_use = history.add_counter(&route("shop", "idle"), "/");
    count(&mut history, &route("shop", "web"), 200, 1);
    history.advance(START_MS + 1_000);
    assert_eq!((history.counters.len(), history.routes.len()), (1, 1));

    let is_listed = |resolution, now_ms| !history.report(&query(resolution, now_ms, &["shop"])).routes.is_empty();
    assert!(is_listed(Resolution::Second, START_MS + 299_999) && !is_listed(Resolution::Second, START_MS + 300_000));
    assert!(is_listed(Resolution::Minute, START_MS + HOUR_MS - 1));
    assert!(!is_listed(Resolution::Minute, START_MS + HOUR_MS));
    assert!(!is_listed(Resolution::Minute, START_MS - 1), "after the clock has stepped back");
    history.advance(START_MS + HOUR_MS);
    assert!(history.routes.is_empty());
}

#[test]
fn a_report_has_only_the_selected_routes_and_adds_up_over_nodes() {
    let mut history = started_history();
    for (namespace, name) in [("shop", "web"), ("shop", "api"), ("blog", "web")] {
        count(&mut history, &route(namespace, name), 200, 1);
    }
    history.advance(START_MS);

    let query = RouteQuery { name: "web".parse().ok(), ..query(Resolution::Minute, START_MS, &["shop"]) };
    let mut sum = RouteReport::default();
    for _ in 0..2 {
        sum.merge(RouteReport::decode(&history.report(&query).encode()).unwrap());
    }
    assert_eq!(totals(&sum), json!({ "shop": { "web": { "requests": { "2xx": 2 }, "cache": {} } } }));
    assert_eq!(sum.series["2xx"][58..], [0, 2]);
}

#[test]
fn a_namespace_with_too_many_routes_loses_only_its_own_quietest() {
    let mut history = started_history();
    count(&mut history, &route("blog", "early"), 200, 1);
    history.advance(START_MS);
    for number in 0..2 * MAX_ROUTES {
        count(&mut history, &route("shop", &format!("r{number}")), 200, 10);
    }
    history.advance(START_MS + 1_000);
    count(&mut history, &route("blog", "late"), 200, 1);
    count(&mut history, &route("shop", "quiet"), 200, 10);
    count(&mut history, &route("shop", "viral"), 200, 11);
    history.advance(START_MS + 2_000);

    assert_eq!(history.routes.len(), MAX_ROUTES);
    let is_kept = |namespace, name| history.routes.contains_key(&route(namespace, name));
    assert!(is_kept("blog", "early") && is_kept("blog", "late") && is_kept("shop", "viral"));
    assert!(!is_kept("shop", "quiet"));
    let is_truncated = |now_ms| history.report(&query(Resolution::Second, now_ms, &["shop"])).is_truncated;
    assert!(is_truncated(START_MS + 2_000) && !is_truncated(START_MS + 400_000));
}
