//! What `init` writes for the projects of frameworks, before their first build and after it.

use serde_json::{Value, json};

use super::write_manifest;
use crate::{manifest::Manifest, test_files::write_file};

/// The function of a project with these packages, `start` script and files.
fn init(packages: &[&str], start: Option<&str>, files: &[(&str, &str)]) -> Value {
    let directory = tempfile::tempdir().unwrap();
    let versions = packages.iter().map(|package| package.split_once(' ').unwrap_or((*package, "*")));
    let dependencies: Value = versions.collect();
    let package = json!({ "dependencies": dependencies, "scripts": { "build": "make", "start": start } }).to_string();
    for (name, text) in files.iter().chain(&[("package.json", package.as_str())]) {
        write_file(directory.path(), name, text);
    }
    let text = write_manifest(directory.path(), Some("shop".parse().unwrap())).unwrap().text;
    Manifest::parse(&text, directory.path().to_owned()).unwrap_or_else(|error| panic!("{text}: {error:?}"));
    toml::from_str::<Value>(&text).unwrap()["function"]["shop"].take()
}

/// The keys `source`, `command` and the folder of `assets`; empty if they are missing.
fn summarize(function: &Value) -> [&str; 3] {
    let assets = function["assets"].get("directory").unwrap_or(&function["assets"]);
    [&function["source"], &function["command"], assets].map(|value| value.as_str().unwrap_or_default())
}

#[test]
fn builds_for_node_get_their_server_its_adapter_and_their_static_files() {
    let nitro = [".output", "node server/index.mjs", ".output/public"];
    let serve = "react-router-serve ./build/server/index.js";
    for (packages, start, expected) in [
        (&["@sveltejs/kit", "@sveltejs/adapter-node"][..], None, ["", "node build", "build/client"]),
        (&["astro", "@astrojs/node"], Some("astro dev"), ["", "node dist/server/entry.mjs", "dist/client"]),
        (&["@react-router/dev", "vite"], Some(serve), ["", serve, "build/client"]),
        (&["@tanstack/react-start", "nitro", "vite"], Some("node ./.output/server/index.mjs"), nitro),
        (&["nuxt ^4.1"], Some("nuxt preview"), nitro),
        (&["nuxt"], Some("node -r a .output/server/index.mjs"), ["", "node -r a .output/server/index.mjs", nitro[2]]),
        // It may check a session before it sends a file.
        (&["@react-router/dev", "express"], Some("node server.js"), ["", "node server.js", ""]),
    ] {
        let function = init(packages, start, &[]);
        assert_eq!(summarize(&function), expected, "{packages:?}");
        assert_eq!(function["environment"]["NODE_OPTIONS"], "--require @onrush/adapters/origin.cjs", "{packages:?}");
    }
    let other = init(&["astro"], None, &[("astro.config.mjs", "output: 'server', adapter: other()")]);
    assert_eq!(summarize(&other), ["", "node dist/server/entry.mjs", "dist/client"]);
    let svelte = init(&["@sveltejs/adapter-node"], None, &[("Procfile", "web: node build")]);
    assert_eq!(svelte["environment"]["PROTOCOL_HEADER"], "x-forwarded-proto");
}

#[test]
fn next_shares_its_cache_however_it_is_started() {
    let standalone = [("next.config.ts", "export default { output: 'standalone' }")];
    let built = [".next/standalone", "node server.js", ".next/static"];
    for (start, files, expected, scratch) in [
        ("next start", &standalone[..], built, ".next/cache"),
        ("next start -p 80", &[(".next/standalone/server.js", "")], built, ".next/cache"),
        ("next start", &[("next.config.ts", "// output: 'standalone'")], ["", "next start", ""], ".next"),
        ("migrate && next start", &standalone, ["", "migrate && next start", ""], ".next"),
    ] {
        let function = init(&["next"], Some(start), files);
        assert_eq!(summarize(&function), expected, "{start} {files:?}");
        assert_eq!([&function["scratch"], &function["stores"]], [&json!([scratch]), &json!(["shop-cache"])]);
        let variables =
            json!({ "NODE_OPTIONS": "--require @onrush/adapters/next.cjs", "NEXT_CACHE_STORE": "shop-cache" });
        assert_eq!(function["environment"], variables);
    }
}

