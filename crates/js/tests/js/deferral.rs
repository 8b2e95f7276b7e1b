//! Which modules each call evaluates after one has read the clock.

use crate::fixture::JsFixture;

/// Imports `first.js`, which has this code, and then further modules. Returns what a call evaluates.
async fn evaluated_in_call(first: &str, others: &[(&str, &str)]) -> String {
    let fixture = JsFixture::new();
    let mut entry = String::new();
    for (name, code) in [("first.js", first)].iter().chain(others) {
        fixture.write(name, &format!("{code}\nconsole.log('{name}');"));
        entry.push_str(&format!("import './{name}';"));
    }
    let function = fixture.deploy(&format!("{entry} export default () => new Response()")).await;

    let at_deploy = fixture.log.text().len();
    function.text("/").await;
    fixture.log.text()[at_deploy..].replace(".js\n", " ").trim_end().to_owned()
}

#[tokio::test]
async fn all_modules_after_one_that_needs_a_call_keep_their_order() {
    let others = [
        ("pure.js", "export const a = 1;"),
        ("importer.js", "import './pure.js'; export { start } from './first.js';"),
        ("requirer.js", "exports.start = require('./importer.js').start;"),
        ("random.js", "exports.seed = Math.random();"),
        ("last.js", "import './pure.js';"),
    ];
    let evaluated = evaluated_in_call("export const start = Date.now();", &others).await;
    assert_eq!(evaluated, "first pure importer requirer random last");
}

#[tokio::test]
async fn modules_stay_behind_one_whose_side_effects_they_may_need() {
    for first in [
        "export const start = globalThis.START = Date.now();",
        "export const start = process.env.START = String(Date.now());",
        "Date.now(); export {};",
        "Date.now(); module.exports;",
    ] {
        assert_eq!(evaluated_in_call(first, &[("later.js", "export const a = 1;")]).await, "first later", "{first}");
    }

    let patches = "export const start = Array.prototype.start = Date.now();";
    assert_eq!(evaluated_in_call(patches, &[("later.js", "[].start.toFixed();")]).await, "first later");
}

#[tokio::test]
async fn a_later_module_sees_the_secret_that_an_earlier_one_has_put_into_shared_settings() {
    let mut fixture = JsFixture::new();
    fixture.spec.secrets = ["password".to_owned()].into();
    fixture.secret = "a-password";
    fixture.write("settings.js", "export const settings = { password: null };");
    let import = "import { settings } from './settings.js';";
    fixture.write("load.js", &format!("{import} settings.password = process.env.PASSWORD; export const mode = 1;"));
    fixture.write("guard.js", &format!("{import} export const {{ password }} = settings;"));
    let entry = "import './load.js'; import { password } from './guard.js';
                 export default () => new Response(String(password));";
    assert_eq!(fixture.deploy(entry).await.text("/").await, "a-password");
}
