use super::*;
use crate::manifest::Manifest;

const SHOP: &str = r#"{
    // A comment, and a trailing comma.
    "name": "shop", "main": "src/index.ts",
    "assets": { "directory": "public", "binding": "FILES", "not_found_handling": "none" },
    "vars": { "DEBUG": "1", "LIMITS": { "items": 3 } },
    "kv_namespaces": [{ "binding": "cache", "id": "<YOUR_ID>" }],
    "r2_buckets": [{ "binding": "MEDIA", "bucket_name": "uploads" }],
    "triggers": { "crons": ["*/5 * * * *", "0 7 * * 2-6/2"] },
    "env": {
        "staging": { "services": [{ "binding": "AUTH", "service": "auth-staging" }], "triggers": { "crons": [] } },
        "lab": { "ai": { "binding": "AI" }, "durable_objects": { "bindings": [{ "name": "ROOM" }] } },
    },
}"#;

fn read(name: &str, text: &str, environment: Option<&str>) -> Result<Manifest, String> {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(name), text).unwrap();
    Manifest::read(&directory.path().join("onrush.toml"), environment).map_err(|error| error.to_string())
}

fn named_bindings(manifest: &Manifest) -> Value {
    serde_json::from_str(&manifest.functions.values().next().unwrap().environment["WORKER_BINDINGS"]).unwrap()
}

#[test]
fn bindings_keep_their_names_and_environments_do_not_inherit_them() {
    let top = read("wrangler.jsonc", SHOP, None).unwrap();
    let expected = json!({
        "FILES": { "assets": true }, "LIMITS": { "json": { "items": 3 } },
        "cache": { "keys": "shop-cache" }, "MEDIA": { "objects": "uploads" },
    });
    assert_eq!(named_bindings(&top), expected);
    assert_eq!(top.triggers.len(), 2);

    let staging = read("wrangler.jsonc", SHOP, Some("staging")).unwrap();
    let expected = json!({ "FILES": { "assets": true }, "AUTH": { "service": "auth" }, "DEBUG": null });
    assert_eq!(named_bindings(&staging), expected);
    assert!(staging.triggers.is_empty() && staging.functions.values().all(|function| function.stores.is_empty()));
}

#[test]
fn the_keys_of_assets_are_translated() {
    let text = "name = 'a'\nmain = 'a.js'\n[assets]\ndirectory = 'dist'\nhtml_handling = 'none'\n\
                not_found_handling = 'single-page-application'\nrun_worker_first = ['/api/*']";
    let manifest = read("wrangler.toml", text, None).unwrap();
    let options = &manifest.functions.values().next().unwrap().assets.as_ref().unwrap().options;
    assert_eq!((options.html_handling, options.not_found.is_some()), (onrush_assets::HtmlHandling::None, true));
    assert_eq!(options.function_first, ["/api/*"]);
}

