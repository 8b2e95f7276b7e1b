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
