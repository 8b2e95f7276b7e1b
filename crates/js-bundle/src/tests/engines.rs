//! Which engine a bundle gets, and what each refuses.

use serde_json::json;

use super::{Project, assert_contains, importing};
use crate::{
    Engine,
    wrong_results::{LOCALES, SORTED_LANGUAGES},
};

const WASM: &str = "\0asm\x01\0\0\0";

/// A project without the key, whose entry starts with this code.
fn undecided(code: &str) -> Project {
    Project::new(&[("index.ts", &format!("{code};\nexport default {{}}")), ("a.wasm", WASM)]).on(None)
}

#[test]
fn only_what_the_snapshot_engine_would_refuse_gets_v8() {
    for (code, why) in [
        ("import 'node:stream'", "imports node:stream"),
        ("import 'stream/web'", "imports stream/web"),
        ("import 'node:http'", "imports node:http"),
        ("require('zlib')", "imports zlib"),
        ("import './a.wasm?module'", "imports ./a.wasm?module"),
        ("export { createSign } from 'node:crypto'", "imports createSign from node:crypto"),
        ("export { parseArgs } from 'util'", "imports parseArgs from util"),
        ("WebAssembly.compile(bytes)", "uses WebAssembly"),
        (
            "const { getBuiltinModule: getBuiltinModule$1 } = process; getBuiltinModule$1('os')",
            "uses process.getBuiltinModule",
        ),
        ("new Intl.Segmenter(); new Date().toLocaleString('el')", "uses Intl.Segmenter"),
    ] {
        let bundle = undecided(code).bundle();
        assert_eq!((bundle.engine, bundle.why_v8), (Engine::V8, Some(format!("index.ts:1 {why}"))));
        assert_eq!(bundle.warnings, [""; 0], "{code}");
        assert_contains(&undecided(code).on(Some(Engine::Snapshot)).error(), &["index.ts:1:", "engine = \"v8\""]);
    }
    for code in [
        "import 'node:buffer'",
        "() => [import('node:fs'), WebAssembly.compile(bytes)]",
        "try { require('fs'); WebAssembly.a } catch {}",
        "typeof WebAssembly; WebAssembly.a",
        "class A { pattern = new URLPattern() }",
        "process.getBuiltinModule?.('fs')",
    ] {
        assert_eq!(undecided(code).bundle().engine, Engine::Snapshot, "{code}");
    }
}

#[test]
fn on_v8_modules_of_node_have_no_link_and_precede_packages() {
    let entry = importing(&["url", "punycode/", "bcryptjs", "./a.wasm"]);
    let project = Project::new(&[("index.js", &entry), ("a.wasm", WASM)]).on(Some(Engine::V8));
    ["url", "punycode", "bcryptjs"].iter().for_each(|name| project.write(&format!("node_modules/{name}/index.js"), ""));
    assert_eq!(project.names(), ["node_modules/punycode/index.js", "node_modules/bcryptjs/index.js", "a.wasm"]);
    assert_eq!(
        project.code("a.wasm"),
        r#"module.exports = new WebAssembly.Module(Uint8Array.fromBase64("AGFzbQEAAAA="));"#
    );
    assert_eq!(project.artifact()["onlyOn"], json!({ "engine": "v8", "reason": "index.js:1 imports url" }));
    assert_eq!(project.bundle().why_v8, None);

    project.write("a.wasm", "text");
    assert_contains(&project.error(), &["a.wasm: the file is not a module of WebAssembly"]);
}

#[test]
fn what_only_the_snapshot_engine_has_is_refused_on_v8() {
    for (code, expected) in [
        ("import 'bcrypt'", "only the snapshot engine replaces"),
        ("() => new HTMLRewriter()", "HTMLRewriter is not available"),
        ("export { DurableObject } from 'cloudflare:workers'", "has no DurableObject"),
        ("import 'node:nothing'", "no engine has this module"),
    ] {
        let error = undecided(&format!("import 'node:os'; {code}")).error();
        assert_contains(&error, &[expected, "The engine is v8, because index.ts:1 imports node:os"]);
    }
    assert_eq!(undecided("import 'bcrypt'").artifact()["onlyOn"]["engine"], "snapshot");
}

#[test]
fn a_locale_that_the_engine_lacks_needs_the_key() {
    for (code, expected) in [
        ("date.toLocaleDateString('en-NZ')", "formats of the locale en-NZ"),
        ("const tag = 'el'; () => new Intl.NumberFormat([tag, 'en'])", "formats of the locale el"),
        ("Intl.DateTimeFormat('ja-JP-u-hc-h23-ca-japanese')", "ja-JP-u-hc-h23-ca-japanese"),
        ("a.localeCompare(b, 'uk')", "order of the locale uk"),
        ("new Intl.Collator('de-u-co-phonebk')", "order of the locale de-u-co-phonebk"),
        ("a.toLocaleUpperCase('tr-TR')", "case of the locale tr-TR"),
    ] {
        assert_contains(
            &undecided(code).error(),
            &["index.ts:1:", expected, "engine = \"v8\"", "engine = \"snapshot\""],
        );
        assert_eq!(undecided(code).on(Some(Engine::V8)).bundle().warnings, [""; 0]);
        assert_contains(&undecided(code).on(Some(Engine::Snapshot)).bundle().warnings.concat(), &[expected]);
    }
    for tag in ["en", "en-us", "default", "zh-Hant", "de-CH-u-hc-h23-nu-latn"] {
        assert_eq!(
            undecided(&format!("n.toLocaleString('{tag}'); a.localeCompare(b, 'sv')")).bundle().warnings,
            [""; 0]
        );
    }
}