#[test]
fn without_main_the_entry_is_what_package_json_passes_to_wrangler() {
    for (command, source) in [
        ("tsc a.ts && npx wrangler deploy --minify src/index.tsx", "src/index.tsx"),
        ("wrangler deploy && node notify.js", "public"),
        ("wrangler types types.ts", "public"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
        write("wrangler.toml", "name = 'a'\nassets = { directory = 'public' }");
        write("package.json", &json!({ "scripts": { "deploy": command } }).to_string());
        let manifest = Manifest::read(&directory.path().join("onrush.toml"), None).unwrap();
        let function = manifest.functions.values().next().unwrap();
        assert_eq!(function.source, Path::new(source), "{command}");
    }
}

#[test]
fn a_file_of_wrangler_1_or_with_names_only_in_environments_is_read() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    write("wrangler.toml", "type = 'javascript'\n[env.prod]\nname = 'bot-prod'");
    write("package.json", r#"{"main": "bot.js"}"#);
    let manifest = Manifest::read(&directory.path().join("onrush.toml"), Some("prod")).unwrap();
    let (name, function) = manifest.functions.iter().next().unwrap();
    assert_eq!((name.as_str(), function.source.as_path()), ("bot", Path::new("bot.js")));
}

#[test]
fn what_cannot_work_is_named() {
    let why = read("wrangler.jsonc", SHOP, Some("lab")).unwrap_err();
    assert!(why.contains("AI (ai)") && why.contains("ROOM (durable_objects)"), "{why}");
    for (text, expected) in [
        ("name = 'a'\nmain = 'a.js'\n[[d1_databases]]\nbinding = 'DB'", "DB (d1_databases)"),
        ("name = 'a'\nmain = 'a.js'\n[[hyperdrive]]\nbinding = 'PG'", "as [database.NAME] in onrush.toml"),
        ("name = 'a'\nmain = 'a.js'\n[kv_namespaces]\nbinding = 'KV'", "expected a list"),
        ("name = 'a'", "neither `main` nor `assets`"),
        ("name = 'a'\npages_build_output_dir = 'dist'", "is for Cloudflare Pages"),
        ("main = 'a.js'", "`name`"),
    ] {
        let why = read("wrangler.toml", text, None).unwrap_err();
        assert!(why.contains(expected), "{text}: {why}");
    }
    assert!(read("wrangler.toml", "name = 'a'\nassets.directory = 'dist'", None).is_ok());
}

#[test]
fn a_date_is_text() {
    let manifest = read("wrangler.toml", "name = 'a'\nmain = 'a.js'\nvars.SINCE = 2024-01-01", None).unwrap();
    assert_eq!(manifest.functions.values().next().unwrap().environment["SINCE"], "2024-01-01");
}

#[test]
fn a_value_of_another_type_is_refused_with_its_key() {
    let consumer = |retries: &str| format!("queues.consumers = [{{ queue = 'a', max_retries = {retries} }}]");
    let read = |line: &str| read("wrangler.toml", &format!("name = 'a'\nmain = 'a.js'\n{line}"), None);
    assert_eq!(read(&consumer("5")).unwrap().functions.values().next().unwrap().retries, Some(5));
    for (line, key) in [
        (&*consumer("'5'"), "queues.consumers[0].max_retries"),
        (&*consumer("-1"), "queues.consumers[0].max_retries"),
        ("env.live.triggers.crons = '0 7 * * *'", "env.live.triggers.crons"),
        ("secrets.required = 'TOKEN'", "secrets.required"),
        ("assets = 'public'", "assets"),
        ("assets = { directory = 'public', not_found_handling = '404' }", "assets.not_found_handling"),
        ("build = 'make'", "build"),
        ("vars = ['A=1']", "vars"),
        ("r2_buckets = [{ binding = 'A', bucket_name = 1 }]", "r2_buckets[0].bucket_name"),
        ("services = [{ binding = 'A' }]", "services[0]"),
    ] {
        let why = read(line).unwrap_err();
        assert!(why.contains(&format!("wrangler.toml: {key}: ")), "{line}: {why}");
    }
}

#[test]
fn a_separate_consumer_is_told_the_name_under_which_it_gets_messages() {
    let consumer = "main = 'a.js'\nqueues.consumers = [{ queue = 'jobs' }]\n";
    let producer = "queues.producers = [{ binding = 'JOBS', queue = 'jobs' }]";
    for (name, rest, is_told) in [("mailer", "", true), ("jobs", "", false), ("mailer", producer, false)] {
        let file = WranglerFile::parse(Path::new("wrangler.toml"), &format!("{consumer}{rest}")).unwrap();
        let notes = file.translate(&name.parse().unwrap(), None).unwrap().notes;
        assert_eq!(notes.concat().contains("onrush init --name jobs"), is_told, "{name} {rest}");
    }
}

#[test]
fn weekdays_count_from_sunday() {
    let crons = ["0 7 1 * *", "0 7 * * 2-6/2", "0 7 * * 1,7", "0 7 * * 2#1", "0 7 * * mon"].map(name_weekdays);
    assert_eq!(crons, ["0 7 1 * *", "0 7 * * MON-FRI/2", "0 7 * * SUN,SAT", "0 7 * * MON#1", "0 7 * * mon"]);
}

#[test]
fn an_environment_may_name_its_namespace() {
    let text = "name = 'shop'\nmain = 'a.js'\n[env.live]\nnamespace = 'shop-live'";
    let manifest = read("wrangler.toml", text, Some("live")).unwrap();
    assert_eq!((manifest.namespace.unwrap().as_str(), manifest.notes.len()), ("shop-live", 0));
}

fn only_function(manifest: &Manifest) -> &crate::manifest::ManifestFunction {
    manifest.functions.values().next().unwrap()
}

/// A project of Cloudflare's plugin for Vite after its build, whose file also has these keys.
fn built_project(keys: &Value) -> tempfile::TempDir {
    let mut generated = json!({
        "configPath": "/shop/wrangler.jsonc", "topLevelName": "shop", "definedEnvironments": ["lab"], "name": "shop",
        "main": "index.js", "assets": { "directory": "../client" }, "no_bundle": true,
        "jsx_factory": "React.createElement",
        "rules": [{ "type": "ESModule", "globs": ["**/*.js"] }], "triggers": {}, "define": { "A": "1" },
        "durable_objects": { "bindings": [] }, "d1_databases": [], "cloudchamber": {}, "dev": { "ip": "localhost" },
    });
    generated.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    let directory = tempfile::tempdir().unwrap();
    let lab = json!({ "engine": "v8", "namespace": "l" });
    let own = json!({ "name": "shop", "main": "app.ts", "assets": {}, "env": { "lab": lab } });
    let pointer = json!({ "configPath": r"..\..\dist\shop\wrangler.json" });
    for (name, content) in
        [("wrangler.json", own), (generated::POINTER, pointer), ("dist/shop/wrangler.json", generated)]
    {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content.to_string()).unwrap();
    }
    directory
}

