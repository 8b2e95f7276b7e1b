//! `identical`: ten thousand identical requests at the same moment. How often does the function run?

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use http::Uri;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterNode, ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::burst::{self, BurstReply},
    number_format::format_number,
    results::{ResultTable, RowResult},
    statistics::LatencyHistogram,
};

/// One way to send the requests.
struct BurstCase {
    label: &'static str,
    path: &'static str,
    /// The number of gateways that get requests.
    gateways: usize,
    /// The function may run this often.
    max_executions: f64,
}

const CASES: [BurstCase; 3] = [
    BurstCase { label: "one gateway", path: "/shared", gateways: 1, max_executions: 1.0 },
    BurstCase { label: "three gateways", path: "/shared", gateways: 3, max_executions: 3.0 },
    BurstCase { label: "three, scope = \"cluster\"", path: "/shared-1", gateways: 3, max_executions: 1.0 },
];

/// The function waits for two seconds, so that the last request arrives before the first reply. Its reply has a random
/// number, which shows how many executions there were.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let requests = context.pick(3_000, 10_000);
    // All requests come from one address, which may have three quarters of the connections by default.
    let settings = "[tune.gateway.server]\nmax-connections-per-ip = 16000\n".to_owned();
    let spec = ClusterSpec { settings, ..ClusterSpec::new(context, 3) };
    let cluster = OnrushCluster::start(context, &spec).await?;
    // Without the host in the cache key, because the gateways have different ports.
    let filters = ["{ use = \"coalesce\", host = false }", "{ use = \"coalesce\", host = false, scope = \"cluster\" }"];
    cluster.deploy_routes(context, &filters).await?;
    let gateways: Vec<_> = cluster.nodes.iter().map(ClusterNode::gateway).collect();
    let head = ["requests", "executions", "answered", "p50 ms", "last ms", "`cache-status`, by number"];
    let mut result = RowResult {
        claims: Vec::new(),
        table: ResultTable::new(&head),
        notes: vec!["The connections are open already. The function waits for 2 s.".to_owned()],
    };
    for (number, case) in CASES.iter().enumerate() {
        let urls = case.urls(&gateways, number, requests)?;
        let stats = BurstStats::new(&burst::send_all(&urls).await?);
        print_progress(format!(
            "{}: {} executions, {} of {requests} answered",
            case.label, stats.executions, stats.answered
        ));
        ensure!(stats.answered > 0, "{}: every request failed, one of them with: {}", case.label, stats.last_failure);
        stats.add_to(&mut result, case, requests);
    }
    cluster.stop().await;
    Ok(result)
}

impl BurstCase {
    /// The URLs of all requests. Each case has a query of its own, so that it shares no reply with another.
    fn urls(&self, gateways: &[String], number: usize, requests: usize) -> anyhow::Result<Vec<Uri>> {
        let urls = gateways.iter().take(self.gateways);
        let urls = urls.map(|gateway| format!("{gateway}{}?id&sleep=2000&turn={number}", self.path).parse::<Uri>());
        let urls = urls.collect::<Result<Vec<_>, _>>()?;
        Ok(urls.iter().cycle().take(requests).cloned().collect())
    }
}

/// The replies to one burst.
struct BurstStats {
    executions: usize,
    answered: usize,
    /// The number of replies with each `Cache-Status`, see [`cache_result`].
    cache_results: BTreeMap<String, usize>,
    latencies: LatencyHistogram,
    last_failure: String,
}

impl BurstStats {
    fn new(replies: &[BurstReply]) -> Self {
        let mut execution_ids = BTreeSet::new();
        let mut cache_results = BTreeMap::new();
        let mut answered = 0;
        let mut last_failure = String::new();
        for BurstReply { reply, .. } in replies {
            match reply {
                Ok(reply) if reply.status.is_success() => {
                    answered += 1;
                    execution_ids.insert(reply.body.get(..16).unwrap_or_default().to_vec());
                    let cache_result = cache_result(reply.header("cache-status").unwrap_or("none"));
                    *cache_results.entry(cache_result).or_default() += 1;
                }
                Ok(reply) => last_failure = format!("{}: {}", reply.status, String::from_utf8_lossy(&reply.body)),
                Err(error) => last_failure = error.to_string(),
            }
        }
        let latencies = LatencyHistogram::new(replies.iter().map(|reply| reply.latency));
        Self { executions: execution_ids.len(), answered, cache_results, latencies, last_failure }
    }

    fn add_to(&self, result: &mut RowResult, case: &BurstCase, requests: usize) {
        let BurstCase { label, max_executions, .. } = *case;
        let Self { executions, answered, latencies, .. } = self;
        if *answered < requests {
            result.notes.push(format!("{label}: one of the failed requests: {}", self.last_failure));
        }
        let cache_results = self.cache_results.iter().map(|(cache_result, count)| format!("{count} x {cache_result}"));
        let cache_results: Vec<_> = cache_results.collect();
        result.table.add_line(&[
            &format!("{requests} through {label}"),
            &executions.to_string(),
            &format!("{answered} of {requests}"),
            &format_number(latencies.percentile_ms(50.0)),
            &format_number(latencies.percentile_ms(100.0)),
            &cache_results.join(", "),
        ]);
        let execution_goals = Goals { threshold: max_executions, target: max_executions };
        let answered_goals = Goals { threshold: 100.0, target: 100.0 };
        let answered_percent = *answered as f64 / requests as f64 * 100.0;
        result.claims.extend([
            Claim::at_most(&format!("executions, {label}"), "", execution_goals, *executions as f64),
            Claim::at_least(&format!("answered, {label}"), "%", answered_goals, answered_percent),
        ]);
    }
}

/// Removes the node's name, keys and times from a `Cache-Status`: `n1; fwd=miss; collapsed; ttl=5` becomes
/// `fwd=miss; collapsed`.
fn cache_result(cache_status: &str) -> String {
    let parts = cache_status.split(';').map(str::trim).skip(1);
    let parts: Vec<_> = parts.filter(|part| !part.starts_with("ttl") && !part.starts_with("key")).collect();
    if parts.is_empty() { "none".to_owned() } else { parts.join("; ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_and_the_time_are_removed_from_a_cache_status() {
        assert_eq!(cache_result("n1; fwd=miss; collapsed; ttl=5"), "fwd=miss; collapsed");
        assert_eq!(cache_result("none"), "none");
    }

    #[test]
    fn requests_are_spread_over_the_gateways_of_a_case() {
        let gateways = ["http://a", "http://b", "http://c"].map(str::to_owned);
        let urls = CASES[1].urls(&gateways, 1, 4).unwrap();
        let hosts: Vec<_> = urls.iter().filter_map(Uri::host).collect();
        assert_eq!(hosts, ["a", "b", "c", "a"]);
    }
}
