//! Builds of cluster version 7 match with one matchit tree per host: no empty rest, and no fall-through within a host.
//! Routes that were written for them must not become more open.

use onrush_catalog::Route;
use onrush_filters::FilterRequest;
use proptest::{prelude::*, sample::select, test_runner::RngSeed};

use super::*;

const HOSTS: [Option<&str>; 3] = [Some("a.example.com"), Some("*.example.com"), None];
const PATTERNS: [&str; 9] =
    ["/", "/{*rest}", "/a", "/a/", "/a/{*rest}", "/a/b", "/a/b/{*rest}", "/b/{p}", "/b/{p}/{*rest}"];
const PATHS: [&str; 11] = ["/", "/a", "/a/", "/a//", "/a/b", "/a/b/", "/a/b/c", "/b/", "/b/c", "/b/c/", "/c"];
const METHODS: [&[&str]; 4] = [&[], &["GET"], &["POST"], &["HEAD", "PUT"]];

fn any_routes() -> impl Strategy<Value = Vec<Arc<Route>>> {
    let guards = vec![json!([]), json!([auth()]), json!([{ "use": "ip-allow", "allow": "10.0.0.0/8" }])];
    let fields =
        (select(&HOSTS[..]), select(&PATTERNS[..]), select(&METHODS[..]), select(&["f", "g"][..]), select(guards));
    prop::collection::vec(fields, 2..8).prop_map(|all| {
        let mut routes: Vec<Arc<Route>> = Vec::new();
        for (number, (host, path, methods, function, filters)) in all.into_iter().enumerate() {
            let spec =
                json!({ "host": host, "path": path, "methods": methods, "function": function, "filters": filters });
            let (_, new) = route(&format!("r{number}"), spec);
            if routes.iter().all(|known| known.spec.conflict_with(&new.spec).is_none()) {
                routes.push(new);
            }
        }
        routes
    })
}

/// The routes of a host, by pattern.
type HostTree<'r> = matchit::Router<Vec<&'r Route>>;

fn build_tree<'r>(routes: &'r [Arc<Route>], host: Option<&str>) -> HostTree<'r> {
    let mut tree = HostTree::new();
    for pattern in PATTERNS {
        let is_candidate = |route: &&Route| route.spec.host.as_deref() == host && route.spec.path == pattern;
        let candidates: Vec<_> = routes.iter().map(|route| &**route).filter(is_candidate).collect();
        if !candidates.is_empty() {
            tree.insert(pattern, candidates).unwrap();
        }
    }
    tree
}

/// The route of a request at version 7, or else the routes that made it 405.
fn match_directly<'r>(trees: &[HostTree<'r>], path: &str, method: &str) -> Result<&'r Route, Vec<&'r Route>> {
    let mut refusing = Vec::new();
    for tree in trees {
        let Ok(matched) = tree.at(path) else { continue };
        let candidates = matched.value;
        let listing = |method: &str| {
            let accepts =
                |route: &&Route| route.spec.methods.is_empty() || route.spec.methods.iter().any(|name| name == method);
            candidates.iter().copied().find(accepts)
        };
        match listing(method).or_else(|| listing("GET").filter(|_| method == "HEAD")) {
            Some(route) => return Ok(route),
            None => refusing.extend(candidates),
        }
    }
    Err(refusing)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(39), ..ProptestConfig::with_cases(200) })]

    #[test]
    fn no_request_passes_a_guard_that_stopped_it_at_version_7(routes in any_routes()) {
        let table = table(routes.iter().map(|route| (route.name.clone(), Arc::clone(route))).collect());
        let trees = HOSTS.map(|host| build_tree(&routes, host));
        let requests = PATHS.into_iter().flat_map(|path| ["GET", "HEAD", "POST", "PUT"].map(|name| (path, name)));
        for (path, method) in requests {
            let parts = request(method, path, &[]);
            let before = match_directly(&trees, path, method);
            let Ok(choice) = choose_route(&table, &parts) else {
                prop_assert!(before.is_err() || path.contains("//"), "{method} {path} is no longer served");
                continue;
            };
            let is_direct = table.site("a.example.com").find(path, &parts.method).unwrap().is_direct;
            if let (Ok(before), true) = (&before, is_direct) {
                prop_assert_eq!(&choice.entry.name, &before.name, "{} {}", method, path);
            }
            let before = before.map_or_else(|refusing| refusing, |route| vec![route]);
            for guard in before.into_iter().filter(|route| !route.spec.filters.is_empty()) {
                let mut applied = choice.covering.iter().map(|other| &other.entry).chain([&choice.entry]);
                prop_assert!(applied.any(|entry| entry.name == guard.name), "{method} {path} passes {}", guard.name);
                let passing = FilterRequest { parts: &parts, client: [192, 0, 2, 1].into(), proxy: None, chance: 0 };
                prop_assert!(choice.filters.admit(passing).is_err(), "{method} {path} is admitted");
            }
        }
    }
}
