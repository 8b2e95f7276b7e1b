//! Compatibility with other platforms: the same components in `onrush serve` and `wasmtime serve`, and Spin
//! applications.

use onrush_tests::{
    Cluster, ServeProcess,
    comparison::{ComparedRequest, assert_same, get, post, request},
    guests, process, serve_process,
};
use reqwest::Method;

use crate::EXE;

#[tokio::test(flavor = "multi_thread")]
async fn components_behave_as_in_wasmtime_serve() {
    let Some(wasmtime) = serve_process::find_wasmtime() else { return };
    let cases: [(&str, Vec<ComparedRequest>); 5] = [
        ("hello", vec![get("/"), get("/a?b=c"), post("/", 10), request(Method::DELETE, "/")]),
        (
            "echo",
            vec![get("/a%20b/%2F?c=d&e"), post("/", 0), post("/", 1), post("/x", 300_000), request(Method::PATCH, "/")],
        ),
        ("hello-p3", vec![post("/", 5), post("/", 300_000)]),
        (
            "echo-c",
            vec![
                get("/a%20b?c=d&e"),
                get("/teapot"),
                post("/", 0),
                post("/teapot", 4097),
                post("/", 300_000),
                get("/trap"),
                get("/divide"),
                get("/silent"),
                get("/"),
            ],
        ),
        (
            "hostile",
            // Without `/env`: `wasmtime serve` adds a request number to the environment.
            vec![
                get("/"),
                get("/where"),
                get("/count"),
                get("/count"),
                get("/log"),
                get("/headers?5000"),
                get("/large?0"),
                get("/large?1000000"),
                get("/after?1"),
                get("/trap"),
                get("/exit"),
                get("/silent"),
                get("/error"),
                get("/recurse"),
            ],
        ),
    ];
    for (name, requests) in cases {
        let file = guests::component(name).display().to_string();
        let ours = ServeProcess::start(EXE.as_ref(), &[&file]).await;
        let theirs = ServeProcess::start(&wasmtime, &["-Scli", &file]).await;
        assert_same(name, &ours, &theirs, &requests).await;
    }
}

