//! Cycles, and links between ES modules and CommonJS. `tests/checks/modules.sh` compares many more with esbuild.

use serde_json::json;

use crate::fixture::JsFixture;

/// `app` imports `setup`, which imports `app`, and then `config`. Each appends its name to `ran`.
const CYCLE: [(&str, &str); 3] = [
    ("app.js", "import './setup.js'; import './config.js'; export default { fetch: () => new Response(ran.join()) }"),
    ("setup.js", "import './app.js'; (globalThis.ran ??= []).push('setup')"),
    ("config.js", "(globalThis.ran ??= []).push('config'); export {}"),
];

/// The response of the first file.
async fn respond(files: &[(&str, &str)]) -> String {
    let fixture = JsFixture::new();
    let paths: Vec<_> = files.iter().map(|(name, text)| fixture.write(name, text)).collect();
    fixture.deploy_file(&paths[0]).await.unwrap().text("/").await
}

#[tokio::test]
async fn a_cycle_runs_in_the_order_of_the_standard() {
    assert_eq!(respond(&CYCLE).await, "setup,config");
}

#[tokio::test]
async fn a_stored_bundle_keeps_the_order_of_its_cycles() {
    let [app, setup, config] = CYCLE.map(|(_, code)| code);
    let modules = json!([
        { "name": "app", "format": "esm", "code": app, "imports": [["./setup.js", "setup"], ["./config.js", "config"]] },
        { "name": "setup", "format": "esm", "code": setup, "imports": [["./app.js", "app"]] },
        { "name": "config", "format": "esm", "code": config },
    ]);
    let bundle = format!(r#"{{"onrush-bundle":1,"entry":"app","modules":{modules}}}"#);
    let fixture = JsFixture::new();
    assert_eq!(fixture.deploy_artifact(bundle.as_bytes()).await.unwrap().text("/").await, "config,setup");
}

#[tokio::test]
async fn commonjs_can_require_the_module_that_imports_it_and_sees_later_values() {
    let app = "import read from './read.cjs'; export let count = 1;
        export default { fetch: () => new Response(`${count++} ${read()}`) }";
    let read = "const app = require('./app.js'); module.exports = () => app.count";
    assert_eq!(respond(&[("app.js", app), ("read.cjs", read)]).await, "1 2");
}

#[tokio::test]
async fn a_required_module_that_cannot_be_linked_fails_only_its_require() {
    let app = "export default { fetch() { try { require('./a.js') } catch (error) { return new Response(error) } } }";
    let text = respond(&[("app.js", app), ("a.js", "import { absent } from 'node:util'")]).await;
    assert!(text.contains("SyntaxError") && text.contains("absent"), "{text}");
}
