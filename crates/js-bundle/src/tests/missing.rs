//! What the deploy says about features that the engine lacks.

use super::{Project, assert_contains};

#[test]
fn a_missing_global_is_reported_once_unless_the_code_expects_its_absence() {
    let entry = "import 'p'; import './tested'; import './polyfill'; type T = Deno;
        export default { fetch: (document: T) => [document, new URLPattern(), new Intl.Segmenter()] };
        try { Bun.a } catch {}
        Intl.Locale && new Intl.Locale(); 'DisplayNames' in Intl && new Intl.DisplayNames(); new Intl.NumberFormat();";
    let project = Project::new(&[
        ("index.ts", entry),
        ("tested.js", "typeof WebAssembly && WebAssembly.a; 'Deno' in self && Deno.a; self.Atomics && Atomics.a"),
        ("polyfill.js", "globalThis.URLPattern ??= class {}"),
        ("node_modules/p/index.js", "() => new Intl.Segmenter(); localStorage.a;\nnew WebSocketPair()"),
    ]);
    let warnings = project.bundle().warnings;
    assert_eq!(warnings.len(), 2, "{warnings:#?}");
    assert_contains(&warnings[0], &["index.ts:2:", "Intl.Segmenter is not available"]);
    assert_contains(&warnings[1], &["node_modules/p/index.js:2:5", "WebSocketPair is not", "imported by index.ts:1"]);
}

