//! Models of common servers, written without the gateway's readings. The function has a handler for each route. A
//! request that the gateway lets through must have passed the guard of the handler that each server runs.

use std::sync::LazyLock;

use percent_encoding::percent_decode_str;
use proptest::{prelude::*, sample::select, test_runner::RngSeed};

use super::*;

struct Server {
    name: &'static str,
    read: fn(&str) -> String,
    ignores_case: bool,
    ignores_final_slash: bool,
}

const SERVERS: [Server; 9] = [
    Server { name: "WHATWG URL", read: whatwg, ignores_case: false, ignores_final_slash: false },
    Server { name: "Express", read: str::to_owned, ignores_case: true, ignores_final_slash: true },
    Server { name: "Django", read: decode, ignores_case: false, ignores_final_slash: false },
    Server { name: "Werkzeug", read: |path| merge(&decode(path)), ignores_case: false, ignores_final_slash: true },
    Server { name: "Go", read: |path| clean(&decode(path)), ignores_case: false, ignores_final_slash: false },
    Server { name: "servlet", read: servlet, ignores_case: false, ignores_final_slash: true },
    Server { name: "PHP", read: php, ignores_case: false, ignores_final_slash: true },
    Server { name: "files", read: files, ignores_case: false, ignores_final_slash: true },
    Server {
        name: "URL, then files",
        read: |path| files(&whatwg(path)),
        ignores_case: true,
        ignores_final_slash: true,
    },
];

/// `new URL(path, base).pathname`.
fn whatwg(path: &str) -> String {
    let path = path.replace('\\', "/");
    let behind_host =
        path.strip_prefix("//").map(|rest| rest.trim_start_matches('/').split_once('/').unwrap_or_default().1);
    let mut kept = Vec::new();
    let mut ends_with_dots = false;
    for segment in behind_host.unwrap_or(&path[1..]).split('/') {
        let decoded = segment.to_lowercase().replace("%2e", ".");
        ends_with_dots = matches!(decoded.as_str(), "." | "..");
        match decoded.as_str() {
            "." => {}
            ".." => drop(kept.pop()),
            _ => kept.push(segment),
        }
    }
    kept.extend(ends_with_dots.then_some(""));
    format!("/{}", kept.join("/"))
}

fn decode(path: &str) -> String {
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

fn merge(path: &str) -> String {
    if path.contains("//") { merge(&path.replace("//", "/")) } else { path.to_owned() }
}

/// Go's `path.Clean`, keeping a final slash.
fn clean(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/').filter(|segment| !matches!(*segment, "" | ".")) {
        if segment == ".." {
            kept.pop();
        } else {
            kept.push(segment);
        }
    }
    merge(&format!("/{}{}", kept.join("/"), if path.ends_with('/') { "/" } else { "" }))
}

fn servlet(path: &str) -> String {
    let segments: Vec<_> = path.split('/').map(|segment| segment.split(';').next().unwrap()).collect();
    clean(&decode(&segments.join("/")).replace('\\', "/"))
}

/// A front controller that uses `parse_url`.
fn php(path: &str) -> String {
    let path = path.strip_prefix("//").map_or(path, |rest| rest.find('/').map_or("/", |end| &rest[end..]));
    let path = decode(path);
    path.strip_prefix("/index.php/").map_or_else(|| path.clone(), |rest| format!("/{rest}"))
}

fn files(path: &str) -> String {
    clean(&decode(path))
}

/// The path of a route, its `rewrite`, and the pattern of its handler.
type TestRoute = (&'static str, Option<(&'static str, &'static str)>, &'static str);

const ROUTES: [TestRoute; 11] = [
    ("/{*rest}", None, "/*"),
    ("/admin/{*rest}", None, "/admin/*"),
    ("/admin/x", None, "/admin/x"),
    ("/export", None, "/export"),
    ("/pub/{*rest}", None, "/pub/*"),
    ("/u/{id}", None, "/u/:"),
    ("/u/{id}/admin", None, "/u/:/admin"),
    ("/u/x", None, "/u/x"),
    ("/v1/{*rest}", Some(("/v1", "/")), "/*"),
    ("/files/{*rest}", Some(("/files", "/pub")), "/pub/*"),
    ("/panel/{*rest}", Some(("/panel", "/inner")), "/inner/*"),
];

