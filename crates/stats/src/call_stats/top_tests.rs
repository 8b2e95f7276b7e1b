use super::*;
use crate::{Resolution, fake::route_request};

/// The start of an hour.
const START_MS: u64 = 3_600_000_000;

struct TestGateway {
    stats: Arc<CallStats>,
    chance: u64,
}

impl TestGateway {
    fn new() -> Self {
        let stats = CallStats::new(0);
        stats.advance(START_MS);
        Self { stats, chance: 1 }
    }

    fn add_route(&self, name: &str) -> Arc<RouteCounter> {
        self.stats.add_route_counter(&RouteName::new("shop".parse().unwrap(), name.parse().unwrap()), "/{*rest}")
    }

    fn count(&mut self, counter: &Arc<RouteCounter>, request: RouteRequest<'_>) {
        // Xorshift.
        self.chance ^= self.chance << 13;
        self.chance ^= self.chance >> 7;
        self.chance ^= self.chance << 17;
        self.stats.count_route_request(counter, &RouteRequest { chance: self.chance, ..request });
    }

    fn report(&self, resolution: Resolution, now_ms: u64) -> RouteReport {
        let query = RouteQuery { resolution, now_ms, namespaces: ["shop".parse().unwrap()].into(), name: None };
        RouteReport::decode(&self.stats.report_routes(&query, now_ms).encode()).unwrap()
    }
}

fn list<'r>(report: &'r RouteReport, kind: &str) -> Vec<(&'r str, u64)> {
    report.top[kind].iter().map(|entry| (entry.value.as_str(), entry.frequency.requests)).collect()
}

#[test]
fn the_lists_of_a_quiet_route_are_exact_and_add_up_over_gateways() {
    let mut sum = RouteReport::default();
    for popular in ["/a?token=hidden", "/a"] {
        let mut gateway = TestGateway::new();
        let web = gateway.add_route("web");
        for _ in 0..3 {
            let referrer = b"https://user:hidden@News.example/hidden?hidden";
            gateway.count(&web, RouteRequest { referrer, ..route_request(popular, 200) });
        }
        let failure = route_request("/hooks/hidden", 502);
        gateway.count(&web, RouteRequest { code: Some("function_failed"), exception: "Error at a.js:7", ..failure });
        sum.merge(gateway.report(Resolution::Second, START_MS + 1_000));
    }

    assert_eq!(list(&sum, "paths"), [("/a", 6), ("/hooks/…", 2)]);
    assert_eq!(list(&sum, "referrers"), [("news.example", 6)]);
    assert_eq!(list(&sum, "clients"), [("192.0.2.7", 8)]);
    assert_eq!(list(&sum, "errors"), [("502 function_failed Error at a.js:7", 2)]);
    assert_eq!(list(&sum, "failed_paths"), [("502 GET /hooks/…", 2)]);
}

#[test]
fn a_flood_of_distinct_paths_hides_neither_a_frequent_one_nor_a_rare_error_nor_a_quiet_route() {
    let mut gateway = TestGateway::new();
    let web = gateway.add_route("web");
    let quiet = gateway.add_route("quiet");
    for second in 1..=20 {
        for number in 0..10_000 {
            // It becomes popular only after the sketch has filled up.
            let path = if number % 20 == 0 && second > 5 { "/viral".to_owned() } else { format!("/{second}/{number}") };
            gateway.count(&web, route_request(&path, 200));
        }
        gateway.count(&web, route_request("/broken", 500));
        gateway.count(&quiet, route_request("/quiet", 404));
        gateway.stats.advance(START_MS + second * 1_000);
    }

    let report = gateway.report(Resolution::Second, START_MS + 20_000);
    let (path, requests) = list(&report, "paths")[0];
    assert!(path == "/viral" && requests.abs_diff(7_500) < 1_500, "{path} {requests}");
    assert!(list(&report, "clients")[0].1.abs_diff(200_000) < 10_000);
    assert_eq!(list(&report, "failed_paths"), [("404 GET /quiet", 20), ("500 GET /broken", 20)]);
}

#[test]
fn the_samples_of_2000_busy_routes_are_few() {
    let mut gateway = TestGateway::new();
    for number in 0..2_000 {
        let route = gateway.add_route(&format!("r{number}"));
        for _ in 0..50 {
            gateway.count(&route, route_request("/", 200));
        }
    }

    let samples = gateway.stats.sampler.take().samples;
    let requests: u64 = samples.iter().map(|sample| sample.weight).sum();
    assert!(samples.len() < 6_000 && requests.abs_diff(100_000) < 10_000, "{} for {requests}", samples.len());
}

#[test]
fn values_expire_with_their_period() {
    let mut gateway = TestGateway::new();
    let web = gateway.add_route("web");
    gateway.count(&web, route_request("/early", 200));
    for (minute, expected) in [(1, [1, 1]), (4, [1, 1]), (5, [0, 1]), (59, [0, 1]), (60, [0, 0])] {
        let now_ms = START_MS + minute * 60_000;
        gateway.stats.advance(now_ms);
        let count = |resolution| gateway.report(resolution, now_ms).top["paths"].len();
        assert_eq!([Resolution::Second, Resolution::Minute].map(count), expected, "{minute}");
    }
}
