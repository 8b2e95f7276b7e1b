//! Entry points for fuzzing: each `check_...` function panics if an invariant does not hold.

use std::sync::Arc;

use http::Method;
use onrush_catalog::Route;
use onrush_filters::{FilterStack, GatewayCount, check_route};
use onrush_types::{PathSegment, Revision, RouteName, RouteSpec, segments};
use serde_json::{Value, json};

use crate::{
    path_readings::{find_readings, normalize_path, resolve_separators},
    route_table::{RouteMiss, RouteTable, TableContext},
};

/// The target of a request. Its normal form has no dots, and each of its readings is a path.
pub fn check_path(target: &str) {
    if let Some(path) = normalize_path(target) {
        let has_dots = |path: &str| path.split('/').any(|segment| matches!(segment, "." | ".."));
        assert!(!has_dots(&path), "the normal form contains dots: {path}");
        if let Some(resolved) = resolve_separators(&path) {
            assert!(!has_dots(&resolved) && resolve_separators(&resolved).is_none(), "not fully resolved: {resolved}");
        }
    }
    for reading in find_readings(target).ok().filter(|_| target.starts_with('/')).unwrap_or_default() {
        assert!(reading.path.starts_with('/'), "a reading is not a path: {reading:?}");
    }
}

/// Routes as JSON, one per line. Each route that the catalog accepts is found by its own host, path and method. Only
/// paths in normal form are checked, because of two that differ in their encoding one may be left out.
pub fn check_routes(bytes: &[u8]) {
    let mut accepted: Vec<RouteSpec> = Vec::new();
    for line in bytes.split(|byte| *byte == b'\n').take(64) {
        let Ok(spec) = serde_json::from_slice::<RouteSpec>(line) else { continue };
        let is_valid = spec.problems().is_empty() && *RouteSpec::normal_path(&spec.path) == *spec.path;
        if check_route(&spec, true).is_empty() {
            let filters = FilterStack::compile(&spec.filters, &GatewayCount::default());
            assert!(filters.is_ok(), "valid filters cannot be built");
        }
        if is_valid && accepted.iter().all(|other| spec.conflict_with(other).is_none()) {
            accepted.push(spec);
        }
    }
    let routes = accepted.iter().enumerate().map(|(number, spec)| {
        let name = RouteName::new("default".parse().expect("a label"), format!("r{number}").parse().expect("a label"));
        let spec = RouteSpec { filters: Vec::new(), ..spec.clone() };
        (name.clone(), Arc::new(Route { name, changed: Revision(1), spec, needs_idempotence: false }))
    });
    let table = RouteTable::build(&routes.collect(), &RouteTable::default(), &TableContext::default());
    for spec in &accepted {
        let host = spec.host.as_deref().map_or("h".to_owned(), |host| host.replace('*', "any"));
        let method = spec.methods.first().map_or(Method::GET, |name| name.parse().expect("a method"));
        let path: String = segments(&spec.path)
            .map(|segment| match segment {
                PathSegment::Literal(text) => format!("/{text}"),
                PathSegment::Parameter(_) => "/one".to_owned(),
                PathSegment::Rest(_) => "/one/two".to_owned(),
            })
            .collect();
        assert_eq!(normalize_path(&path).as_deref(), Some(&*path), "the path is not in normal form");
        let miss = table.site(&host).find(&path, &method).err();
        assert_ne!(miss, Some(RouteMiss::Path), "{host}{path} is not served: {accepted:?}");
    }
}

/// Seeds for [`check_routes`], some of them with filters.
pub fn route_seeds() -> Vec<Vec<u8>> {
    let key_hash = "sha256:2c70e12b7a0646f92279f427c7b38e7334d8e5389cff167a1dc30e73f826b683";
    let documents = [
        vec![
            json!({ "path": "/thumb/{size}/{*rest}", "function": "f", "methods": ["GET"], "filters": [
                { "use": "rate-limit", "rate": "100/s", "burst": 200, "per": "ip" },
                { "use": "cache", "ttl": "60s", "vary": ["accept-language"] },
                { "use": "rewrite", "to": "/resize/{size}/{rest}" },
            ] }),
            json!({ "host": "*.example.com", "path": "/a", "function": "f", "qualifier": "live", "filters": [
                { "use": "cors", "origins": ["https://*.example.com"], "headers": ["content-type"] },
                { "use": "ip-allow", "allow": ["10.0.0.0/8"] },
            ] }),
            json!({ "host": "a.example.com", "path": "/a/{x}/b", "function": "f", "filters": [
                { "use": "spin", "route": "/shop/:order_id/..." },
            ] }),
        ],
        vec![
            json!({ "path": "/a/%C3%A4", "function": "f", "filters": [
                { "use": "headers", "request": { "remove": ["x-debug"] },
                  "response": { "set": { "cache-control": "no-store" } } },
                { "use": "retry", "attempts": 3, "on": ["platform", "5xx"] },
            ] }),
            json!({ "path": "/a/{x}", "function": "f", "filters": [
                { "use": "canary", "to": "next", "weight": 5, "header": "x-canary" },
                { "use": "timeout", "after": "2s" },
                { "use": "body-limit", "size": "1MiB" },
            ] }),
            json!({ "path": "/a/{y}", "function": "f", "methods": ["PUT"], "filters": [
                { "use": "compress", "algorithms": ["zstd", "gzip"], "min-size": "1KiB" },
                { "use": "auth", "keys": [key_hash] },
            ] }),
            json!({ "path": "/", "function": "f" }),
        ],
    ];
    let lines = |routes: &Vec<Value>| routes.iter().map(Value::to_string).collect::<Vec<_>>().join("\n");
    documents.iter().map(|routes| lines(routes).into_bytes()).collect()
}
