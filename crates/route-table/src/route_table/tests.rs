use onrush_types::{Revision, RouteFilter, RouteSpec};
use serde_json::json;

use super::*;

pub(crate) fn route(name: &str, spec: serde_json::Value) -> (RouteName, Arc<Route>) {
    let name = RouteName { namespace: "default".parse().unwrap(), name: name.parse().unwrap() };
    let mut spec = spec;
    spec.as_object_mut().unwrap().entry("function").or_insert("f".into());
    let spec: RouteSpec = serde_json::from_value(spec).unwrap();
    assert_eq!(spec.problems(), []);
    (name.clone(), Arc::new(Route { name, changed: Revision(1), spec, needs_idempotence: false }))
}

pub(crate) fn table(routes: Vec<(RouteName, Arc<Route>)>) -> RouteTable {
    RouteTable::build(&routes.into_iter().collect(), &RouteTable::default(), &TableContext::default())
}

/// The name of the matching route, or the status of the response without one.
fn find(table: &RouteTable, host: &str, path: &str, method: &str) -> String {
    match table.site(host).find(path, &method.parse().unwrap()) {
        Ok(matched) => matched.entry.name.name.to_string(),
        Err(RouteMiss::Path) => "404".to_owned(),
        Err(RouteMiss::Method(allow)) => format!("405 {}", allow.to_str().unwrap()),
    }
}

#[test]
fn only_a_route_without_filters_and_tokens_is_transparent() {
    for (is_private, filters, expected) in [
        (false, json!([]), true),
        (true, json!([]), false),
        (true, json!([{ "use": "public" }]), true),
        (true, json!([{ "use": "public" }, { "use": "compress" }]), false),
        (false, json!([{ "use": "of-a-later-version" }]), false),
    ] {
        let (_, route) = route("site", json!({ "path": "/", "filters": filters }));
        let entry = RouteEntry::new(&route, None, &TableContext { is_private, ..TableContext::default() });
        assert_eq!(entry.is_transparent, expected, "{is_private}, {filters}");
    }
}

#[test]
fn specific_hosts_and_literal_segments_have_priority() {
    let table = table(vec![
        route("exact", json!({ "host": "a.example.com", "path": "/x" })),
        route("wild", json!({ "host": "*.example.com", "path": "/{one}" })),
        route("wild-x", json!({ "host": "*.example.com", "path": "/x" })),
        route("every", json!({ "path": "/{*rest}" })),
        route("every-deep", json!({ "path": "/a/{b}/c" })),
        route("every-literal", json!({ "path": "/a/b/c" })),
        route("root", json!({ "path": "/" })),
    ]);
    for (host, path, expected) in [
        ("a.example.com", "/x", "exact"),
        ("A.Example.com", "/x", "exact"),
        ("a.example.com.", "/x", "exact"),
        ("b.example.com", "/x", "wild-x"),
        ("a.example.com", "/y", "wild"),
        ("b.example.com", "/y", "wild"),
        ("a.b.example.com", "/y", "every"),
        ("example.com", "/y", "every"),
        (".example.com", "/y", "every"),
        ("a.example.com", "/y/z", "every"),
        ("other", "/a/b/c", "every-literal"),
        ("other", "/a/x/c", "every-deep"),
        ("other", "/a/x/d", "every"),
        ("other", "/", "root"),
        ("", "/x", "every"),
    ] {
        assert_eq!(find(&table, host, path, "GET"), expected, "{host} {path}");
    }
}

#[test]
fn routes_match_by_method_and_a_miss_lists_the_allowed_ones() {
    let table = table(vec![
        route("read", json!({ "path": "/a/{x}", "methods": ["GET"] })),
        route("write", json!({ "path": "/a/{y}", "methods": ["PUT", "POST"] })),
        route("hosted", json!({ "host": "h.example", "path": "/a/{z}", "methods": ["DELETE"] })),
        route("all", json!({ "path": "/b" })),
        route("some", json!({ "host": "h.example", "path": "/b", "methods": ["HEAD"] })),
    ]);
    for (host, path, method, expected) in [
        ("x", "/a/1", "GET", "read"),
        ("x", "/a/1", "HEAD", "read"),
        ("x", "/a/1", "POST", "write"),
        ("h.example", "/a/1", "POST", "write"),
        ("h.example", "/a/1", "DELETE", "hosted"),
        ("x", "/a/1", "DELETE", "405 GET, HEAD, POST, PUT"),
        ("h.example", "/a/1", "PATCH", "405 DELETE, GET, HEAD, POST, PUT"),
        ("x", "/c", "GET", "404"),
        ("x", "/b", "PROPFIND", "all"),
        ("h.example", "/b", "GET", "all"),
        ("h.example", "/b", "HEAD", "some"),
    ] {
        assert_eq!(find(&table, host, path, method), expected, "{host} {path} {method}");
    }
}