/// For each route, the priority of its handler if the server's router matches it with this path.
fn match_handlers(server: &Server, path: &str) -> [Option<Vec<u8>>; ROUTES.len()] {
    static PATTERNS: LazyLock<[Vec<&str>; ROUTES.len()]> =
        LazyLock::new(|| ROUTES.map(|(_, _, pattern)| pattern.split('/').skip(1).collect()));
    let path = if server.ignores_case { path.to_lowercase() } else { path.to_owned() };
    let path = if server.ignores_final_slash { path.trim_suffix('/') } else { &path };
    let segments: Vec<_> = path.split('/').skip(1).collect();
    PATTERNS.each_ref().map(|pattern| match_handler(server, pattern, &segments))
}

fn match_handler(server: &Server, pattern: &[&str], segments: &[&str]) -> Option<Vec<u8>> {
    let mut segments = segments.iter().copied();
    let mut priority = Vec::new();
    for &expected in pattern {
        priority.push(match (expected, segments.next()) {
            ("*", next) => return (next.is_some() || server.ignores_final_slash).then(|| [priority, vec![0]].concat()),
            (":", Some(segment)) if !segment.is_empty() => 1,
            (literal, Some(segment)) if literal == segment => 2,
            _ => return None,
        });
    }
    segments.next().is_none().then(|| [priority, vec![3]].concat())
}

fn any_path() -> impl Strategy<Value = String> {
    let words = "admin admin export pub u x x v1 v1 files panel inner ADMIN Export %61dmin %78 index.php .. . %2e%2E ";
    let separators = "/ / / / / / / / // \\ %2F %2f %5C ;a/ ;/ ; %3B/ /\\";
    let pairs = (select(separators.split(' ').collect::<Vec<_>>()), select(words.split(' ').collect::<Vec<_>>()));
    prop::collection::vec(pairs, 1..5).prop_map(|pairs| {
        let path: String = pairs.into_iter().flat_map(|(separator, word)| [separator, word]).collect();
        if path.starts_with('/') { path } else { format!("/{path}") }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(39), ..ProptestConfig::with_cases(100) })]

    #[test]
    fn no_server_runs_a_handler_whose_guard_was_not_passed(
        // For each route: absent, open or guarded.
        guards in prop::collection::vec(prop::option::weighted(0.7, any::<bool>()), ROUTES.len()),
        paths in prop::collection::vec(any_path(), 100),
    ) {
        let present: Vec<_> = (0..ROUTES.len()).filter_map(|index| Some((index, guards[index]?))).collect();
        let table = table(present.iter().map(|&(index, is_guarded)| {
            let (path, rewrite, _) = ROUTES[index];
            let rewrite = rewrite.map(|(prefix, to)| json!({ "use": "rewrite", "prefix": prefix, "to": to }));
            let filters: Vec<_> = rewrite.into_iter().chain(is_guarded.then(auth)).collect();
            route(&format!("r{index}"), json!({ "path": path, "filters": filters }))
        }).collect());

        for path in &paths {
            let Ok(choice) = choose_route(&table, &request("GET", path, &[])) else { continue };
            let applied = choice.covering.iter().map(|other| &other.entry).chain([&choice.entry]);
            let applied: Vec<usize> = applied.map(|entry| entry.name.name.as_str()[1..].parse().unwrap()).collect();
            let mut checked = Vec::new();
            for server in &SERVERS {
                let read = (server.read)(choice.function_uri.path_and_query.path());
                // Most servers agree on most paths.
                let reading = (server.ignores_case, server.ignores_final_slash, read.clone());
                if checked.contains(&reading) {
                    continue;
                }
                checked.push(reading);

                let priorities = match_handlers(server, &read);
                let Some(best) = present.iter().filter_map(|(index, _)| priorities[*index].as_ref()).max() else {
                    continue;
                };
                // Several routes may lead to one handler.
                let mut routes = present.iter().filter(|(index, _)| priorities[*index].as_ref() == Some(best));
                let is_allowed = routes.any(|&(index, is_guarded)| !is_guarded || applied.contains(&index));
                prop_assert!(is_allowed, "{} reads {path} as {read}; routed to {}", server.name, choice.entry.name);
            }
        }
    }
}
