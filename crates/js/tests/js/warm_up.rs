//! The requests of `warm-up` run before the snapshot, under its rules.

use std::collections::BTreeSet;

use crate::fixture::JsFixture;

/// Counts its warm-up requests, and evaluates an expression in `/attempt`, once for each instance.
fn program(attempt: &str) -> String {
    format!(
        "const seen = [];
         let value;
         export default {{ async fetch(request, env, context) {{
           const {{ pathname, search }} = new URL(request.url);
           if (pathname === '/') return new Response(seen.join());
           seen.push(request.method + pathname + search + (request.body ? (await request.json()).name : ''));
           if (pathname === '/attempt') return new Response(...(value ??= await ({attempt})));
           const pull = (stream) => {{ seen.push('read'); stream.close(); }};
           return new Response(new ReadableStream({{ pull }}, {{ highWaterMark: 0 }}));
         }} }};"
    )
}

fn fixture_with(requests: &[&str]) -> JsFixture {
    let mut fixture = JsFixture::new();
    fixture.spec.warm_up = requests.iter().map(ToString::to_string).collect();
    fixture
}

#[tokio::test]
async fn what_the_requests_have_built_is_in_every_call() {
    let fixture = fixture_with(&["GET /a?b=1", r#"POST /users {"name": " ö"}"#]);
    let function = fixture.deploy(&program("0")).await;
    for _ in 0..2 {
        assert_eq!(function.text("/").await, "GET/a?b=1,read,POST/users ö,read");
    }
    assert_eq!(fixture.log.text(), "");
}

#[tokio::test]
async fn a_request_that_cannot_work_is_reported_and_leaves_no_trace() {
    let mut fixture = fixture_with(&["GET /before", "GET /attempt", "GET /after"]);
    fixture.spec.secrets = vec!["api-key".to_owned()];
    fixture.secret = "hidden";
    fixture.spec.stores = vec!["visits".to_owned()];
    for (attempt, reason) in [
        ("[Date.now()]", "reads the clock"),
        ("[crypto.randomUUID()]", "uses random numbers"),
        ("[env.API_KEY]", "reads a secret"),
        ("new Promise((done) => setTimeout(done))", "starts a timer"),
        ("fetch('https://login.invalid').catch(() => [])", "uses fetch, a binding or a cache"),
        ("[context.waitUntil(env.VISITS.increment('a'))]", "uses fetch, a binding or a cache"),
        ("caches.default.match(request)", "uses fetch, a binding or a cache"),
        ("new Promise(() => {})", "waits for a promise that never settles"),
        ("missing()", "throws ReferenceError: missing is not defined at fetch (app.ts:7)"),
        ("['', { status: 404 }]", "gets the status 404"),
        ("['', { status: 500 }]", "gets the status 500"),
    ] {
        let logged = fixture.log.text().len();
        assert_eq!(fixture.deploy(&program(attempt)).await.text("/").await, "GET/before,read,GET/after,read");
        let warning = fixture.log.text().split_off(logged);
        assert!(warning.starts_with(&format!("warm-up: GET /attempt {reason}, so it is left out")), "{warning}");
    }
}

#[tokio::test]
async fn calls_do_not_share_the_random_numbers_of_any_number_of_requests() {
    let fixture = fixture_with(&["GET /attempt"; 12]);
    let function = fixture.deploy(&program("[Math.random()]")).await;
    assert_eq!(BTreeSet::from([function.text("/attempt").await, function.text("/attempt").await]).len(), 2);
    assert!(fixture.log.text().contains("it and the requests after it are left out"));
}

#[tokio::test]
async fn an_entry_that_each_call_evaluates_gets_no_requests() {
    let fixture = fixture_with(&["GET /a"]);
    assert_eq!(fixture.deploy(&format!("Date.now(); {}", program("0"))).await.text("/").await, "");
    assert!(fixture.log.text().contains("`warm-up` has no effect"), "{}", fixture.log.text());
}
