//! Programs that can never serve a call are refused, with file and line.

use std::time::Duration;

use onrush_types::ScriptEngine;
use onrush_wasm::Config;

use crate::fixture::{JsFixture, on_both_engines};

on_both_engines! {
    a_bundle_for_the_other_engine_is_refused,
    a_program_without_a_handler_is_refused_with_an_example,
}

const HANDLER: &str = "export default { fetch: () => new Response() };";

#[tokio::test]
async fn a_broken_program_is_refused_with_the_line_of_its_typescript() {
    let fixture = JsFixture::new();
    let types = "interface A {\n  a: number;\n}\n";
    for (code, reason) in [
        ("const a = (;", "app.ts:4"),
        ("import a from './missing'; a();", "app.ts:4"),
        ("import fs from 'node:fs'; fs.open();", "engine = \"v8\""),
        ("throw new RangeError('too far');", "RangeError: too far\n    at app.ts:4"),
        ("const start = Date.now();\nmissing(start);", "app.ts:5"),
        ("function f(): number { return f() + 1; } f();", "stack size"),
        ("await new Promise(() => {});", "app.ts: the top level awaits a promise that never settles"),
        ("const all = []; for (;;) all.push(new ArrayBuffer(1e7));", "limit of 128 MiB"),
    ] {
        let refusal = fixture.try_deploy(&format!("{types}{code}\n{HANDLER}")).await.err().unwrap();
        assert!(refusal.contains(reason), "{code}: {refusal}");
    }
}

async fn a_program_without_a_handler_is_refused_with_an_example(engine: ScriptEngine) {
    let fixture = JsFixture::on(engine);
    for code in ["export const a = 1;", "export default { get() {} };", "export default null;"] {
        let refusal = fixture.try_deploy(code).await.err().unwrap();
        assert!(refusal.contains("app.ts:1") && refusal.contains("export default {"), "{code}: {refusal}");
    }
}

#[tokio::test]
async fn an_endless_loop_at_the_top_level_is_refused_with_its_line() {
    let config = Config { snapshot_time: Duration::from_millis(200), ..Config::default() };
    let fixture = JsFixture::with(config, onrush_js::engine_source());
    let source = format!("type A = 1;\nconsole.log('start');\n\nwhile (true) {{}}\n{HANDLER}");
    let refusal = fixture.try_deploy(&source).await.err().unwrap();
    assert!(refusal.starts_with("app.ts:4: the top level computes for longer"), "{refusal}");
}

#[tokio::test]
async fn an_artifact_that_is_not_a_bundle_is_one_module() {
    let fixture = JsFixture::new();
    let module = "\u{feff}import path from 'path';\r\nexport default () => new Response(path.join('a', 'b'));\r\n";
    assert_eq!(fixture.deploy_artifact(module.as_bytes()).await.unwrap().text("/").await, "a/b");

    for (artifact, reason) in [
        (&b"import 'fs';"[..], r#"index.js imports "fs""#),
        (b"\nlet a: number;", "index.js:2"),
        (b"\0asm\xff", "not UTF-8"),
        (br#"{"onrush-bundle":2}"#, "newer onrush"),
    ] {
        let refusal = fixture.deploy_artifact(artifact).await.err().unwrap();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

async fn a_bundle_for_the_other_engine_is_refused(engine: ScriptEngine) {
    let fixture = JsFixture::on(engine);
    for needed in [ScriptEngine::Snapshot, ScriptEngine::V8] {
        let only_on = format!(r#"{{"engine":"{needed}","reason":"a.ts:3 needs it"}}"#);
        let modules = format!(r#"[{{"name":"a","format":"esm","code":"{HANDLER}"}}]"#);
        let bundle = format!(r#"{{"onrush-bundle":1,"onlyOn":{only_on},"entry":"a","modules":{modules}}}"#);
        match fixture.deploy_artifact(bundle.as_bytes()).await {
            Ok(_) => assert_eq!(engine, needed),
            Err(why) => {
                assert!(engine != needed && why.contains("a.ts:3") && why.contains(&format!("= \"{needed}\"")), "{why}")
            }
        }
    }
}
