//! `require`, and the names that ES modules import from CommonJS.

use serde_json::json;

use super::{Project, assert_contains, importing};

#[test]
fn the_format_follows_syntax_extension_and_package_type() {
    let project = Project::new(&[
        ("index.js", &importing(&["./a.js", "./b.mjs", "./m/c.js", "./m/d.cjs", "./e.cts"])),
        ("a.js", "with (Math) return;"),
        ("b.mjs", ""),
        ("m/package.json", r#"{"type":"module"}"#),
        ("m/c.js", ""),
        ("m/d.cjs", ""),
        ("e.cts", "import type { T } from './none'; export = 1"),
    ]);
    let formats: Vec<_> = project.names().iter().map(|name| project.module(name)["format"].clone()).collect();
    assert_eq!(formats, ["cjs", "esm", "esm", "cjs", "cjs"]);
    assert_eq!(project.code("e.cts").trim(), "module.exports = 1;");
}

#[test]
fn only_the_unshadowed_require_is_followed() {
    let entry = "module.exports = require(`./a`); (function (require) { require('./inner') })()";
    let project = Project::new(&[("index.js", entry), ("a.js", "")]);
    assert_eq!(project.module("index.js")["requires"], json!([["./a", "a.js"]]));
}

#[test]
fn commonjs_exports_each_name_that_is_imported_or_read() {
    let entry = "import { a } from './c'; import * as all from './c'; export { b } from './c'; all.c;
        const { d } = all; const { e } = await import('./c'); import { f } from './star'; export default {}";
    let project = Project::new(&[("index.js", entry), ("star.js", "export * from './c'"), ("c.js", "compute(this)")]);
    assert_eq!(project.module("c.js")["exports"], json!(["a", "b", "c", "d", "e", "f"]));
}

#[test]
fn a_star_export_of_commonjs_has_the_names_that_its_syntax_shows() {
    let assigned = "exports.a = 1; Object.defineProperty(exports, 'b', {}); exports.__esModule = true;
        __exportStar(require('./d'), exports)";
    let project = Project::new(&[
        ("index.js", "export * from './c'; export default {}"),
        ("c.js", assigned),
        ("d.js", "module.exports = Object.assign(f, { c, ...require('./e') })"),
        ("e.js", "module.exports.d = 1"),
    ]);
    assert_eq!(project.module("c.js")["exports"], json!(["a", "b", "c", "d"]));
}

#[test]
fn an_es_module_can_require() {
    let project = Project::new(&[("index.ts", "import a = require('./a'); export default a"), ("a.js", "")]);
    assert_eq!(project.module("index.ts")["imports"], json!([["onrush-bundle:/require", "index.ts?require"]]));
    assert_eq!(project.module("index.ts?require")["requires"], json!([["./a", "a.js"]]));
}

#[test]
fn optional_imports_that_are_missing_are_left_out() {
    let project = Project::new(&[("index.js", "try { require('a') } catch {}\nimport('b'); exports.fetch = 1")]);
    let warnings = project.bundle().warnings;
    assert_eq!(warnings.len(), 1);
    assert_contains(&warnings[0], &["index.js:2:8", "npm install b"]);
    assert!(project.names().is_empty());
}

#[test]
fn environment_detection_warns_in_own_files_and_is_silent_in_packages() {
    let project = Project::new(&[
        ("index.js", "module.exports = () => require('fs'); require('p')"),
        ("node_modules/p/index.js", "isNode && require('os'); if (isNode) require('./node')"),
        ("node_modules/p/node.js", "require('net')"),
    ]);
    let warnings = project.bundle().warnings;
    assert_eq!(warnings.len(), 1);
    assert_contains(&warnings[0], &["index.js:1:32", "\"fs\""]);
}

#[test]
fn a_module_that_is_also_reached_without_a_condition_is_refused() {
    let project = Project::new(&[
        ("index.js", &importing(&["p"])),
        ("node_modules/p/index.js", "if (isNode) require('./node'); require('./b')"),
        ("node_modules/p/b.js", "require('./node')"),
        ("node_modules/p/node.js", "require('net')"),
    ]);
    assert_contains(&project.error(), &["node.js:1:9", "imported by node_modules/p/b.js:1"]);
}

#[test]
fn packages_are_built_for_production_but_own_code_reads_the_variable() {
    let project = Project::new(&[
        ("index.js", "import 'p'; export default process.env.NODE_ENV"),
        ("node_modules/p/index.js", "if (process.env.NODE_ENV !== 'production') require('./a'); else require('./b')"),
        ("node_modules/p/a.js", ""),
        ("node_modules/p/b.js", ""),
    ]);
    assert_eq!(project.names(), ["node_modules/p/index.js", "node_modules/p/b.js"]);
    assert!(project.code("node_modules/p/index.js").starts_with("if (\"production\"         !== "));
    assert_contains(&project.code("index.js"), &["process.env.NODE_ENV"]);
}

#[test]
fn only_a_declared_module_gets_nodes_view_of_a_default_export() {
    let project = Project::new(&[
        ("index.js", "import c from './c.cjs'; import './a.mjs'; import './b.mjs'; export default c"),
        ("a.mjs", "import c from './c.cjs'"),
        ("b.mjs", "import { name } from './c.cjs'"),
        ("c.cjs", "exports.name = 1"),
    ]);
    let targets = ["index.js", "a.mjs", "b.mjs"].map(|name| project.module(name)["imports"][0][1].clone());
    assert_eq!(targets, ["c.cjs", "c.cjs?node", "c.cjs"]);
}