#[test]
fn parameters_have_the_names_of_their_own_route() {
    let table = table(vec![
        route("read", json!({ "path": "/a/{x}/{*rest}", "methods": ["GET"] })),
        route("write", json!({ "path": "/a/{y}/{*z}", "methods": ["PUT"] })),
    ]);
    let matched = table.site("h").find("/a/1/2/3", &Method::PUT).ok().unwrap();
    assert_eq!(["y", "z", "x"].map(|name| matched.entry.parameter("/a/1/2/3", name)), [Some("1"), Some("2/3"), None]);
}

#[test]
fn filters_keep_their_state_until_they_change() {
    let filters = json!([{ "use": "rate-limit", "rate": "1/s" }]);
    let one = route("one", json!({ "path": "/one", "filters": filters }));
    let first = table(vec![one.clone()]);
    let filters_of_one = |table: &RouteTable| {
        let entry = table.entries.values().find(|entry| entry.name.name.as_str() == "one").unwrap();
        Arc::as_ptr(entry.filters.as_ref().unwrap())
    };
    let rebuild = |routes: Vec<(RouteName, Arc<Route>)>, previous: &RouteTable| {
        RouteTable::build(&routes.into_iter().collect(), previous, &TableContext::default())
    };
    let with_second_route = rebuild(vec![one, route("two", json!({ "path": "/two" }))], &first);
    assert_eq!(filters_of_one(&first), filters_of_one(&with_second_route));
    let moved = route("one", json!({ "path": "/uno", "filters": filters }));
    let with_other_path = rebuild(vec![moved], &with_second_route);
    assert_eq!(filters_of_one(&first), filters_of_one(&with_other_path));
    let changed = route("one", json!({ "path": "/uno", "filters": [{ "use": "rate-limit", "rate": "2/s" }] }));
    let with_other_filters = rebuild(vec![changed], &with_other_path);
    assert_ne!(filters_of_one(&first), filters_of_one(&with_other_filters));
}

#[test]
fn a_route_with_unknown_filters_is_in_the_table_with_the_reason() {
    let (name, known) = route("one", json!({ "path": "/one" }));
    let mut route = Route::clone(&known);
    route.spec.filters = vec![RouteFilter { filter: "from-the-future".into(), parameters: serde_json::Map::new() }];
    let table = table(vec![(name, Arc::new(route))]);
    let matched = table.site("h").find("/one", &Method::GET).ok().unwrap();
    assert!(matched.entry.filters.as_ref().err().unwrap().contains("from-the-future"));
}

#[test]
fn a_rest_may_be_empty_and_a_missing_method_falls_through() {
    let table = table(vec![
        route("site", json!({ "host": "h.example", "path": "/{*rest}", "methods": ["GET"] })),
        route("files", json!({ "path": "/files/{*rest}", "methods": ["GET", "PUT"] })),
        route("upload", json!({ "path": "/files/new", "methods": ["POST"] })),
        route("docs", json!({ "path": "/docs/{*rest}" })),
        route("docs-index", json!({ "path": "/docs/" })),
    ]);
    for (host, path, method, expected) in [
        ("h.example", "/", "GET", "site"),
        ("x", "/files/", "GET", "files"),
        ("x", "/files", "GET", "404"),
        ("x", "/docs/", "GET", "docs-index"),
        ("x", "/files/new", "POST", "upload"),
        ("x", "/files/new", "HEAD", "files"),
        ("h.example", "/files/new", "PUT", "files"),
        ("x", "/files/new", "DELETE", "405 GET, HEAD, POST, PUT"),
        ("h.example", "*", "GET", "404"),
    ] {
        assert_eq!(find(&table, host, path, method), expected, "{host} {path} {method}");
    }
}

