//! `env`, `ctx` and the handler `scheduled` of JavaScript functions. Most assertions are in `tests/programs/bindings`.

use std::fs;

use onrush_tests::{Cluster, cluster::TIMEOUT, deno, wait};
use serde_json::{Value, json};

use super::{EXE, up};

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/programs/bindings");

/// One test, because each node first compiles the engine.
#[tokio::test(flavor = "multi_thread")]
async fn a_javascript_function_uses_its_bindings() {
    let cluster = Cluster::start(EXE, 1).await;
    use_bindings(&cluster, "snapshot").await;
    super::environments::a_worker_deploys_from_its_wrangler_file(&cluster).await;
    super::environments::a_preview_inherits_no_dead_letter_and_no_event(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_on_v8_has_the_same_bindings() {
    let Some(_) = deno::find() else { return };
    let cluster = Cluster::start_with(EXE, 1, "process-isolation = 'none'\n").await;
    use_bindings(&cluster, "v8").await;
    super::environments::a_service_gets_the_host_that_its_caller_asks_for(&cluster, "v8").await;
}

async fn use_bindings(cluster: &Cluster, engine: &str) {
    let secret = cluster.root().join("secret");
    fs::write(&secret, "hidden").unwrap();
    cluster.onrush(0, &["secret", "set", "api-key", &format!("@{}", secret.display())]).await.success();
    let mut manifest = fs::read_to_string(format!("{PROGRAMS}/onrush.toml")).unwrap();
    let public = cluster.root().join("public");
    fs::create_dir(&public).unwrap();
    fs::copy(format!("{PROGRAMS}/public/about.html"), public.join("about.html")).unwrap();
    fs::write(public.join("large.txt"), large_text()).unwrap();
    manifest = manifest.replace("source = \"", &format!("source = \"{PROGRAMS}/"));
    manifest = manifest.replace("assets = \"public\"", &format!("assets = '{}'", public.display()));
    up(cluster, &format!("{manifest}\n[defaults]\nengine = '{engine}'"), &[]).await.success();

    assert_eq!(fetch_text(cluster, "/function/web/variables").await, "hello hidden hidden");
    for suite in ["keys", "objects", "calls", "files"] {
        assert!(fetch_text(cluster, &format!("/function/web/{suite}")).await.ends_with(" 0 failed"));
    }
    a_file_that_is_passed_on_stays_compressed_if_the_client_accepts_it(cluster).await;
    a_large_body_is_passed_on(cluster).await;
    other_clients_read_what_it_stored(cluster).await;
    wait_until_outlasts_the_response(cluster).await;
    only_a_schedule_reaches_scheduled(cluster).await;
    a_clash_of_names_refuses_the_deploy(cluster, engine).await;
}

/// The node holds it for a script, even if it is compressed.
fn large_text() -> String {
    (0..30_000_u64).map(|line| line.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string() + "\n").collect()
}

async fn a_file_that_is_passed_on_stays_compressed_if_the_client_accepts_it(cluster: &Cluster) {
    for path in ["page", "pass/file"] {
        let url = format!("{}/function/web/{path}", cluster.members[0].gateway());
        let response = cluster.http.get(url).header("accept-encoding", "zstd, gzip").send().await.unwrap();
        assert_eq!(response.headers()["content-encoding"], "gzip");
        assert!(response.bytes().await.unwrap().starts_with(b"\x1f\x8b"));
    }
    let url = format!("{}/function/web/pass/compressed", cluster.members[0].gateway());
    for (accepted, is_plain) in [("identity", true), ("*, br;q=0, gzip; q=0.0", true), ("BR, gzip;q=0.5", false)] {
        let response = cluster.http.get(&url).header("accept-encoding", accepted).send().await.unwrap();
        assert_eq!(response.headers().get("content-encoding").is_none(), is_plain, "{accepted}");
        assert_eq!(response.bytes().await.unwrap() == large_text(), is_plain, "{accepted}");
    }
}

async fn a_large_body_is_passed_on(cluster: &Cluster) {
    let text = large_text();
    let member = &cluster.members[0];
    let stored = cluster.http.put(format!("{}/v1/objects/my-data/passed", member.api())).body(text.clone());
    stored.send().await.unwrap().error_for_status().unwrap();
    let url = |name: &str| format!("{}/function/web/pass/{name}", member.gateway());

    for name in ["file", "object", "declared", "last"] {
        for (request, body) in [(cluster.http.get(url(name)), text.as_str()), (cluster.http.head(url(name)), "")] {
            let response = request.send().await.unwrap();
            assert_eq!(response.headers()["content-length"], text.len().to_string(), "{name}");
            assert!(!response.headers().contains_key("x-onrush-held"), "{name}");
            assert!(response.text().await.unwrap() == body, "{name}");
        }
    }
    for name in ["piped", "clone"] {
        assert!(fetch_text(cluster, &format!("/function/web/pass/{name}")).await == text, "{name}");
    }
    let part = cluster.http.get(url("file")).header("range", "bytes=5-").send().await.unwrap();
    assert_eq!(part.status(), 206);
    assert!(part.text().await.unwrap() == text[5..]);

    assert_eq!(fetch_text(cluster, "/function/web/pass/later").await, "accepted");
    assert_eq!(await_key(cluster, "my-data", "read-later").await, text.len().to_string());
    for name in ["too-long", "forged"] {
        let read = async { cluster.http.get(url(name)).send().await?.error_for_status()?.bytes().await };
        assert!(read.await.is_err(), "{name}");
    }
}

async fn other_clients_read_what_it_stored(cluster: &Cluster) {
    assert_eq!(await_key(cluster, "my-data", "shared").await, r#"{"a":"ü"}"#);
    assert_eq!(await_key(cluster, "my-data", "k +/a%2Fb").await, "a%2Fb");
    let signed = fetch_text(cluster, "/function/web/sign").await;
    assert_eq!(fetch_text(cluster, &signed).await, "abc");
}

async fn wait_until_outlasts_the_response(cluster: &Cluster) {
    assert_eq!(fetch_text(cluster, "/function/web/later").await, "accepted");
    cluster.onrush(0, &["kv", "set", "gate", "open", "--store", "my-data"]).await.success();
    assert_eq!(await_key(cluster, "my-data", "later").await, "open");
}

async fn only_a_schedule_reaches_scheduled(cluster: &Cluster) {
    let gateway = cluster.members[0].gateway();
    let api = cluster.members[0].api();
    let urls = [
        format!("{gateway}/function/peer/record/0"),
        format!("{gateway}/async-function/peer/record/1"),
        format!("{api}/v1/functions/peer/record/2"),
        format!("{api}/v1/calls?function=peer&path=/record/3"),
    ];
    for (index, url) in urls.iter().enumerate() {
        let request = cluster.http.post(url).header("x-onrush-scheduled", "2026-01-01T00:00:00.000Z");
        let request = request.header("x-onrush-queue", "peer");
        request.send().await.unwrap().error_for_status().unwrap();
        // Only `fetch` writes this key.
        await_key(cluster, "peer", &format!("/record/{index}")).await;
    }

    cluster.onrush(0, &["schedule", "run", "report"]).await.success();
    let event: Value = serde_json::from_str(&await_key(cluster, "peer", "scheduled").await).unwrap();
    assert_eq!((&event["name"], &event["cron"]), (&json!("report"), &json!("0 0 1 1 *")));
    assert!(event["scheduledTime"].as_u64().unwrap() > 1_700_000_000_000, "{event}");

    let id = cluster.onrush(0, &["schedule", "run", "hopeless"]).await.success();
    let url = format!("{api}/v1/calls/{}/result?wait=30s", id.trim());
    let result = cluster.http.get(url).send().await.unwrap();
    assert_eq!(result.headers()["x-onrush-call-state"], "dead", "noRetry() had no effect");
}

async fn a_clash_of_names_refuses_the_deploy(cluster: &Cluster, engine: &str) {
    let clashes = [
        ("stores = ['a', 'a-bucket']", "env.A_BUCKET would be both the objects of the store a and the keys of"),
        ("calls = ['peer']\nenvironment = { PEER = '1' }", "env.PEER would be both the function peer and a variable"),
    ];
    for (lists, message) in clashes {
        let refused =
            up(cluster, &format!("[function.clash]\nengine = '{engine}'\nsource = '{PROGRAMS}/peer.js'\n{lists}"), &[])
                .await;
        assert!(refused.code == 1 && refused.stderr.contains(message), "{refused:?}");
    }
}

async fn fetch_text(cluster: &Cluster, path: &str) -> String {
    let (status, _, body) = cluster.call(0, path).await.unwrap();
    let text = String::from_utf8(body.to_vec()).unwrap();
    assert_eq!(status, 200, "{path}: {text}");
    text
}

/// Reads a key with the command line, once it exists.
async fn await_key(cluster: &Cluster, store: &str, key: &str) -> String {
    let read = async || {
        let output = cluster.onrush(0, &["kv", "get", key, "--store", store]).await;
        if output.code == 0 { Ok(output.stdout) } else { Err(output.stderr) }
    };
    wait::until(&format!("the key {key}"), TIMEOUT, read).await.0
}
