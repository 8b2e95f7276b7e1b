//! What a refusal says.

use super::{Project, assert_contains, importing};

#[test]
fn a_syntax_error_shows_its_line_and_column() {
    let project = Project::new(&[("index.ts", "export default {};\r\n\tlet é = ;\r\n")]);
    assert_eq!(project.error(), "index.ts:2:10: syntax error: Unexpected token\n    let é = ;\n            ^");
}

#[test]
fn bad_entries_are_refused_with_a_remedy() {
    let cases: [(&[u8], &[&str]); 8] = [
        (b" \n", &["index.js:1", "empty"]),
        (b"\xFF\xFEe\0x\0", &["UTF-16"]),
        (b"e\0x\0p\0", &["UTF-16"]),
        (b"\n// caf\xE9\n", &["index.js:2", "not UTF-8"]),
        (b"export const a = 1", &["no default export", "export default { fetch"]),
        (b"Deno.serve(() => {})", &["no default export", "pass to Deno.serve"]),
        (b"let a;\nlet a; export default a", &["index.js:2:5", "already been declared"]),
        (b"export default <p />", &["index.js:1:16", "Rename the file to .jsx"]),
    ];
    let project = Project::new(&[("index.js", "")]);
    for (content, expected) in cases {
        project.write("index.js", content);
        assert_contains(&project.error(), expected);
    }
}

#[test]
fn a_namespace_that_exports_a_variable_is_refused() {
    let project = Project::new(&[("index.ts", "namespace N {\nexport let a = 1; a++ } export default N")]);
    assert_contains(&project.error(), &["index.ts:2:", "cannot export `let`"]);
}

#[test]
fn a_source_that_is_not_a_script_is_refused() {
    let project = Project::new(&[("App.ts", ""), ("a.d.ts", ""), ("a.py", "")]);
    let error = |source| project.bundle_from(source).map(drop).unwrap_err().to_string();
    assert_contains(&error("none.ts"), &["none.ts does not exist"]);
    assert_contains(&error("App.js"), &["did you mean", "App.ts"]);
    assert_contains(&error("a.d.ts"), &["only declares types"]);
    assert_contains(&error("a.py"), &["not a JavaScript or TypeScript file"]);
    assert_contains(&error(""), &["has no entry"]);
}

#[test]
fn imports_that_cannot_work_are_reported_together() {
    let entry = importing(&["@s/p/sub", "./none", "node:net", "cloudflare:sockets", "npm:a", "./a.wasm", "./a.node"]);
    let project = Project::new(&[("index.js", &entry), ("a.wasm", ""), ("a.node", "")]);
    let error = project.error();
    let lines: Vec<_> = error.lines().filter(|line| line.starts_with("index.js:")).collect();
    let expected = [
        "`npm install @s/p`",
        "no such file",
        "engine = \"v8\"",
        "cloudflare:workers",
        "URLs",
        "WebAssembly",
        "native addon",
    ];
    assert_eq!(lines.len(), expected.len(), "{error}");
    lines.iter().zip(expected).for_each(|(line, part)| assert_contains(line, &[part]));
}

#[test]
#[cfg(target_os = "linux")]
fn an_import_in_another_case_names_the_existing_file() {
    let project = Project::new(&[("index.js", &importing(&["./lib/util"])), ("Lib/Util.ts", "")]);
    assert_contains(&project.error(), &["there is Lib/Util.ts"]);
}

#[test]
fn a_builtin_in_a_package_shows_the_chain_of_importers() {
    let project = Project::new(&[
        ("index.js", &importing(&["node:util", "p"])),
        ("node_modules/p/index.js", "import 'q'"),
        ("node_modules/q/index.js", "\nrequire('fs/promises')"),
    ]);
    let chain = "imported by node_modules/p/index.js:1\n    imported by index.js:2";
    assert_contains(&project.error(), &["node_modules/q/index.js:2:9", "\"fs/promises\"", "\"v8\"", chain]);
}

#[test]
fn a_name_that_is_not_exported_is_refused() {
    let entry = "import a, { found, Other } from './a';\nimport { b } from './b.json'; export default {}";
    let project = Project::new(&[
        ("index.js", entry),
        ("a.js", "export * from './cycle'; export const { other } = {}"),
        ("cycle.js", "export * from './a'; export function found() {} export default 1"),
        ("b.json", "{}"),
    ]);
    let error = project.error();
    assert_contains(&error, &["index.js:1:8: a.js has no default", "did you mean \"other\"", "index.js:2:10: b.json"]);
    assert!(!error.contains("\"found\""), "{error}");
}

#[test]
fn a_broken_file_is_reported_once_and_not_for_its_names() {
    let project = Project::new(&[
        ("index.js", "import { a } from './a'; import b from './b.json'; import 'p'; import 'p/x'; export default {}"),
        ("a.js", "export const a = ;"),
        ("b.json", "{\n  a: 1 }"),
        ("node_modules/p/package.json", "{\n\n\"name\" }"),
    ]);
    let error = project.error();
    assert_contains(&error, &["a.js:1:18", "b.json:2:3: invalid JSON", "package.json:3:8: invalid JSON"]);
    assert_eq!(error.matches('^').count(), 3, "{error}");
}

#[test]
fn the_report_is_bounded_in_count_and_width() {
    let imports: String = (0..5_000).map(|number| format!("import './{number}';")).collect();
    let error = Project::new(&[("index.js", &imports)]).error();
    assert!(error.ends_with("only the first 10 errors are shown") && error.len() < 4_000, "{error}");
}

#[test]
fn oversized_programs_are_refused() {
    let project = Project::new(&[("index.js", &importing(&["./big.txt"]))]);
    std::fs::File::create(project.path("big.txt")).unwrap().set_len(1 << 30).unwrap();
    assert_contains(&project.error(), &["big.txt", "32 MiB"]);

    project.write("index.js", "(".repeat(1_000_000));
    assert_contains(&project.error(), &["index.js:1:10001", "nested"]);
}
