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

const CLOCK: &str = "export const start = Date.now();";

#[tokio::test]
async fn a_module_defers_only_itself_and_its_importers() {
    let others = [
        ("pure.js", "export const a = 1;"),
        ("importer.js", "import './pure.js'; export { start } from './first.js';"),
        ("requirer.js", "exports.start = require('./importer.js').start;"),
        ("random.js", "exports.seed = Math.random();"),
        ("last.js", "import './pure.js';"),
    ];
    assert_eq!(evaluated_in_call(CLOCK, &others).await, "first importer requirer random");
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
async fn after_many_such_modules_all_later_ones_are_deferred() {
    let names: Vec<_> = (0..8).map(|number| format!("{number}.js")).collect();
    let mut others: Vec<_> = names.iter().map(|name| (name.as_str(), CLOCK)).collect();
    others.insert(2, ("early.js", "export const a = 1;"));
    others.push(("late.js", "export const a = 1;"));
    assert_eq!(evaluated_in_call(CLOCK, &others).await, "first 0 1 2 3 4 5 6 7 late");
}