#[test]
fn the_file_of_a_build_is_used_unless_another_is_named() {
    let project = built_project(&json!({}));
    let read = |name: &str| Manifest::read(&project.path().join(name), None).map_err(|error| error.to_string());
    let manifest = read("onrush.toml").unwrap();
    let function = only_function(&manifest);
    assert_eq!(
        (manifest.directory.as_path(), function.source.as_path()),
        (project.path(), Path::new("dist/shop/index.js"))
    );
    assert_eq!(function.assets.as_ref().unwrap().directory, Path::new("dist/client"));
    assert_eq!((&function.bundle, manifest.notes.len()), (&BundleRules::default(), 1), "{:?}", manifest.notes);

    assert!(read("wrangler.json").unwrap_err().contains("build the project first"));
    std::fs::remove_dir_all(project.path().join("dist")).unwrap();
    assert!(read("onrush.toml").unwrap_err().contains("it names dist/shop/wrangler.json: "));
}

#[test]
fn a_build_goes_only_to_the_environment_that_it_was_made_for() {
    let read = |keys: &Value, environment| {
        Manifest::read(&built_project(keys).path().join("onrush.toml"), environment).map_err(|error| error.to_string())
    };
    let lab = json!({ "name": "shop-lab", "targetEnvironment": "lab", "vars": { "A": "1" } });
    let manifest = read(&lab, Some("lab")).unwrap();
    let (name, function) = manifest.functions.iter().next().unwrap();
    assert_eq!((name.as_str(), manifest.namespace.as_ref().unwrap().as_str()), ("shop", "l"));
    assert_eq!((function.engine, function.environment["A"].as_str()), (Some(onrush_types::ScriptEngine::V8), "1"));

    assert!(read(&lab, None).unwrap_err().contains("onrush up --env lab"));
    assert!(read(&lab, Some("live")).unwrap_err().contains("CLOUDFLARE_ENV=live"));
    assert!(read(&json!({}), Some("lab")).unwrap_err().contains("CLOUDFLARE_ENV=lab"));
}

