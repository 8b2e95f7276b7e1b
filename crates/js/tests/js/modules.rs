//! Cycles, and links between ES modules and CommonJS. `tests/checks/modules.sh` compares many more with esbuild.

use onrush_types::ScriptEngine;
use serde_json::json;

use crate::fixture::{JsFixture, on_both_engines};

on_both_engines! {
    a_cycle_runs_in_the_order_of_the_standard,
    commonjs_can_require_the_module_that_imports_it_and_sees_later_values,
    a_namespace_of_commonjs_has_the_names_that_it_computes,
    a_font_is_imported_as_its_bytes,
}

/// `app` imports `setup`, which imports `app`, and then `config`. Each appends its name to `ran`.
const CYCLE: [(&str, &str); 3] = [
    ("app.js", "import './setup.js'; import './config.js'; export default { fetch: () => new Response(ran.join()) }"),
    ("setup.js", "import './app.js'; (globalThis.ran ??= []).push('setup')"),
    ("config.js", "(globalThis.ran ??= []).push('config'); export {}"),
];

/// The response of the first file.
async fn respond(engine: ScriptEngine, files: &[(&str, &str)]) -> String {
    let fixture = JsFixture::on(engine);
    let paths: Vec<_> = files.iter().map(|(name, text)| fixture.write(name, text)).collect();
    fixture.deploy_file(&paths[0]).await.unwrap().text("/").await
}

async fn a_cycle_runs_in_the_order_of_the_standard(engine: ScriptEngine) {
    assert_eq!(respond(engine, &CYCLE).await, "setup,config");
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

async fn commonjs_can_require_the_module_that_imports_it_and_sees_later_values(engine: ScriptEngine) {
    let app = "import read from './read.cjs'; export let count = 1;
        export default { fetch: () => new Response(`${count++} ${read()}`) }";
    let read = "const app = require('./app.js'); module.exports = () => app.count";
    assert_eq!(respond(engine, &[("app.js", app), ("read.cjs", read)]).await, "1 2");
}

#[tokio::test]
async fn a_required_module_that_cannot_be_linked_fails_only_its_require() {
    let app = "export default { fetch() { try { require('./a.js') } catch (error) { return new Response(error) } } }";
    let text =
        respond(ScriptEngine::Snapshot, &[("app.js", app), ("a.js", "import { absent } from 'node:util'")]).await;
    assert!(text.contains("SyntaxError") && text.contains("absent"), "{text}");
}

async fn a_namespace_of_commonjs_has_the_names_that_it_computes(engine: ScriptEngine) {
    let computed = "(function (all) { all.limit = 5; all.raise = () => all.limit++ })(exports)";
    let app = "import whole, * as rules from './rules.cjs'; import { again } from './again.mjs';
        const read = (from: object, name: string) => from[name];
        export default async () => new Response([
            read(rules, 'raise')(), read(again, 'limit'), Object.keys(rules), rules.default === whole,
            await import('./rules.cjs').then((all) => read(all, 'limit')),
        ].join(' '))";
    let files = [("app.ts", app), ("again.mjs", "export * as again from './rules.cjs'"), ("rules.cjs", computed)];
    assert_eq!(respond(engine, &files).await, "5 6 default,limit,raise true 6");
}

async fn a_font_is_imported_as_its_bytes(engine: ScriptEngine) {
    let app = "import font from './a.ttf'; export default () => new Response(font instanceof ArrayBuffer && font)";
    assert_eq!(respond(engine, &[("app.js", app), ("a.ttf", "\0\u{1}é")]).await, "\0\u{1}é");
}

#[tokio::test]
async fn the_bundler_accepts_each_export_of_nodes_modules() {
    let names = ["async_hooks", "buffer", "crypto", "events", "path", "process", "util"];
    let imports = names.map(|name| format!("import * as {name} from 'node:{name}';")).concat();
    let list = format!(
        "{imports} export default () => new Response(Object.entries({{ {} }}).map(([name, all]) =>
            `import {{ ${{Object.keys(all).map((key) => `${{key}} as ${{name}}_${{key}}`)}} }}
            from '${{name}}';`).join(''))",
        names.join(",")
    );
    let app =
        respond(ScriptEngine::Snapshot, &[("app.js", &list)]).await + "export default () => new Response(path_sep)";
    assert_eq!(respond(ScriptEngine::Snapshot, &[("app.js", &app)]).await, "/");
}
