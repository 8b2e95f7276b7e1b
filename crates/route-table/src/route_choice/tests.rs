mod direct_matches; // indirect matches keep the guards that applied before they existed
mod servers; // the gateway against the readings of common servers

use http::Request;
use serde_json::{Value, json};

use super::*;
use crate::route_table::{
    TableContext,
    tests::{route, table},
};

fn auth() -> Value {
    json!({ "use": "auth", "keys": ["0".repeat(64)] })
}

fn request(method: &str, target: &str, headers: &[(&str, &str)]) -> Parts {
    let request = Request::builder().method(method).uri(target).header("host", "a.example.com");
    headers
        .iter()
        .fold(request, |request, (name, value)| request.header(*name, *value))
        .body(())
        .unwrap()
        .into_parts()
        .0
}

/// The route and, behind `+`, those that cover the request; or the status of the refusal.
fn describe(table: &RouteTable, parts: &Parts) -> String {
    match choose_route(table, parts) {
        Ok(choice) => {
            let entries = [&choice.entry].into_iter().chain(choice.covering.iter().map(|other| &other.entry));
            entries.map(|entry| entry.name.name.as_str()).collect::<Vec<_>>().join("+")
        }
        Err(no_route) if no_route.allowed_methods.is_some() => "405".to_owned(),
        Err(no_route) if no_route.error.code == Code::NotFound => "404".to_owned(),
        Err(_) => "400".to_owned(),
    }
}

/// Each case is `[METHOD ]TARGET` and its description.
#[track_caller]
fn check(table: &RouteTable, cases: &[(&str, &str)]) {
    for (line, expected) in cases {
        let (method, target) = line.split_once(' ').unwrap_or(("GET", line));
        assert_eq!(describe(table, &request(method, target, &[])), *expected, "{line}");
    }
}

#[test]
fn other_spellings_of_a_guarded_path_pass_its_guards_or_are_refused() {
    let table = table(vec![
        route("all", json!({ "path": "/{*rest}" })),
        route("admin", json!({ "path": "/admin/{*rest}", "filters": [auth()] })),
        route("login", json!({ "path": "/admin/login" })),
        route("export", json!({ "path": "/export", "filters": [auth()] })),
        route("script", json!({ "path": "/tools.php", "filters": [auth()] })),
        route("page", json!({ "path": "/team/index.html", "filters": [auth()] })),
        route("cafe", json!({ "path": "/caf%C3%A9/a%7Cb", "filters": [auth()] })),
        route("scoped", json!({ "path": "/pkg/@corp%2Fcore", "filters": [auth()] })),
    ]);
    let covered = |route: &str, paths: &[&str]| {
        let expected = format!("all+{route}");
        check(&table, &paths.iter().map(|path| (*path, expected.as_str())).collect::<Vec<_>>());
    };
    covered("admin", &["/admin", "/ADMIN/x", "/admin;a/x", "/;a/admin/x", "//a/admin/x", "/\\a/admin/x", "/admin%5Cx"]);
    covered("admin", &["/index.php/admin/x", "/admin%20/x", "/ADMIN/login"]);
    covered("export", &["/export/", "/Export//", "/export;a/b", "/export%0A", "/export%00.png", "/export/index.html"]);
    covered("script", &["/tools.php/x/y"]);
    covered("page", &["/team/", "/team", "/team/index.html/x.y"]);
    covered("cafe", &["/café/a|b", "/CAF%C3%89/a%7cb"]);
    covered("scoped", &["/pkg/@corp/core"]);
    for path in ["/admin\\x", "/a\\..\\admin/x", "//admin/x", "/admin%2Fx", "/a/..;/admin/x", "/a/..%5Cadmin/x"] {
        check(&table, &[(path, "400")]);
    }
    check(&table, &[("/admin/", "admin"), ("/admin/login", "login"), ("/admin/login/", "admin")]);
}