#[test]
fn the_locales_are_those_of_the_engine() {
    let list = |source: &str, start: &str, end: char| {
        let (list, _) = source.split_once(start).unwrap().1.split_once(end).unwrap();
        list.replace(['"', '+'], " ").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(list(include_str!("../../../js/library/intl/layout.js"), "const LOCALES = (", ')'), LOCALES);
    assert_eq!(
        list(include_str!("../../../js/library/runtime/collation.js"), "const LANGUAGES = ", '.'),
        SORTED_LANGUAGES
    );
}

#[test]
fn a_library_that_guesses_without_a_part_of_intl_needs_the_key() {
    let probe = "exports.firstDay = () => (Intl.Locale ? new Intl.Locale('en-US').weekInfo.firstDay : 1)";
    let project = undecided("import 'dates'");
    project.write("node_modules/dates/index.js", probe);
    assert_contains(&project.error(), &["dates/index.js:1:27", "lacks Intl.Locale", "imported by index.ts:1"]);

    project.write("index.ts", "Object.defineProperty(Intl, 'Locale', {}); import 'dates'; export default {}");
    assert_eq!(project.bundle().warnings, [""; 0]);
    let warnings = undecided("() => formatter.formatRange(a, b)").bundle().warnings;
    assert_contains(&warnings.concat(), &["formatRange() of Intl is not available"]);
}

#[test]
fn a_rate_limit_in_module_variables_needs_the_key() {
    for (code, is_refused) in [
        ("import 'better-auth'", true),
        ("import 'better-auth/crypto'", false),
        ("export { RateLimiterMemory } from 'rate-limiter-flexible'", true),
        ("export { RateLimiterRedis } from 'rate-limiter-flexible'", false),
        ("import './dist/server.js'", true),
    ] {
        let project = undecided(code);
        for file in ["better-auth/index.js", "better-auth/crypto.js", "rate-limiter-flexible/index.js"] {
            project.write(&format!("node_modules/{file}"), "");
        }
        project.write("dist/server.js", "console.log('[Better Auth]:')");
        let error = project.bundle_from("index.ts").err().map(|error| error.to_string()).unwrap_or_default();
        assert_eq!(error.contains("rate limit would be off"), is_refused, "{code}: {error}");
        assert_eq!(project.on(Some(Engine::V8)).bundle().warnings, [""; 0]);
    }
}

#[test]
fn the_output_of_a_build_gets_no_remarks_about_code_for_browsers() {
    let project = undecided("import './.output/chunk.js'");
    project.write(".output/chunk.js", "export default (request, url) => [document.title, request.cf, import(url)]");
    assert_eq!(project.bundle().warnings, [""; 0]);
}

#[test]
fn a_build_is_not_asked_for_the_switches_of_its_libraries() {
    let entry = "import 'node:stream'; import '../../own.js';
        export default (request, env) => [document.title, fetch(request), env.TSS_SHELL, env.API_KEY, env.MODE]";
    let project = Project::new(&[
        (".output/server/index.mjs", entry),
        (".output/package.json", "{}"),
        ("own.js", "process.env.MODE"),
        ("tsconfig.json", r#"{ "extends": "./.nuxt/tsconfig.json" }"#),
    ]);
    let bundle = project.on(Some(Engine::V8)).bundle();
    assert!(bundle.warnings.is_empty() && bundle.origin_fetch.is_none(), "{:?}", bundle.warnings);
    assert_eq!(Vec::from_iter(bundle.variables), ["API_KEY", "MODE", "TSS_SHELL"]);
    assert_eq!(Vec::from_iter(bundle.optional_variables), ["API_KEY", "TSS_SHELL"]);
}

#[test]
fn a_file_that_is_named_by_its_url_is_included_or_reported() {
    let entry = "export default () => [new URL('./a.ttf?v=1', import.meta.url), new URL('a.ttf', import.meta.url),
        new URL('./none.png', import.meta.url),
        new URL('./.env', import.meta.url), new URL('.', import.meta.url), new URL('./a.ttf', 'https://a.example')]";
    let project = Project::new(&[("index.ts", entry), ("a.ttf", "abc"), (".env", "A=1")]);
    assert_contains(&project.bundle().warnings[0], &["index.ts:1:", "the snapshot engine has no files"]);
    assert!(project.artifact().get("files").is_none());

    let project = project.on(Some(Engine::V8));
    assert_eq!(project.artifact()["files"], json!({ "file0.ttf": "YWJj" }));
    assert_eq!(project.code("index.ts").matches("./file0.ttf").count(), 2);
    let bundle = project.bundle();
    assert!(bundle.files.contains(&project.path("a.ttf")));
    assert_eq!(bundle.warnings.len(), 1, "{:?}", bundle.warnings);
    assert_contains(&bundle.warnings[0], &["index.ts:2:", "\"./none.png\" is not part of the deploy"]);
}

#[test]
fn only_commonjs_has_a_dirname() {
    let entry = "import './a.cjs';\nexport default () => __dirname";
    let warnings = Project::new(&[("index.js", entry), ("a.cjs", "exports.a = __filename")]).bundle().warnings;
    assert!(warnings.len() == 1 && warnings[0].contains("index.js:2:22"), "{warnings:?}");
}
