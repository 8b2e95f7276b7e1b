//! A body is complete or fails, and redirects and content codings reach the client as the function has sent them.

use onrush_tests::cluster::TIMEOUT;
use reqwest::{Client, redirect::Policy};

use super::{GATEWAYS, TestCluster};

const COMPLETE: Option<&str> = Some("pagefooter");
const FAILS: Option<&str> = None;

/// A path, the functions that have it, and what the client gets.
const BODIES: [(&str, &[&str], Option<&str>); 10] = [
    ("exact", &["snapshot", "v8", "server", "lambda"], COMPLETE),
    // A wrong `content-length`.
    ("shorter", &["snapshot", "v8", "server", "lambda"], FAILS),
    ("short", &["component"], FAILS),
    ("longer", &["snapshot", "v8", "lambda"], FAILS),
    // In HTTP/1.1, the length is the end of the response, as behind nginx.
    ("longer", &["server"], Some("page")),
    ("zero", &["snapshot", "v8", "lambda"], COMPLETE),
    ("whole", &["snapshot", "v8"], COMPLETE),
    ("whole", &["lambda"], FAILS),
    // A stream that fails.
    ("failing", &["snapshot", "v8", "server", "lambda"], FAILS),
    ("half-then-trap", &["component"], FAILS),
];

/// The body is the same for all, so a node that decoded it would fail.
const CODINGS: [&str; 4] = ["gzip", "deflate", "br", "zstd"];

pub(super) async fn check_all(test: &TestCluster) {
    let client = Client::builder().redirect(Policy::none()).timeout(TIMEOUT).build().unwrap();
    for (gateway, function) in test.cases() {
        for (path, _, expected) in BODIES.into_iter().filter(|(_, functions, _)| functions.contains(&function)) {
            let outcome = test.cluster.call(gateway, &format!("/function/{function}/{path}")).await;
            let body = outcome.ok().filter(|(status, _, _)| *status != 502).map(|(_, _, body)| body);
            assert_eq!(body.as_deref(), expected.map(str::as_bytes), "{function}/{path} through node {gateway}");
        }
        if function != "component" {
            let url = format!("{}/function/{function}", test.cluster.members[gateway].gateway());
            redirects_and_codings_are_passed_on(&client, &url).await;
        }
    }
    for gateway in GATEWAYS {
        a_component_gets_redirects_and_codings_unchanged(test, gateway).await;
    }
    test.wait_for_running_calls(0).await;
}

async fn redirects_and_codings_are_passed_on(client: &Client, url: &str) {
    let moved = client.get(format!("{url}/moved")).send().await.unwrap();
    assert_eq!(moved.status(), 303, "{url}");
    assert_eq!(moved.headers()["location"], "http://shop.example/", "{url}");

    for coding in CODINGS {
        let request = client.get(format!("{url}/coded?{coding}")).header("accept-encoding", CODINGS.join(", "));
        let response = request.send().await.unwrap();
        assert_eq!(response.headers()["content-encoding"], coding, "{url}");
        assert_eq!(response.text().await.unwrap(), "pagefooter", "{url}, {coding}");
    }
}

/// The component reports the status and the size of the response that it has fetched.
async fn a_component_gets_redirects_and_codings_unchanged(test: &TestCluster, gateway: usize) {
    let server = format!("{}/function/server", test.cluster.members[gateway].gateway());
    let coded = CODINGS.map(|coding| (format!("coded?{coding}"), "200 10"));
    for (path, expected) in coded.into_iter().chain([("moved".to_owned(), "303 0")]) {
        let target = format!("/function/component/fetch?{server}/{path}");
        assert_eq!(test.cluster.call(gateway, &target).await.unwrap().2, expected, "{target}");
    }
}
