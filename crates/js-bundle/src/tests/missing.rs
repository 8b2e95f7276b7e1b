//! What the deploy says about features that the engine lacks.

use super::{Project, assert_contains};

#[test]
fn a_missing_global_is_reported_once_unless_the_code_expects_its_absence() {
    let entry = "import 'p'; import './tested'; import './polyfill'; type T = Deno;
        export default { fetch: (document: T) => [document, new URLPattern(), Intl.a, Intl.b] };
        try { Bun.a } catch {}
        new Date().toLocaleString('de', { weekday: 'long' });";
    let project = Project::new(&[
        ("index.ts", entry),
        ("tested.js", "typeof WebAssembly && WebAssembly.a; 'Deno' in self && Deno.a; self.Atomics && Atomics.a"),
        ("polyfill.js", "globalThis.URLPattern ??= class {}"),
        ("node_modules/p/index.js", "Intl.a; localStorage.a;\ncaches.default"),
    ]);
    let warnings = project.bundle().warnings;
    assert_eq!(warnings.len(), 3, "{warnings:#?}");
    assert_contains(&warnings[0], &["index.ts:2:", "Intl is not available"]);
    assert_contains(&warnings[1], &["node_modules/p/index.js:2:1", "caches is not", "imported by index.ts:1"]);
    assert_contains(&warnings[2], &["index.ts:4:", "options need Intl"]);
}

#[test]
fn a_handler_that_nothing_calls_is_reported() {
    for entry in [
        "export default { fetch() {}, queue() {}, scheduled() {},\nemail() {} } satisfies object",
        "const email = () => {}; export const worker = { fetch() {},\nemail }; export default worker",
    ] {
        let warnings = Project::new(&[("index.ts", entry)]).bundle().warnings;
        assert_eq!(warnings.len(), 1, "{warnings:#?}");
        assert_contains(&warnings[0], &["index.ts:2:1", "`email` is never called"]);
    }
}

#[test]
fn the_missing_part_of_a_builtin_module_is_named() {
    let entry = "import { env, DurableObject } from 'cloudflare:workers';\n\
                 import { createHash, createSign } from 'node:crypto'; export default {}";
    let error = Project::new(&[("index.js", entry)]).error();
    assert_contains(&error, &["index.js:1:15: cloudflare:workers has no DurableObject", "index.js:2:22: node:crypto"]);
    assert_eq!(error.matches('^').count(), 2, "{error}");

    let entry = "import crypto from 'crypto'; export default () => [crypto.randomUUID(), crypto.scrypt()]";
    let warnings = Project::new(&[("index.js", entry)]).bundle().warnings;
    assert!(warnings.len() == 1 && warnings[0].contains("crypto has no scrypt"), "{warnings:#?}");
}

#[test]
fn a_template_includes_the_files_that_it_can_name() {
    let entry = "export default (a, b) => [import(`./words/${a}-${b}.ts`), import(`./words/${a}/all.json`),
        import(`./${a}.js`), import(`./words/${a}`), import(`./none/${a}.js`)]";
    let files = ["words/de-at.ts", "words/de.ts", "words/x-y.d.ts", "words/.a-b.ts", "words/en/all.json", "tool.js"];
    let project = Project::new(&[("index.js", entry)]);
    files.iter().for_each(|name| project.write(name, "1"));
    assert_eq!(project.names(), ["words/de-at.ts", "words/en/all.json"]);
    assert_eq!(project.bundle().warnings.len(), 3);
}
