//! Stand-ins for the builds of frameworks, from `onrush init` to their pages.

use std::{fs, path::PathBuf};

use onrush_tests::Cluster;
use reqwest::Response;

use super::{start, write_project};

const BEHIND_PROXY: &str = "[tune.gateway]\ntrusted-proxies = ['127.0.0.1/32']";
const IMMUTABLE: &str = "public, max-age=31536000, immutable";

/// Says what servers usually take from their socket, and what SvelteKit takes from a header.
const SERVER: &str = "require('node:http').createServer(({ socket, headers }, response) => response.end(
    `${socket.encrypted} ${socket.remoteAddress} ${headers[process.env.PROTOCOL_HEADER]}`
)).listen(process.env.PORT)";

const PRERENDERED: &str = r#"{"routes": {"/built": {}, "/listed": {"srcRoute": "/[name]"}},
    "dynamicRoutes": {"/[name]": {"fallback": false}}}"#;

/// The time of a page is that of a file that was unpacked a moment ago.
const FILE_CACHE: &str = "exports.default = class {
    async get(key) {
        const value = { html: 'built', headers: { 'x-next-cache-tags': 'layout,posts' } };
        return ['/built', '/listed'].includes(key) ? { lastModified: Date.now(), value } : null;
    }
}";

/// Calls the handlers as Next.js does: it renews a stale page, and does not wait for a revalidation.
const NEXT: &str = "const { FetchCache, DefaultCache } = globalThis[Symbol.for('@next/cache-handlers')];
async function answer(request) {
    const [, action, name, text] = request.url.split('/');
    const cache = new FetchCache({ serverDistDir: `${__dirname}/.next/server` });
    if (action === 'page') {
        const entry = await cache.get(`/${name}`, {});
        const value = { html: text, rscData: Buffer.from(text), headers: { 'x-next-cache-tags': 'posts' } };
        if (!entry || entry.lastModified === -1) await cache.set(`/${name}`, value, {});
        return entry ? `${entry.value.rscData ?? entry.value.html}` : `rendered ${text}`;
    }
    if (action === 'function') {
        const entry = await DefaultCache.get(name);
        if (entry) return new Response(entry.value).text();
        const value = new Response(text).body;
        await DefaultCache.set(name, { value, tags: ['posts'], timestamp: Date.now(), revalidate: 900, expire: 900 });
        return `computed ${text}`;
    }
    if (action === 'expire') cache.revalidateTag([name]);
    if (action === 'outdate') cache.revalidateTag([name], { expire: 900 });
    if (action === 'file') return require('node:fs').readFileSync(`${name}/${text}`);
    const meta = request[Symbol.for('NextInternalRequestMeta')];
    meta.initURL = `http://0.0.0.0:3000${request.url}`;
    return meta.initURL;
}
require('node:http').createServer(async (request, response) => response.end(await answer(request)))
    .listen(process.env.PORT)";