#[test]
fn ordinary_paths_are_served_beside_guarded_ones() {
    let open_site = table(vec![
        route("all", json!({ "path": "/{*rest}" })),
        route("image", json!({ "path": "/img/{url}" })),
        route("admin", json!({ "path": "/admin/{*rest}", "filters": [auth()] })),
        route("other", json!({ "path": "/billing/{*rest}", "function": "g", "filters": [auth()] })),
    ]);
    for path in "/ /About/ /a;jsessionid=1/b /a%2Fb //a /a//b /a\\b /administrator /a/admin/x /a..b/... /.well-known/x \
        /index.html /Billing/x /a?next=/admin/../x /a%252F..%252Fadmin"
        .split(' ')
    {
        check(&open_site, &[(path, "all")]);
    }
    check(&open_site, &[("/img/https:%2F%2Fa.example%2Fb.png", "image")]);

    let closed_site = table(vec![
        route("all", json!({ "path": "/{*rest}", "filters": [auth()] })),
        route("health", json!({ "path": "/health" })),
        route("me", json!({ "path": "/users/me" })),
        route("file", json!({ "path": "/pub/{file}" })),
        route("assets", json!({ "path": "/assets/{*rest}" })),
    ]);
    check(&closed_site, &[("/health", "health"), ("/pub/index.html", "file"), ("/pub/What%3F%20", "file")]);
    check(&closed_site, &[("/assets/A;v=1/b%2Fc/", "assets"), ("/health/", "all")]);
    check(&closed_site, &[("/pub/;a", "file+all"), ("/pub/a%2Fb", "400"), ("/users/%6De", "me+all")]);
}

#[test]
fn hidden_dots_cannot_leave_a_route_even_without_guards() {
    let rewrite = |rewrite: Value| json!([rewrite]);
    let table = table(vec![
        route("pub", json!({ "path": "/pub/{*rest}" })),
        route(
            "files",
            json!({ "path": "/f/{*rest}", "filters": rewrite(json!({ "use": "rewrite", "to": "/a/b/{rest}" })) }),
        ),
        route(
            "hidden",
            json!({ "path": "/h/{name}", "filters": rewrite(json!({ "use": "rewrite", "to": "/a/.{name}/x" })) }),
        ),
        route(
            "regex",
            json!({ "path": "/i/{name}", "filters": rewrite(json!({
            "use": "rewrite", "regex": "^/i/(.*)\\.png$", "to": "/img/$1/small"
        })) }),
        ),
    ]);
    for path in "/pub/..%2Fx /pub/%2e%2e%2fx /pub/a/..;/..;/x /pub/..\\x /pub//..%5Cx /pub/a%2F..%2F..%2Fpub%2Fx \
        /f/..%2Fx /h/.;a /i/...png"
        .split(' ')
    {
        check(&table, &[(path, "400")]);
    }
    check(&table, &[("/pub/a%2F..%2Fb", "pub"), ("/f/a/..;/b", "files"), ("/h/a", "hidden"), ("/i/a.png", "regex")]);
}

#[test]
fn routes_are_compared_by_the_paths_that_their_function_sees() {
    let strip = |prefix: &str| json!({ "use": "rewrite", "prefix": prefix, "to": "/" });
    let to = |to: &str| json!({ "use": "rewrite", "to": to });
    let open_site = table(vec![
        route("all", json!({ "path": "/{*rest}" })),
        route("v1", json!({ "host": "a.example.com", "path": "/v1/{*rest}", "filters": [strip("/v1")] })),
        route("admin", json!({ "path": "/admin/{*rest}", "filters": [auth()] })),
        route("login", json!({ "path": "/admin/login" })),
        route("status", json!({ "path": "/status", "filters": [to("/admin/status")] })),
        route("report", json!({ "path": "/reports/{name}", "filters": [auth(), to("/{name}.pdf")] })),
        route("api", json!({ "host": "a.example.com", "path": "/api/{*rest}", "filters": [auth(), strip("/api")] })),
    ]);
    check(&open_site, &[("/v1/admin/x", "v1+admin"), ("/v1//a/admin/x", "v1+admin"), ("/v1/x", "v1")]);
    check(&open_site, &[("/v1/admin/login", "v1"), ("/v1/admin/LOGIN", "v1+admin"), ("/status", "status")]);
    check(&open_site, &[("/q3.pdf", "all+report"), ("/q3", "all"), ("/api/admin/x", "api+admin")]);

    let regex = json!({ "use": "rewrite", "regex": "[a-z]+/([0-9]+)", "to": "picture/$1" });
    let closed_site = table(vec![
        route("all", json!({ "path": "/{*rest}", "filters": [auth()] })),
        route("share", json!({ "path": "/share/{*rest}", "filters": [to("/pub/{rest}")] })),
        route("regex", json!({ "path": "/img/{id}", "filters": [regex] })),
    ]);
    check(&closed_site, &[("/share/a", "share"), ("/img/7", "regex"), ("/pub/a", "all")]);
}