#[test]
fn the_date_and_the_flags_decide_who_gets_a_navigation() {
    let read = |lines: &str| {
        let assets = "assets = { directory = 'a', not_found_handling = 'single-page-application' }";
        let manifest =
            read("wrangler.toml", &format!("name = 'a'\nmain = 'a.js'\n{assets}\n{lines}\n[env.b]"), Some("b"))?;
        Ok::<_, String>(only_function(&manifest).assets.as_ref().unwrap().options.function_gets_navigations)
    };
    for (lines, is_called) in [
        ("compatibility_date = '2025-03-31'", true),
        ("compatibility_date = 2025-04-01", false),
        ("compatibility_date = '2026-01-01'\ncompatibility_flags = ['assets_navigation_has_no_effect']", true),
        ("compatibility_date = '2024-01-01'\ncompatibility_flags = ['assets_navigation_prefers_asset_serving']", false),
    ] {
        assert_eq!(read(lines), Ok(is_called), "{lines}");
    }
    assert!(read("compatibility_date = '2025-4-1'").unwrap_err().contains("compatibility_date: expected"));
}

#[test]
fn an_environment_replaces_assets_and_define_and_inherits_rules() {
    let text = "name = 'a'\nmain = 'a.js'\ndefine.DEBUG = 'true'\nalias.fs = './fs.js'\n\
                rules = [{ type = 'Data', globs = ['**/*.svg'], fallthrough = true }]\n\
                assets = { directory = 'a', run_worker_first = true, html_handling = 'none' }\n\
                [env.live]\nassets.directory = 'b'";
    let [top, live] = [None, Some("live")].map(|environment| read("wrangler.toml", text, environment).unwrap());
    let shared = json!({ "alias": { "fs": "./fs.js" }, "data": ["**/*.svg"] });
    assert_eq!((json!(only_function(&live).bundle), only_function(&top).bundle.define.len()), (shared, 1));
    assert_eq!(only_function(&live).assets.as_ref().unwrap().options, onrush_assets::SiteOptions::default());

    let live =
        read("wrangler.toml", "name = 'a'\nmain = 'a.js'\ndefine.DEBUG = 'true'\n[env.live]", Some("live")).unwrap();
    assert_eq!(only_function(&live).bundle, BundleRules::default());
}

#[test]
fn a_binding_is_recognised_by_its_form_also_after_init() {
    let text = "name = 'a'\nmain = 'a.js'\nmedia.binding = 'MEDIA'\nai_search = [{ binding = 'FIND' }]\n\
                d1_databases = [{ binding = 'DB' }]\ntail_consumers = [{ service = 'b' }]";
    let why = read("wrangler.toml", text, None).unwrap_err();
    assert!(why.contains(": FIND (ai_search), DB (d1_databases), MEDIA (media) (for SQL"), "{why}");

    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("wrangler.toml"), text).unwrap();
    let mut names = vec!["API_KEY".to_owned(), "DB".to_owned()];
    let sentence = take_missing_bindings(directory.path(), &mut names).unwrap();
    assert!(sentence.contains("in Onrush: DB (d1_databases) (for SQL") && names == ["API_KEY"], "{sentence}");
}

#[test]
fn images_are_pictures_under_their_usual_name() {
    let text =
        "name = 'a'\nmain = 'a.js'\nimages.binding = 'IMAGES'\n[env.plain]\n[env.other]\nimages.binding = 'PICS'";
    let has_pictures =
        |environment| read("wrangler.toml", text, environment).map(|it| only_function(&it).pictures.is_some());
    assert_eq!([has_pictures(None), has_pictures(Some("plain"))], [Ok(true), Ok(false)]);
    assert!(
        has_pictures(Some("other")).unwrap_err().contains("PICS (the binding of images must have the name IMAGES)")
    );
}
