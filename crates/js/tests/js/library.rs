//! Runs each `tests/library/*.test.js` as a function.

use std::{fs, path::Path};

use onrush_types::ScriptEngine;

use crate::fixture::{JsFixture, read_text};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/library");

/// The other files test what Deno has by itself.
#[tokio::test]
async fn the_tests_of_caches_pass_on_v8() {
    let Some(_) = onrush_tests::deno::find() else { return };
    let function =
        JsFixture::on(ScriptEngine::V8).deploy_file(&Path::new(FOLDER).join("caches.test.js")).await.unwrap();
    let text = function.text("/").await;
    assert!(text.ends_with(" 0 failed"), "{text}");
}

#[tokio::test]
async fn the_tests_of_the_library_pass() {
    let fixture = JsFixture::new();
    let files = fs::read_dir(FOLDER).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<_> = files.filter(|path| path.to_string_lossy().ends_with(".test.js")).collect();
    assert!(!files.is_empty());

    for file in files {
        let response = fixture.deploy_file(&file).await.unwrap().get("/").await.unwrap();
        let status = response.status();
        assert_eq!(status, 200, "{}: {}", file.display(), read_text(response).await);
    }
}