#[test]
fn a_route_with_needless_encoding_matches_unless_another_has_the_same_path_without() {
    let table = table(vec![
        route("a-encoded", json!({ "path": "/v1/a%3Ab", "methods": ["GET", "PUT"] })),
        route("b-encoded", json!({ "path": "/v1/x%40y" })),
        route("c-plain", json!({ "path": "/v1/a:b", "methods": ["GET"] })),
    ]);
    assert_eq!(find(&table, "h", "/v1/x@y", "GET"), "b-encoded");
    assert_eq!(find(&table, "h", "/v1/a:b", "GET"), "c-plain");
    assert_eq!(find(&table, "h", "/v1/a:b", "PUT"), "405 GET, HEAD");
}

/// Each route is a namespace, a host and a path, and has the name `NAMESPACE-INDEX`.
fn catalog(routes: &[(&str, Option<&str>, &str)], grants: &[(&str, &str)]) -> Catalog {
    let mut catalog = Catalog::default();
    for (index, (namespace, host, path)) in routes.iter().enumerate() {
        let (name, route) =
            route(&format!("{namespace}-{index}"), json!({ "host": host, "path": path, "methods": ["GET"] }));
        let name = RouteName { namespace: namespace.parse().unwrap(), ..name };
        catalog.routes.insert(name.clone(), Arc::new(Route { name, ..Route::clone(&route) }));
    }
    for (host, owner) in grants {
        catalog.hosts.insert((*host).to_owned(), owner.parse().unwrap());
    }
    catalog
}

fn granted_table(catalog: &Catalog) -> RouteTable {
    RouteTable::build(&catalog.routes, &RouteTable::default(), &TableContext::default()).with_grants(&catalog.hosts)
}

#[test]
fn a_granted_host_is_served_only_by_the_routes_of_its_owner() {
    let routes = [
        ("shop", Some("shop.example.com"), "/api/{*rest}"),
        ("preview", Some("*.example.com"), "/{*rest}"),
        ("admin", None, "/status/all"),
        ("admin", Some("shop.example.com"), "/api/older"),
        ("shop", None, "/own"),
        ("blog", Some("blog.example.com"), "/posts"),
        ("preview", Some("one.example.com"), "/one"),
        ("preview", Some("blog.example.com"), "/draft"),
    ];
    let grants = [("shop.example.com", "shop"), ("unused.example.com", "shop"), ("*.example.com", "preview")];
    let table = granted_table(&catalog(&routes, &grants));
    for (host, path, method, expected) in [
        ("shop.example.com", "/api/cart", "GET", "shop-0"),
        ("shop.example.com", "/api/older", "GET", "shop-0"),
        ("shop.example.com", "/own", "GET", "shop-4"),
        ("shop.example.com", "/login", "GET", "404"),
        ("SHOP.example.com.", "/login", "GET", "404"),
        ("shop.example.com", "/login", "POST", "404"),
        ("shop.example.com", "/status/all", "GET", "404"),
        ("unused.example.com", "/login", "GET", "404"),
        ("one.example.com", "/login", "GET", "preview-1"),
        ("two.example.com", "/login", "GET", "preview-1"),
        // The wildcard's grant does not cover a host on which another namespace has routes.
        ("blog.example.com", "/posts", "GET", "blog-5"),
        ("blog.example.com", "/login", "GET", "404"),
        ("blog.example.com", "/draft", "GET", "preview-7"),
        ("blog.example.com", "/status/all", "GET", "admin-2"),
        ("other.example", "/status/all", "GET", "admin-2"),
    ] {
        assert_eq!(find(&table, host, path, method), expected, "{host} {path} {method}");
    }
    assert!(table.site("shop.example.com").find("/api/older", &Method::GET).unwrap().is_direct);
}

#[test]
fn a_grant_outdates_the_table_and_applies_to_routes_without_a_host() {
    let mut catalog = catalog(&[("admin", None, "/")], &[]);
    let before = granted_table(&catalog);
    assert!(before.is_built_from(&catalog) && !before.has_hosts());

    catalog.hosts.insert("*.example.com".to_owned(), "preview".parse().unwrap());
    assert!(!before.is_built_from(&catalog));
    let after = granted_table(&catalog);
    assert!(after.is_built_from(&catalog) && after.has_hosts());
    assert_eq!(["a.example.com", "example.com"].map(|host| find(&after, host, "/", "GET")), ["404", "admin-0"]);
}
