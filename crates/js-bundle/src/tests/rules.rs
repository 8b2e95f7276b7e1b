//! The key `bundle`, and files that are not code.

use super::{Project, assert_contains, importing};

fn defining(name: &str, code: &str, define: &[(&str, &str)]) -> Project {
    let mut project = Project::new(&[(name, code)]);
    project.options.rules.define =
        define.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    project
}

#[test]
fn a_defined_global_is_replaced_unless_it_is_shadowed() {
    let define = [("N", "12"), ("process.env.MODE", "'live'"), ("import.meta.env", "{\n\"a\": 1}")];
    let code = "export default [N.toFixed(), { N }, (N) => N, a.N, process.env['MODE'], import.meta.env.a]";
    let project = defining("index.js", code, &define);
    let expected = r#"exportdefault[12.toFixed(),{N:12},(N)=>N,a.N,'live',({"a":1}).a]"#;
    assert_eq!(project.code("index.js").replace(' ', ""), expected);
    assert_contains(&project.code("index.js"), &["12 .toFixed"]);
    assert!(project.bundle().variables.is_empty());

    let project = defining("index.ts", "declare const N: number; export default [N]", &define);
    assert_eq!(project.code("index.ts").trim(), "export default [12];");
}

#[test]
fn a_definition_that_is_no_constant_is_refused() {
    for (name, value) in [("A-B", "1"), ("A", "two words"), ("A", "https://example.com"), ("A", "1; f()"), ("A", "")] {
        assert_contains(&defining("index.js", "export default 1", &[(name, value)]).error(), &["define: ", name]);
    }
}

#[test]
fn an_alias_applies_in_packages_too() {
    let files = [("index.js", &*importing(&["p"])), ("node_modules/p/index.js", "require('fs')"), ("no-fs.js", "")];
    let mut project = Project::new(&files);
    project.options.rules.alias.insert("fs".to_owned(), "./no-fs".to_owned());
    assert_eq!(project.names(), ["node_modules/p/index.js", "no-fs.js"]);
}

#[test]
fn fonts_are_bytes_and_rules_give_other_files_a_type() {
    let entry = importing(&["./a.TTF", "./art/b.svg", "./c.svg", "./d.graphql"]);
    let mut project = Project::new(&[("index.js", &entry), ("art/b.svg", "b"), ("c.svg", "c"), ("d.graphql", "d")]);
    project.write("a.TTF", [0, 1, 0, 0, 0xFF]);
    assert_contains(&project.error(), &["d.graphql has no known type", "bundle.text"]);

    project.options.rules.text.push("**/*.graphql".to_owned());
    project.options.rules.data.push("art/**/*.svg".to_owned());
    let bytes = |text: &str| format!("module.exports = Uint8Array.fromBase64(\"{text}\").buffer;");
    assert_eq!([project.code("a.TTF"), project.code("art/b.svg")], [bytes("AAEAAP8="), bytes("Yg==")]);
    assert_eq!(
        [project.code("c.svg"), project.code("d.graphql")],
        [r#"module.exports = "c";"#, r#"module.exports = "d";"#]
    );
}
