use std::{collections::BTreeSet, fs, path::Path};

use axum::body::{Body, to_bytes};
use http::{Request, Response};
use tower::ServiceExt as _;

use super::{FILES, StaticFile};
use crate::testing::{Bench, answer, ask, bench, private_bench};

async fn get_with_header(bench: &Bench, path: &str, name: &str, value: &str) -> Response<Body> {
    let request = Request::get(path).header(name, value).body(Body::empty()).unwrap();
    bench.api.router().unwrap().oneshot(request).await.unwrap()
}

#[tokio::test]
async fn a_private_cluster_serves_the_files_without_a_token_and_nothing_else() {
    let bench = private_bench();
    for file in FILES {
        let (status, text) = ask(&bench, "GET", &format!("/ui/{}", file.relative_url()), None).await;
        assert_eq!((status, text), (200, file.content()), "{}", file.name);
    }
    for path in ["/ui/unknown.js", "/ui/../v1/cluster", "/uix", "/v1/cluster"] {
        assert_eq!(ask(&bench, "GET", path, None).await.0, 401, "{path}");
    }
}

#[tokio::test]
async fn the_path_without_a_slash_redirects_relatively() {
    let response = answer(&private_bench(), "GET", "/ui", None).await;
    assert_eq!(response.status(), 307);
    assert_eq!(response.headers()["location"], "ui/");
}

#[tokio::test]
async fn files_have_their_type_and_the_security_headers() {
    let bench = bench();
    for (path, kind) in [
        ("/ui/", "text/html; charset=utf-8"),
        ("/ui/style.css", "text/css; charset=utf-8"),
        ("/ui/icon.svg", "image/svg+xml"),
        ("/ui/pages/overview.js", "text/javascript; charset=utf-8"),
    ] {
        let response = answer(&bench, "GET", path, None).await;
        let headers = response.headers();
        assert_eq!(headers["content-type"], kind);
        assert_eq!(headers["x-content-type-options"], "nosniff");
        let policy = headers["content-security-policy"].to_str().unwrap();
        assert!(policy.starts_with("default-src 'none';") && !policy.contains("unsafe"), "{policy}");
    }
    assert_eq!(ask(&bench, "GET", "/ui/unknown.js", None).await.0, 404);
    assert_eq!(ask(&bench, "POST", "/ui/", None).await.0, 405);
}

#[tokio::test]
async fn an_unchanged_file_is_not_sent_again() {
    let bench = bench();
    let first = answer(&bench, "GET", "/ui/app.js", None).await;
    let etag = first.headers()["etag"].to_str().unwrap();
    let second = get_with_header(&bench, "/ui/app.js", "if-none-match", etag).await;
    assert_eq!(second.status(), 304);
    assert_eq!(second.headers()["etag"], etag);
    assert!(to_bytes(second.into_body(), 1 << 20).await.unwrap().is_empty());
    assert_eq!(get_with_header(&bench, "/ui/api.js", "if-none-match", etag).await.status(), 200);
}

#[tokio::test]
async fn a_browser_gets_less_than_60_kb() {
    let bench = bench();
    // What browsers accept over HTTPS, and over plain HTTP. The screen Usage is loaded later.
    for (accepted, encoding) in [("gzip, deflate, br, zstd", "br"), ("gzip, deflate", "gzip")] {
        let mut total = 0;
        for file in FILES.iter().filter(|file| file.name != "pages/usage.js") {
            let path = format!("/ui/{}", file.relative_url());
            let response = get_with_header(&bench, &path, "accept-encoding", accepted).await;
            assert_eq!(response.headers()["content-encoding"], encoding, "{path}");
            total += to_bytes(response.into_body(), 1 << 20).await.unwrap().len();
        }
        assert!(total < 60_000, "{total} bytes with {encoding}");
    }
}

#[test]
fn only_jsdoc_comments_are_left_out() {
    let file = StaticFile { name: "a.js", text: "/**\n * A.\n */\nf(/** @type {B} */ (b), 2 * c); /* D */ // E\n" };
    assert_eq!(file.content(), "\n\n\nf( (b), 2 * c); /* D */ // E\n");
    // The sequence in a string, as in a pattern of paths, would be taken for a comment.
    for file in FILES {
        for (at, start) in file.text.match_indices("/**") {
            let starts_word = at == 0 || file.text[..at].ends_with([' ', '\n', '(', '[']);
            let ends_word = file.text[at + start.len()..].starts_with([' ', '\n']);
            assert!(starts_word && ends_word, "{} at byte {at}", file.name);
        }
    }
}

#[test]
fn every_module_in_the_folder_is_served() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("dashboard");
    let served: BTreeSet<_> = FILES.iter().map(|file| root.join(file.name)).collect();
    for folder in [".", "pages"] {
        for entry in fs::read_dir(root.join(folder)).unwrap() {
            let path = entry.unwrap().path();
            let is_module = path.extension().is_some_and(|extension| extension == "js");
            assert!(!is_module || served.contains(&path), "add {} to FILES", path.display());
        }
    }
}

#[test]
fn no_file_has_an_absolute_url_or_writes_html() {
    // The namespace of SVG looks like a URL.
    for file in FILES.iter().filter(|file| file.name != "icon.svg") {
        for forbidden in ["://", "href=\"/", "src=\"/", "from \"/", "innerHTML", "insertAdjacentHTML"] {
            assert!(!file.text.contains(forbidden), "{} contains {forbidden}", file.name);
        }
    }
}