#[test]
fn another_method_does_not_lead_past_a_guard_or_a_limit() {
    let table = table(vec![
        route("all", json!({ "path": "/{*rest}" })),
        route(
            "login",
            json!({ "path": "/login", "methods": ["POST"], "filters": [{ "use": "rate-limit", "rate": "5/m" }] }),
        ),
        route("report", json!({ "path": "/report", "methods": ["GET"], "filters": [auth()] })),
        route("edit", json!({ "path": "/items/{id}", "methods": ["GET", "POST"] })),
        route("delete", json!({ "path": "/items/{id}", "methods": ["DELETE"], "filters": [auth()] })),
        route("write", json!({ "host": "a.example.com", "path": "/notes", "methods": ["PUT"], "filters": [auth()] })),
        route("read", json!({ "host": "a.example.com", "path": "/diary", "methods": ["GET"], "filters": [auth()] })),
        route(
            "apart",
            json!({ "host": "a.example.com", "path": "/g", "methods": ["GET"], "function": "g", "filters": [auth()] }),
        ),
    ]);
    check(&table, &[("GET /login", "all"), ("POST /login/", "all+login"), ("post /login", "all+login")]);
    check(&table, &[("HEAD /report", "report"), ("HEAD /Report", "all+report"), ("get /report", "all+report")]);
    check(&table, &[("POST /report", "all+report"), ("POST /REPORT/", "all+report"), ("POST /diary", "all+read")]);
    check(&table, &[("GET /notes", "all"), ("POST /notes", "all+write"), ("POST /g", "all")]);
    check(&table, &[("POST /items/1", "edit"), ("POST /items/1?a&%5Fmethod=delete", "edit+delete")]);
    for (name, value, expected) in [
        ("x-http-method-override", "DELETE", "edit+delete"),
        ("x_http_method_override", "get, delete", "edit+delete"),
        ("x-method-override", "GET", "edit"),
        ("x-original-url", "/report?a", "edit+report"),
        ("x-rewrite-url", "https://a.example.com/report", "edit+report"),
        ("x-original-url", "/items/1?a", "edit"),
    ] {
        assert_eq!(describe(&table, &request("POST", "/items/1", &[(name, value)])), expected, "{name}: {value}");
    }
}

#[test]
fn a_whole_site_does_not_open_the_guarded_paths_of_its_function() {
    let host = "a.example.com";
    let table = table(vec![
        route("site", json!({ "host": host, "path": "/{*rest}" })),
        route("all", json!({ "path": "/{*rest}", "filters": [auth()] })),
        route("admin", json!({ "path": "/admin/{*rest}", "filters": [auth()] })),
        route("login", json!({ "path": "/admin/login" })),
        route("status", json!({ "host": host, "path": "/admin/status" })),
        route("limited", json!({ "path": "/search", "filters": [{ "use": "rate-limit", "rate": "1/s" }] })),
        route("other", json!({ "path": "/billing", "function": "g", "filters": [auth()] })),
    ]);
    check(&table, &[("/admin/x", "site+admin"), ("/Admin", "site+admin"), ("/", "site"), ("/x", "site")]);
    check(&table, &[("/admin/login", "site"), ("/admin/status", "status"), ("/search", "site"), ("/billing", "site")]);
}

#[test]
fn the_token_of_a_private_cluster_is_a_guard() {
    let routes = [
        route("all", json!({ "path": "/{*rest}", "filters": [{ "use": "public" }] })),
        route("admin", json!({ "path": "/admin/{*rest}", "methods": ["GET"] })),
    ];
    let context = TableContext { is_private: true, ..TableContext::default() };
    let table = RouteTable::build(&routes.into_iter().collect(), &RouteTable::default(), &context);
    check(&table, &[("/Admin/x", "all+admin"), ("POST /admin/x", "all+admin"), ("/x", "all")]);
}

#[test]
fn a_route_with_unknown_filters_closes_its_other_spellings() {
    let table = table(vec![
        route("all", json!({ "path": "/{*rest}" })),
        route("newer", json!({ "path": "/admin", "filters": [{ "use": "shield" }] })),
    ]);
    let refusal = choose_route(&table, &request("GET", "/admin/", &[])).err().unwrap();
    assert_eq!(refusal.error.code, Code::Unavailable);
}