#[test]
fn a_package_that_the_engine_replaces_is_named_once_and_left_out() {
    let entry = "import 'p';\nimport bcrypt from 'bcryptjs'; export default () => bcrypt.hash('a', 10)";
    let project = Project::new(&[
        ("index.js", entry),
        ("node_modules/bcryptjs/index.js", ""),
        ("node_modules/p/index.js", "require('bcryptjs')"),
    ]);
    let warnings = project.bundle().warnings;
    assert_eq!(warnings.len(), 1, "{warnings:#?}");
    assert_contains(&warnings[0], &["index.js:2:", "native code replaces the package bcryptjs"]);
    assert_eq!(project.names(), ["node_modules/p/index.js"]);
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
fn what_other_platforms_pass_to_a_handler_is_reported() {
    for (entry, expected) in [
        ("export default async (_, context) => [context.MY_STORE,\ncontext.geo.city]", "2:1: context.geo is not"),
        ("export default function (_, context) {\ncontext.waitUntil() }", "2:1: context.waitUntil is not"),
        ("export default { fetch: (request) => [\n(request as any).cf.colo, request.cf] }", "request.cf has none"),
        ("export default { get: (c) => \nc.req.raw.cf?.country }", "2:1: request.cf has none"),
        ("export default (_, env) => env.A.put('a', 'b', {\nmetadata: {} })", "2:1: keys have no metadata"),
    ] {
        let warnings = Project::new(&[("index.ts", entry)]).bundle().warnings;
        assert!(warnings.len() == 1 && warnings[0].contains(expected), "{entry}: {warnings:#?}");
    }
    let entry = "export default (request, env, context) => context.waitUntil(env.cf)";
    assert_eq!(Project::new(&[("index.ts", entry)]).bundle().warnings, [""; 0]);
}

#[test]
fn the_variables_that_the_code_reads_are_listed() {
    let entry = "export default (c, env) => { const { A, b } = env; return [A, b, c.env.C_1, env['D'], c.E] }";
    assert_eq!(Vec::from_iter(Project::new(&[("index.ts", entry)]).bundle().variables), ["A", "C_1", "D"]);
}

#[test]
fn the_handlers_are_listed_with_their_lines() {
    let entry = "const app = { fetch() {} };\nexport default { fetch: app.fetch,\nasync scheduled() {} }";
    let handlers = Project::new(&[("index.ts", entry)]).bundle().handlers;
    let listed: Vec<_> = handlers.iter().map(|handler| format!("{} {}", handler.name, handler.place)).collect();
    assert_eq!(listed, ["fetch index.ts:2", "scheduled index.ts:3"]);
}

#[test]
fn a_request_that_is_passed_on_is_located() {
    for (call, expected) in
        [("fetch(request)", true), ("fetch(request, {})", true), ("[request = 1, fetch(request)]", false)]
    {
        let bundle = Project::new(&[("index.js", &format!("export default (request) => \n{call}"))]).bundle();
        assert_eq!(bundle.origin_fetch.as_deref(), expected.then_some("index.js:2"), "{call}");
    }
}

#[test]
fn http_is_only_a_server_for_a_handler() {
    let server = "import { createServer } from 'node:http'; createServer().listen(80);";
    let error = Project::new(&[("index.js", &format!("{server} export default {{}}"))]).error();
    assert_contains(&error, &["index.js:1:30: cannot import \"node:http\"", "v8"]);

    let handler = "import { httpServerHandler } from 'cloudflare:node'; export default httpServerHandler(80);";
    assert_eq!(Project::new(&[("index.js", &format!("{server}{handler}"))]).bundle().warnings, [""; 0]);
    let error = Project::new(&[("index.js", &format!("import {{ get }} from 'http'; {handler}"))]).error();
    assert_contains(&error, &["http has no get here"]);
}

#[test]
fn the_missing_part_of_a_builtin_module_is_named() {
    let entry = "import { env, DurableObject } from 'cloudflare:workers';\n\
                 import { createHash, createSign } from 'node:crypto'; export default {}";
    let error = Project::new(&[("index.js", entry)]).error();
    assert_contains(&error, &["index.js:1:15: cloudflare:workers has no DurableObject", "index.js:2:22: node:crypto"]);
    assert_eq!(error.matches('^').count(), 2, "{error}");

    let entry = "import crypto from 'crypto'; export default () => [crypto.randomUUID(), crypto.sign()]";
    let warnings = Project::new(&[("index.js", entry)]).bundle().warnings;
    assert!(warnings.len() == 1 && warnings[0].contains("crypto has no sign"), "{warnings:#?}");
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

#[test]
fn the_variables_of_a_service_worker_are_its_undeclared_constants() {
    let body = "const OWN = 1; const answer = (c) => [OWN, API_KEY, JSON, env(c).OTHER];";
    let listening = Project::new(&[("index.js", &format!("{body} addEventListener('fetch', answer)"))]).bundle();
    assert_eq!(listening.warnings, [""; 0]);
    assert_eq!(Vec::from_iter(listening.variables), ["API_KEY", "OTHER"]);
    let exporting = Project::new(&[("index.js", &format!("{body} export default answer"))]).bundle();
    assert_eq!(Vec::from_iter(exporting.variables), ["OTHER"]);
}

#[test]
fn a_template_names_variables_only_beside_a_computed_name() {
    for (read, expected) in [("env[name]", &["*", "LINK_*"][..]), ("name", &[])] {
        let entry = format!("export default (id, env, name = `LINK_${{id}}`) => {read}");
        assert_eq!(Vec::from_iter(Project::new(&[("index.js", &entry)]).bundle().variables), expected);
    }
}

#[test]
fn calls_of_deno_that_cannot_work_are_refused_and_others_choose_v8() {
    let project = |call: &str, engine| {
        let entry = format!("const page = new URL('./a.html', import.meta.url); export default () => {call}");
        Project::new(&[("main.ts", &entry), ("a.html", "")]).on(engine)
    };
    let v8 = Some(crate::Engine::V8);
    for (call, parts) in [
        ("Deno.readTextFile('./a.html')", ["Deno.readTextFile is not", "import.meta.url"]),
        ("Deno.writeFileSync(page, a)", ["Deno.writeFileSync is not", "`stores`"]),
        ("Deno.openKv()", ["main.ts:1:", "`stores`"]),
    ] {
        assert_contains(&project(call, v8).error(), &parts);
    }
    assert_eq!(project("[Deno.readTextFile(page), Deno.env.get('A')]", v8).bundle().warnings, [""; 0]);
    assert_contains(&project("{ try { Deno.statSync('a') } catch {} }", v8).bundle().warnings[0], &["Deno.statSync"]);

    let script = Project::new(&[("main.ts", "export default () => Deno.env.get('A')")]);
    assert_contains(&script.error(), &["Deno.env", "engine = \"v8\""]);
    assert_eq!(script.on(None).bundle().engine, crate::Engine::V8);
}
