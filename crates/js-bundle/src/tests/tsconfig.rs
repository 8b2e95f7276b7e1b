//! The options that change the output, where `tests/checks/modules.sh` cannot compare them with esbuild.

use super::{Project, assert_contains};

fn project(options: &str, name: &str, code: &str) -> Project {
    Project::new(&[(name, code), ("tsconfig.json", &format!(r#"{{"compilerOptions":{{{options}}}}}"#))])
}

#[test]
fn fields_are_assigned_if_the_option_or_else_the_target_says_so() {
    for (options, is_assigned) in [
        ("", false),
        (r#""target":"ESNext""#, false),
        (r#""target":"es2022""#, false),
        (r#""target":"ES2021""#, true),
        (r#""target":"es6""#, true),
        (r#""target":"es5","useDefineForClassFields":true"#, false),
        (r#""target":"es2024","useDefineForClassFields":false"#, true),
    ] {
        let code = project(options, "a.ts", "export default class { a = 1; unset!: string }").code("a.ts");
        assert_eq!((code.contains("this.a = 1"), !code.contains("unset")), (is_assigned, is_assigned), "{options}");
    }
}

#[test]
fn a_private_field_sees_parameter_properties_as_with_tsc() {
    let source = "export default class { #tax = this.options.tax; constructor(private options) {} }";
    let code = project(r#""target":"es2020""#, "a.ts", source).code("a.ts");
    let code = code.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_contains(&code, &["{ this.options = options; this.#tax = this.options.tax; }"]);
}

#[test]
fn decorators_that_would_be_lost_are_refused() {
    let options = r#""experimentalDecorators":true,"target":"es2020""#;
    let error = |code| project(options, "a.ts", code).error();
    assert_contains(&error("export default [class { @d run() {} }]"), &["a.ts:1:17", "class expression"]);
    assert_contains(&error("export default class { @d [keys.a] = 1 }"), &["a.ts:1:24", "`const`"]);
}

#[test]
fn metadata_of_a_nullable_type_follows_strict_null_checks() {
    for (strictness, expected) in
        [("", "String"), (r#""strict":true,"#, "Object"), (r#""strict":true,"strictNullChecks":false,"#, "String")]
    {
        let options = format!(r#"{strictness}"experimentalDecorators":true,"emitDecoratorMetadata":true"#);
        let code = project(&options, "a.ts", "export default class A { @d name: string | null }").code("a.ts");
        assert_contains(&code, &[&format!("\"design:type\", {expected}")]);
    }
}

#[test]
fn commonjs_in_typescript_is_strict_if_the_options_say_so() {
    for (options, is_strict) in [
        ("", false),
        (r#""strict":true"#, true),
        (r#""alwaysStrict":true"#, true),
        (r#""strict":true,"alwaysStrict":false"#, false),
    ] {
        let code = project(options, "a.cts", "module.exports = 1").code("a.cts");
        assert_eq!(code.starts_with("\"use strict\""), is_strict, "{options}");
    }
}

#[test]
fn jsx_without_a_factory_imports_the_runtime() {
    let project = project("", "a.tsx", "import type React from 'react'; export default <p />");
    project.write("node_modules/react/jsx-runtime.js", "");
    assert_eq!(project.names(), ["node_modules/react/jsx-runtime.js"]);
}