#[test]
fn builds_without_a_server_are_static_files() {
    for (packages, file, expected) in [
        (&["next"][..], ("next.config.mjs", "output: \"export\""), "out"),
        (&["nuxt"], (".output/nitro.json", r#"{"preset": "static"}"#), ".output/public"),
        (&["@react-router/dev"], ("react-router.config.ts", "{ ssr: false }"), "build/client"),
        (&["astro"], ("astro.config.mjs", ""), "dist"),
    ] {
        assert_eq!(summarize(&init(packages, None, &[file])), ["", "", expected], "{packages:?}");
    }
}

#[test]
fn a_program_for_deno_and_a_file_mod_are_fetch_handlers() {
    let exported = init(&[], None, &[("mod.js", "export default { fetch: () => new Response() }")]);
    assert_eq!(exported["source"], "mod.js");
    assert_eq!(init(&[], None, &[("main.ts", "Deno.serve(handle)")])["source"], "onrush-entry.js");
}

#[test]
fn builds_for_workers_run_on_v8_instead_of_their_sources() {
    let plugin = "@cloudflare/vite-plugin";
    let sources = ("wrangler.json", r#"{"main": "src/app.ts", "assets": {"binding": "FILES"}, "vars": {"A": "1"}}"#);
    let pages = ("wrangler.toml", "pages_build_output_dir = '.svelte-kit/cloudflare'");
    let own = ("wrangler.json", r#"{"main": "out/worker.js", "assets": {"directory": "out/files"}}"#);
    let svelte = ["@sveltejs/adapter-node", "@sveltejs/adapter-cloudflare"];
    let chosen = ("svelte.config.js", "import adapter from '@sveltejs/adapter-cloudflare'");
    let preset = ("nuxt.config.ts", "theme: { preset: 'dark' }, nitro: { preset: 'cloudflare_module' }");
    for (packages, files, source, assets) in [
        (&svelte[..], &[chosen][..], ".svelte-kit/cloudflare/_worker.js", ".svelte-kit/cloudflare"),
        (&svelte, &[chosen, pages], ".svelte-kit/cloudflare/_worker.js", ".svelte-kit/cloudflare"),
        (&svelte, &[chosen, own], "out/worker.js", "out/files"),
        (&["@astrojs/cloudflare ^12.6"], &[], "dist/_worker.js/index.js", "dist"),
        (&["@astrojs/cloudflare ^13.1"], &[sources], "dist/server/entry.mjs", "dist/client"),
        (&["@react-router/dev", plugin], &[sources], "build/server/index.js", "build/client"),
        (&["@tanstack/react-start", plugin], &[sources], "dist/server/index.js", "dist/client"),
        (&["@tanstack/react-start"], &[], "dist/server/server.js", "dist/client"),
        (&["nuxt"], &[preset], ".output/server/index.mjs", ".output/public"),
    ] {
        let function = init(packages, None, files);
        assert_eq!(summarize(&function), [source, "", assets], "{packages:?} {files:?}");
        assert_eq!(function["engine"], "v8", "{packages:?}");
        assert_eq!(function["environment"]["A"] == "1", files.contains(&sources), "{packages:?}");
    }
    assert_eq!(init(&["@astrojs/cloudflare ^13"], None, &[])["stores"], json!(["shop-session"]));
    assert_eq!(init(&["hono"], None, &[own])["engine"], Value::Null);
}

#[test]
fn the_deploy_asks_a_server_for_its_first_page_if_the_sources_have_one() {
    let prefix = ("next.config.js", "export default { basePath: '/shop' }");
    for (packages, files, is_checked) in [
        (&["nuxt"][..], &[("app/pages/index.vue", "")][..], true),
        (&["nuxt"], &[("app.vue", "")], true),
        (&["nuxt"], &[("app.vue", ""), ("pages/about.vue", "")], false),
        (&["@sveltejs/adapter-node"], &[("src/routes/+page.svelte", "")], true),
        (&["@react-router/dev"], &[("app/routes/home.tsx", "")], true),
        (&["next"], &[("src/app/page.tsx", "")], true),
        (&["next"], &[("src/app/page.tsx", ""), prefix], false),
    ] {
        assert_eq!(init(packages, None, files)["ready"] == "/", is_checked, "{packages:?} {files:?}");
    }
}
