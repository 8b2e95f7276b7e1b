//! The requests of routes in the last five minutes, with their most frequent paths, referrers, clients and errors.

use std::{cmp::Reverse, time::Duration};

use onrush_api::views::{RouteStatsView, RouteTotalsView};
use tokio::sync::watch;

use super::live_numbers::read_document;
use crate::{
    client::{ApiClient, ConnectionOptions, parse_route_name},
    error::CliError,
    output,
};

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// The lists of the API, with their heads.
const LISTS: [(&str, &str); 5] = [
    ("paths", "PATH"),
    ("referrers", "REFERRER"),
    ("clients", "CLIENT"),
    ("errors", "ERROR"),
    ("failed_paths", "FAILED PATH"),
];

/// The routes, and each list.
pub(super) const TABLES: usize = 1 + LISTS.len();

/// The newest requests, or why they cannot be read. `None` before the first response.
pub(super) type LatestRoutes = Option<Result<RouteStatsView, String>>;

/// The path in the API for one route, or else for those of a namespace, or else for all.
pub(super) fn select_routes(route: Option<&str>, namespace: Option<&str>) -> Result<String, CliError> {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("interval", "second");
    if let Some(route) = route {
        let route = parse_route_name(route, namespace)?;
        query.append_pair("namespace", route.namespace.as_str()).append_pair("name", route.name.as_str());
    } else if let Some(namespace) = namespace {
        query.append_pair("namespace", namespace);
    }
    Ok(format!("/v1/stats/routes?{}", query.finish()))
}

pub(super) async fn read_routes(client: &ApiClient, path: &str) -> Result<RouteStatsView, CliError> {
    read_document(client, path).await
}

/// Reads the requests again and again, while the screen shows them.
pub(super) async fn keep_latest_routes(
    connection: &ConnectionOptions,
    path: &str,
    mut is_shown: watch::Receiver<bool>,
    latest: watch::Sender<LatestRoutes>,
) {
    while is_shown.wait_for(|is_shown| *is_shown).await.is_ok() {
        let read = Box::pin(async { read_routes(&connection.connect().await?, path).await });
        latest.send_replace(Some(read.await.map_err(|error| connection.explain(error).message().to_owned())));
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }
}

/// What the tables cover.
pub(super) fn describe_routes(stats: &RouteStatsView) -> String {
    let total: u64 = stats.routes.iter().map(count_requests).sum();
    let mut text = format!("requests on routes in the last five minutes: {total}");
    if !stats.missing_nodes.is_empty() {
        text.push_str(&format!(", without those of {}", output::join_names(&stats.missing_nodes)));
    }
    if stats.truncated {
        text.push_str("; quiet routes may be missing");
    }
    text
}

/// The tables that have rows, each as its head and at most `max_rows` lines. Clients' text comes last in a line.
pub(super) fn route_tables(stats: &RouteStatsView, max_rows: usize) -> Vec<Vec<String>> {
    let mut routes: Vec<_> = stats.routes.iter().collect();
    routes.sort_by_key(|route| Reverse(count_requests(route)));
    let rows = routes.into_iter().take(max_rows).map(|route| {
        let class = |class: &str| route.requests.get(class).unwrap_or(&0).to_string();
        [count_requests(route).to_string(), class("4xx"), class("5xx"), format!("{}.{}", route.name, route.namespace)]
    });
    let mut tables = vec![output::format_table(["REQUESTS", "4XX", "5XX", "ROUTE"], rows)];

    for (kind, head) in LISTS {
        let entries = stats.top.get(kind).into_iter().flatten().take(max_rows);
        let rows = entries.map(|entry| [entry.requests.to_string(), entry.route.clone(), entry.value.clone()]);
        tables.push(output::format_table(["REQUESTS", "ROUTE", head], rows));
    }
    let tables = tables.iter().map(|table| table.lines().map(str::to_owned).collect::<Vec<_>>());
    tables.filter(|lines| lines.len() > 1).collect()
}

fn count_requests(route: &RouteTotalsView) -> u64 {
    route.requests.values().sum()
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// One route, with a path that tries to control the terminal.
    pub(in crate::commands::top) fn routes() -> RouteStatsView {
        let entry = |value, requests| json!({ "route": "web.shop", "value": value, "requests": requests });
        let document = json!({
            "start_ms": 0, "interval_ms": 1000, "requests": {}, "truncated": false, "missing_nodes": ["n2"],
            "routes": [{ "namespace": "shop", "name": "web", "requests": { "2xx": 7, "5xx": 2 }, "cache": {} }],
            "top": { "paths": [entry("/a\u{1b}[2J\nb", 7), entry("/c", 2)], "referrers": [] },
        });
        serde_json::from_value(document).unwrap()
    }

    #[test]
    fn the_text_of_clients_stays_in_its_line_and_empty_lists_are_left_out() {
        let expected = [
            ["REQUESTS  4XX  5XX  ROUTE", "9         0    2    web.shop"],
            ["REQUESTS  ROUTE     PATH", "7         web.shop  /a\u{fffd}[2J\u{fffd}b"],
        ];
        assert_eq!(route_tables(&routes(), 1), expected);
        assert_eq!(describe_routes(&routes()), "requests on routes in the last five minutes: 9, without those of n2");
    }

    #[test]
    fn a_route_or_a_namespace_is_part_of_the_query() {
        let query = |route, namespace| select_routes(route, namespace).unwrap().replace("/v1/stats/routes?", "");
        assert_eq!(query(None, None), "interval=second");
        assert_eq!(query(None, Some("shop")), "interval=second&namespace=shop");
        assert_eq!(query(Some("web.blog"), None), "interval=second&namespace=blog&name=web");
    }
}
