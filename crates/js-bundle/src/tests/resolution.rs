//! Which file a specifier leads to, and what its module is called.

use serde_json::json;

use super::{Project, assert_contains, importing};

#[test]
fn a_directory_has_its_entry_in_package_json_or_under_a_usual_name() {
    let project = Project::new(&[("src/index.ts", "export default {}"), ("package.json", r#"{"main":"index.js"}"#)]);
    let entry = || serde_json::from_slice::<serde_json::Value>(&project.bundle_from("").unwrap().bytes).unwrap();
    assert_eq!(entry()["entry"], "src/index.ts");

    project.write("package.json", "\u{FEFF}{\r\n\"main\": \"src/index.ts\", \"module\": \"app.mjs\"\r\n}");
    project.write("app.mjs", "export default {}");
    assert_eq!(entry()["entry"], "app.mjs");
}

#[test]
fn relative_imports_find_extensions_typescript_sources_and_directories() {
    let entry = importing(&["./a", "./b.js", "./c", "./c/", "./d.mjs", "./e.v1", "./F.TS"]);
    let names = ["a.ts", "b.ts", "c.js", "c/index.js", "d.mts", "e.v1.js", "F.TS"];
    let project = Project::new(&[("index.js", &entry)]);
    names.iter().for_each(|name| project.write(name, ""));
    assert_eq!(project.names(), names);
}

#[test]
fn the_first_matching_condition_in_the_packages_order_wins() {
    let package = r#"{"exports":{"node":"./n.js","worker":{"require":"./r.js","import":"./i.js"},"default":"./d.js"}}"#;
    let project = Project::new(&[
        ("index.js", &importing(&["p", "./other.cjs"])),
        ("other.cjs", "require('p')"),
        ("node_modules/p/package.json", package),
    ]);
    ["n", "r", "i", "d"].iter().for_each(|name| project.write(&format!("node_modules/p/{name}.js"), ""));
    assert_eq!(project.names(), ["node_modules/p/i.js", "other.cjs", "node_modules/p/r.js"]);
}

#[test]
fn the_most_specific_export_pattern_wins_and_null_hides() {
    let project = Project::new(&[
        ("index.js", &importing(&["@s/p/a", "@s/p/x/a"])),
        ("node_modules/@s/p/package.json", r#"{"exports":{"./x/*":["./y/*.js"],"./*":"./*.js","./hidden":null}}"#),
        ("node_modules/@s/p/a.js", ""),
        ("node_modules/@s/p/y/a.js", ""),
        ("node_modules/@s/p/hidden.js", ""),
    ]);
    assert_eq!(project.names(), ["node_modules/@s/p/a.js", "node_modules/@s/p/y/a.js"]);

    project.write("index.js", importing(&["@s/p/hidden"]));
    assert_contains(&project.error(), &["index.js:1:8", "does not export \"./hidden\""]);
}

#[test]
fn a_package_imports_itself_by_name_and_by_its_imports_map() {
    let project = Project::new(&[
        ("index.js", &importing(&["app/a", "#lib/b", "#util"])),
        ("package.json", r##"{"name":"app","exports":{"./a":"./a.js"},"imports":{"#lib/*":"./*.js","#util":"util"}}"##),
        ("a.js", ""),
        ("b.js", ""),
    ]);
    assert_eq!(project.names(), ["a.js", "b.js", "onrush-bundle:/util"]);
}

#[test]
fn the_browser_map_replaces_files_and_modules() {
    let browser = r#"{"main":"n.js","browser":{"./n.js":"./b.js","fs":false,"./off":false,"stream":"q"}}"#;
    let project = Project::new(&[
        ("index.js", &importing(&["p"])),
        ("node_modules/p/package.json", browser),
        ("node_modules/p/n.js", "require('net')"),
        ("node_modules/p/off.js", "require('net')"),
        ("node_modules/p/b.js", "require('fs'); require('./off'); require('stream')"),
        ("node_modules/q/package.json", r#"{"main":"missing.js","browser":"web.js"}"#),
        ("node_modules/q/web.js", ""),
    ]);
    let empty = "onrush-bundle:/empty";
    let expected = json!([["fs", empty], ["./off", empty], ["stream", "node_modules/q/web.js"]]);
    assert_eq!(project.module("node_modules/p/b.js")["requires"], expected);
}

#[test]
fn import_prefers_the_field_module_and_require_the_field_main() {
    let project = Project::new(&[
        ("index.js", &importing(&["p", "./other.cjs"])),
        ("other.cjs", "require('p')"),
        ("node_modules/p/package.json", r#"{"main":"lib","module":"es.js"}"#),
        ("node_modules/p/es.js", ""),
        ("node_modules/p/lib/index.js", ""),
    ]);
    assert_eq!(project.names(), ["node_modules/p/es.js", "other.cjs", "node_modules/p/lib/index.js"]);
}

#[test]
fn a_package_can_have_a_builtins_name_unless_the_engine_has_that_module() {
    let project = Project::new(&[
        ("index.js", &importing(&["url", "events", "node:path"])),
        ("node_modules/url/index.js", ""),
        ("node_modules/events/index.js", ""),
    ]);
    assert_eq!(project.module("index.js")["imports"], json!([["url", "node_modules/url/index.js"]]));
}

#[test]
fn tsconfig_paths_are_inherited_and_may_have_comments() {
    let base = "\u{FEFF}{ // c\r\n\"compilerOptions\": {\"baseUrl\": \"../src\", /* , */ \"paths\": \
                {\"@/*\": [\"none/*\", \"lib/*\",],},},}";
    let project = Project::new(&[
        ("index.ts", &importing(&["@/a", "b"])),
        ("tsconfig.json", r#"{"extends":["@tsconfig/absent","./config/base"]}"#),
        ("config/base.json", base),
        ("src/lib/a.ts", ""),
        ("src/b.ts", ""),
    ]);
    assert_eq!(project.names(), ["src/lib/a.ts", "src/b.ts"]);
    assert!(project.bundle().files.contains(&project.path("config/base.json")));
    assert_contains(&project.bundle().warnings[0], &["@tsconfig/absent", "not installed"]);

    project.write("config/base.json", r#"{"extends":"../tsconfig.json"}"#);
    assert_contains(&project.error(), &["leads back"]);
}

#[test]
fn a_linked_package_finds_its_dependencies_beside_its_real_directory() {
    let project = Project::new(&[
        ("index.js", &importing(&["p", "alias"])),
        ("node_modules/.pnpm/p@1/node_modules/p/index.js", "require('q')"),
        ("node_modules/.pnpm/p@1/node_modules/q/index.js", ""),
    ]);
    project.link("node_modules/p", ".pnpm/p@1/node_modules/p");
    project.link("node_modules/alias", "p");
    assert_eq!(project.names().len(), 2);
}

#[test]
fn files_outside_the_project_get_unique_names_that_are_the_same_everywhere() {
    let create = || {
        let project = Project::new(&[
            ("app/index.js", &importing(&["p", "../shared/a.js", "./linked.js"])),
            ("shared/a.js", ""),
            ("elsewhere/b.js", ""),
            ("global/p/package.json", r#"{"name":"p"}"#),
            ("global/p/index.js", "require('old')"),
            ("global/old/package.json", r#"{"name":"p"}"#),
            ("global/old/index.js", ""),
        ]);
        project.link("app/linked.js", project.path("elsewhere/b.js"));
        project
    };
    let expected = ["node_modules/p/index.js", "project/../shared/a.js", "external/b.js", "node_modules/p/index.js~2"];
    assert_eq!(create().names(), expected);
    assert_eq!(create().bundle().bytes, create().bundle().bytes);
}
