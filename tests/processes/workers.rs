//! Projects for Workers, from their files to a running function.

use std::{fs, path::Path};

use onrush_tests::{
    Cluster,
    cluster::TIMEOUT,
    process::{self, Output},
    wait,
};
use serde_json::{Value, json};

use crate::EXE;

/// Writes the files, and runs a command in their project.
async fn run_with(cluster: &Cluster, files: &[(&str, &str)], line: &str) -> Output {
    let project = cluster.root().join("project");
    for (name, text) in files {
        fs::create_dir_all(project.join(name).parent().unwrap()).unwrap();
        fs::write(project.join(name), text).unwrap();
    }
    let api = cluster.members[0].api();
    let arguments = ["-C", project.to_str().unwrap(), EXE].into_iter().chain(line.split(' ')).chain(["--api", &api]);
    process::run(Path::new("env"), &arguments.collect::<Vec<_>>()).await
}

async fn navigate(cluster: &Cluster, path: &str) -> String {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let request = client.get(format!("{}/function/shop{path}", cluster.members[0].gateway()));
    let request = request.header("accept", "text/html").header("sec-fetch-mode", "navigate");
    request.send().await.unwrap().text().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_is_deployed_by_its_own_file_and_its_date() {
    let cluster = Cluster::start(EXE, 1).await;
    let files = [
        ("wrangler.jsonc", r#"{ "name": "shop", "main": "app.ts", "assets": {} }"#),
        (".wrangler/deploy/config.json", r#"{ "configPath": "../../dist/shop/wrangler.json" }"#),
        ("dist/shop/index.js", "export default (_, env) => new Response(`${PREFIX} ${env.TOKEN}`)"),
        ("dist/client/index.html", "page"),
        (".dev.vars", "TOKEN=abc#note"),
    ];
    run_with(&cluster, &files[4..], "secret import .dev.vars").await.success();
    for (date, expected) in [("2025-04-01", "page"), ("2025-03-31", "token: abc")] {
        let generated = json!({
            "name": "shop", "main": "index.js", "compatibility_date": date, "define": { "PREFIX": "'token:'" },
            "assets": { "directory": "../client", "not_found_handling": "single-page-application" },
        });
        let generated = generated.to_string();
        run_with(&cluster, &[&files[..], &[("dist/shop/wrangler.json", generated.as_str())]].concat(), "up")
            .await
            .success();
        assert_eq!(navigate(&cluster, "/callback").await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_id_of_an_error_finds_its_log_lines() {
    let cluster = Cluster::start(EXE, 1).await;
    let script = "export default (request) => { console.log(new URL(request.url).search); throw new Error('no') }";
    run_with(&cluster, &[("shop.js", script)], "deploy shop.js").await.success();
    let fail = async |path: &str| {
        let (_, _, body) = cluster.call(0, path).await.unwrap();
        serde_json::from_slice::<Value>(&body).unwrap()["invocation"].as_str().unwrap().to_owned()
    };
    fail("/function/shop?first").await;
    let id = fail("/function/shop?second").await;

    let short = &id[id.len() - 8..];
    for text in [id.as_str(), short] {
        let has_error = async || {
            let lines = cluster.onrush(0, &["logs", "shop", "--grep", text]).await.success();
            if lines.contains("Error: no") { Ok(lines) } else { Err(lines) }
        };
        let (lines, _) = wait::until("the error in the log", TIMEOUT, has_error).await;
        assert!(lines.contains(&format!("{short} v1 stdout: ?second")) && !lines.contains("?first"), "{lines}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deploy_says_why_a_script_needs_v8() {
    let cluster = Cluster::start(EXE, 1).await;
    let manifest = "[function.shop]\nsource = 'index.js'\n";
    let up = async |key: &str, code: &str| {
        let files = [
            ("onrush.toml", &*format!("{manifest}{key}")),
            ("index.js", &*format!("{code}; export default {{ fetch() {{}} }}")),
        ];
        run_with(&cluster, &files, "up").await
    };
    let refused = up("engine = 'snapshot'", "import 'node:stream'").await;
    assert!(refused.code != 0 && refused.stderr.contains("set engine = \"v8\""), "{refused:?}");

    let dated = "new Date(0).toLocaleDateString('el')";
    let refused = up("", dated).await;
    assert!(refused.code != 0 && refused.stderr.contains("the locale el"), "{refused:?}");
    up("engine = 'snapshot'", dated).await.success();

    let moved = up("", "import 'node:stream'").await;
    assert!(moved.code != 0 && moved.stderr.contains("runs on the engine snapshot, and this deploy"), "{moved:?}");

    // The note precedes the first request, so this needs no Deno.
    let file = cluster.root().join("stream.js").display().to_string();
    fs::write(&file, "import 'node:stream'; export default {}").unwrap();
    let chosen = process::run(Path::new(EXE), &["deploy", "stream", "--js", &file, "--api", "127.0.0.1:1"]).await;
    assert!(chosen.stderr.contains("runs on the engine v8, because stream.js:1 imports node:stream"), "{chosen:?}");
}