/// Returns the path of the manifest.
async fn init(cluster: &Cluster, name: &str, package: &str, files: &[(&str, &str)]) -> PathBuf {
    let package = format!(r#"{{"devDependencies": {{{package}}}}}"#);
    let directory = write_project(cluster, name, &[("package.json", package.as_bytes())]);
    for (name, text) in files {
        fs::create_dir_all(directory.join(name).parent().unwrap()).unwrap();
        fs::write(directory.join(name), text).unwrap();
    }
    cluster.onrush(0, &["init", directory.to_str().unwrap()]).await.success();
    directory.join("onrush.toml")
}

async fn init_and_up(cluster: &Cluster, name: &str, package: &str, files: &[(&str, &str)]) {
    let manifest = init(cluster, name, package, files).await;
    let output = cluster.onrush(0, &["up", "-f", manifest.to_str().unwrap()]).await;
    assert!(!output.stderr.contains("warning"), "{output:?}");
    output.success();
}

/// As from a proxy that a client has reached with HTTPS.
async fn get(cluster: &Cluster, path: &str) -> Response {
    let request = cluster.http.get(format!("{}/function/{path}", cluster.members[0].gateway()));
    let request = request.header("x-forwarded-proto", "https").header("x-forwarded-host", "shop.example");
    request.header("x-forwarded-for", "203.0.113.7").send().await.unwrap()
}

async fn read(cluster: &Cluster, path: &str) -> String {
    get(cluster, path).await.text().await.unwrap()
}

async fn is_immutable(cluster: &Cluster, path: &str) -> bool {
    let response = get(cluster, path).await;
    let is_immutable = response.headers()["cache-control"] == IMMUTABLE;
    assert_eq!(response.text().await.unwrap(), "file", "{path}");
    is_immutable
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_frameworks_see_their_client_and_the_gateway_serves_their_files() {
    let Some(cluster) = start(1, BEHIND_PROXY).await else { return };
    let files =
        [("build/index.js", SERVER), ("build/client/_app/immutable/a.js", "file"), ("build/client/a.html", "file")];
    init_and_up(&cluster, "svelte", r#""@sveltejs/adapter-node": "5""#, &files).await;
    assert_eq!(read(&cluster, "svelte/").await, "true 203.0.113.7 https");
    assert_eq!(cluster.call(0, "/function/svelte/").await.unwrap().2, "false 127.0.0.1 http");
    assert!(is_immutable(&cluster, "svelte/_app/immutable/a.js").await);
    assert!(!is_immutable(&cluster, "svelte/a.html").await);

    let files = [
        (".gitignore", ".output"),
        (".output/server/index.mjs", "import './server.cjs'"),
        (".output/server/server.cjs", SERVER),
        (".output/public/_nuxt/a.js", "file"),
        (".output/public/_nuxt/builds/latest.json", "file"),
    ];
    init_and_up(&cluster, "nuxt", r#""nuxt": "4""#, &files).await;
    assert_eq!(read(&cluster, "nuxt/").await, "true 203.0.113.7 undefined");
    assert!(is_immutable(&cluster, "nuxt/_nuxt/a.js").await);
    assert!(!is_immutable(&cluster, "nuxt/_nuxt/builds/latest.json").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_processes_of_next_share_their_pages_and_tags() {
    let Some(cluster) = start(1, BEHIND_PROXY).await else { return };
    let files = [
        (".gitignore", ".next"),
        (".next/standalone/server.js", NEXT),
        (".next/standalone/package.json", r#"{"dependencies": {"bundled": "1"}}"#),
        (".next/standalone/.next/BUILD_ID", "first"),
        (".next/standalone/.next/prerender-manifest.json", PRERENDERED),
        (".next/standalone/node_modules/next/dist/server/lib/incremental-cache/file-system-cache.js", FILE_CACHE),
        (".next/static/a.js", "file"),
        ("public/a.png", "file"),
        ("node_modules/bundled/package.json", "{}"),
    ];
    let manifest = init(&cluster, "a", r#""next": "16""#, &files).await;
    // Two functions with one store are sure to be two processes.
    let text = fs::read_to_string(&manifest).unwrap();
    fs::write(&manifest, text.replace("[function.a]", "[function.b]") + &text).unwrap();
    let up = ["up", "-f", manifest.to_str().unwrap()];
    cluster.onrush(0, &up).await.success();
    assert!(is_immutable(&cluster, "a/_next/static/a.js").await && !is_immutable(&cluster, "a/a.png").await);

    for (path, expected) in [
        ("a/file/public/a.png", "file"),
        ("a/page/built/1", "built"),
        ("a/page/new/1", "rendered 1"),
        ("b/page/new/2", "1"),
        ("a/function/sum/1", "computed 1"),
        ("b/function/sum/2", "1"),
        ("a/expire/others", "https://shop.example/expire/others"),
        ("b/page/new/2", "1"),
        ("a/expire/posts", "https://shop.example/expire/posts"),
        ("b/page/built/3", "rendered 3"),
        ("a/page/built/4", "3"),
        ("a/page/listed/3", "built"),
        ("b/page/listed/4", "3"),
        ("b/function/sum/3", "computed 3"),
        ("b/outdate/posts", "https://shop.example/outdate/posts"),
        ("a/page/built/5", "3"),
        ("b/page/built/6", "5"),
    ] {
        assert_eq!(read(&cluster, path).await, expected, "{path}");
    }

    // With `deploymentId`, all builds have the same `BUILD_ID`.
    assert_eq!(read(&cluster, "b/page/fresh/1").await, "rendered 1");
    assert_eq!(read(&cluster, "b/function/fresh/1").await, "computed 1");
    fs::write(manifest.with_file_name(".next/standalone/page.js"), "changed").unwrap();
    fs::write(manifest.with_file_name(".next/standalone/.next/BUILD_ID"), "first").unwrap();
    cluster.onrush(0, &up).await.success();
    assert_eq!(read(&cluster, "b/page/built/7").await, "built");
    assert_eq!(read(&cluster, "b/page/fresh/2").await, "rendered 2");
    assert_eq!(read(&cluster, "b/function/fresh/2").await, "computed 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_for_deno_keeps_its_module_variables() {
    if onrush_tests::deno::find().is_none() {
        return;
    }
    let Some(cluster) = start(1, BEHIND_PROXY).await else { return };
    let program = "let calls = 0;
        Deno.serve({ port: 8000 }, (_, info) => new Response(`${++calls} ${info.remoteAddr.hostname}`))";
    init_and_up(&cluster, "hello", "", &[("main.ts", program)]).await;
    assert_eq!([read(&cluster, "hello/").await, read(&cluster, "hello/").await], ["1 203.0.113.7", "2 203.0.113.7"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_server_of_php_gets_no_requests_for_hidden_paths() {
    if onrush_tests::skip::find_program("php").is_none() {
        return onrush_tests::skip::missing_tool("php is not installed");
    }
    let Some(cluster) = start(1, "").await else { return };
    let files = [("index.php", "page"), (".private/db.ini", "secret"), (".well-known/a.txt", "known")];
    for (name, command, status) in
        [("php", "cd . && php -S 127.0.0.1:$PORT", 404), ("other", "python3 -m http.server $PORT", 200)]
    {
        let manifest = init(&cluster, name, "", &files).await;
        let source = manifest.parent().unwrap().to_str().unwrap();
        cluster.onrush(0, &["deploy", name, "--process", source, "--command", command]).await.success();
        assert_eq!(read(&cluster, &format!("{name}/.well-known/a.txt")).await, "known");
        for path in [".private/db.ini", "%2eprivate/db.ini"] {
            assert_eq!(get(&cluster, &format!("{name}/{path}")).await.status(), status, "{name}: {path}");
        }
    }
}