/// `wasmtime serve` returns the incomplete body as if it were complete. According to `outgoing-body` in
/// `wasi:http/types`, it is corrupted.
#[tokio::test(flavor = "multi_thread")]
async fn a_reply_that_is_incomplete_at_a_trap_becomes_an_error() {
    let ours = ServeProcess::start(EXE.as_ref(), &[&guests::component("echo-c").display().to_string()]).await;
    let reply = reqwest::get(format!("{}/half", ours.url)).await.unwrap();
    assert_eq!(reply.status(), 500);
    assert!(reply.text().await.unwrap().contains("the function trapped"));
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_runs_cgi_programs_restricts_egress_and_has_stores() {
    let cgi = guests::component("cgi").display().to_string();
    let program = ServeProcess::start(EXE.as_ref(), &[&cgi]).await;
    let text = reqwest::get(format!("{}/there?a=b", program.url)).await.unwrap().text().await.unwrap();
    assert_eq!(text, "Hello from a program at /there with [\"a=b\"]!\n");
    let hostile = guests::component("hostile").display().to_string();
    // For WASI 0.2 and for 0.3.
    for caller in [hostile.clone(), guests::component("caller-p3").display().to_string()] {
        let arguments = [caller.as_str(), "--egress", "http://127.0.0.1:*", "--allow-network", "127.0.0.0/8"];
        let open = ServeProcess::start(EXE.as_ref(), &arguments).await;
        let text =
            reqwest::get(format!("{}/fetch?{}/there", open.url, program.url)).await.unwrap().text().await.unwrap();
        assert_eq!(text, "200 40", "{caller}");
        // Without `--egress`, and without `--allow-network`.
        for arguments in [&arguments[..1], &arguments[..3]] {
            let closed = ServeProcess::start(EXE.as_ref(), arguments).await;
            let fetch = format!("{}/fetch?{}/there", closed.url, program.url);
            let text = reqwest::get(fetch).await.unwrap().text().await.unwrap();
            assert!(text.contains("Denied") || text.contains("Prohibited"), "{arguments:?}: {text}");
        }
    }
    let stateful = ServeProcess::start(EXE.as_ref(), &[&hostile, "--store", "sessions"]).await;
    for (store, status) in [("sessions", "404 "), ("others", "403 ")] {
        let fetch = format!("{}/fetch?http://state.onrush.internal/v1/keys/{store}/a", stateful.url);
        let text = reqwest::get(fetch).await.unwrap().text().await.unwrap();
        assert!(text.starts_with(status), "{store}: {text}");
    }
    let wrong =
        process::run(EXE.as_ref(), &["serve", &hostile, "--addr", "127.0.0.1:0", "--egress", "example.com"]).await;
    assert_eq!(wrong.code, 2);
    assert!(wrong.stderr.contains("egress: \"example.com\": write scheme://"), "{}", wrong.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_of_spin_4_runs_unchanged_and_reads_its_variables() {
    let cluster = Cluster::start(EXE, 1).await;
    let home = tempfile::tempdir().unwrap();
    let built = home.path().join("target/wasm32-wasip2/release/spin_app.wasm");
    std::fs::create_dir_all(built.parent().unwrap()).unwrap();
    std::fs::copy(guests::component("spin-app"), built).unwrap();
    let manifest = home.path().join("spin.toml");
    std::fs::write(&manifest, include_str!("../guests/spin-app/spin.toml")).unwrap();
    cluster.onrush(0, &["deploy", "-f", manifest.to_str().unwrap()]).await.success();
    let (status, _, body) = cluster.call(0, "/greet/Ada").await.unwrap();
    assert_eq!((status, String::from_utf8_lossy(&body).as_ref()), (200, "Good morning, Ada!"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spin_application_deploys_with_its_routes() {
    let cluster = Cluster::start(EXE, 1).await;
    let home = tempfile::tempdir().unwrap();
    for name in ["hostile", "cgi"] {
        std::fs::copy(guests::component(name), home.path().join(name).with_extension("wasm")).unwrap();
    }
    let manifest = home.path().join("spin.toml");
    let text = r#"
        spin_manifest_version = 2
        [application]
        name = "shop"
        [[trigger.http]]
        route = "/shop/:order_id/..."
        component = "headers"
        [[trigger.http]]
        route = "/program/..."
        component = "program"
        executor = { type = "wagi" }
        [component.headers]
        source = "hostile.wasm"
        [component.program]
        source = "cgi.wasm"
    "#;
    std::fs::write(&manifest, text).unwrap();
    let manifest = manifest.display().to_string();
    cluster.onrush(0, &["deploy", "-f", &manifest]).await.success();
    let fetch = async |path: &str| {
        let url = format!("{}{path}", cluster.members[0].gateway());
        let reply = cluster.http.get(url).header("spin-path-info", "/forged").send().await.unwrap();
        (reply.status().as_u16(), reply.text().await.unwrap())
    };
    let (status, headers) = fetch("/shop/7/headers-seen?spin-").await;
    assert_eq!(status, 200, "{headers}");
    let lines: Vec<_> = headers.lines().filter(|line| !line.starts_with("spin-full-url: ")).collect();
    assert_eq!(
        lines,
        [
            "spin-base-path: /",
            "spin-client-addr: 127.0.0.1:0",
            "spin-component-route: /shop/:order_id",
            "spin-matched-route: /shop/:order_id/...",
            "spin-path-info: /headers-seen",
            "spin-path-match-order-id: 7",
            "spin-raw-component-route: /shop/:order_id/...",
        ]
    );
    let (status, text) = fetch("/program/a/b?c").await;
    assert_eq!(
        (status, text.as_str()),
        (200, "Hello from a program at /a/b with [\"c\"]!\n"),
        "the path must not include the route"
    );
    assert_eq!(fetch("/program").await.1, "Hello from a program at  with []!\n");
    assert_eq!(fetch("/program/").await.1, "Hello from a program at / with []!\n");
    assert_eq!(fetch("/elsewhere").await.0, 404);

    std::fs::write(&manifest, manifest_with_a_database()).unwrap();
    let refused = cluster.onrush(0, &["deploy", "-f", &manifest]).await;
    assert!(refused.code == 1 && refused.stderr.contains("sqlite_databases"), "{refused:?}");
}

fn manifest_with_a_database() -> &'static str {
    "spin_manifest_version = 2\n[application]\nname = 'a'\n[component.a]\nsource = 'a.wasm'\nsqlite_databases = ['default']"
}
