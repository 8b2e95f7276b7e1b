//! Static files on real nodes: in front of a script, behind guards, across releases, and while nodes come and go.

use std::{collections::BTreeSet, fs, path::Path};

use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use reqwest::{Client, Response, redirect::Policy};

use super::{EXE, up};

const MANIFEST: &str = r#"
app = "shop"

[function.web]
source = "web.js"
assets = { directory = "dist", not-found = "single-page-application", function-first = ["/api/*"] }
channels = ["live"]

[[route]]
path = "/{*rest}"
function = "web"

[[route]]
name = "admin"
path = "/admin.html"
function = "web"
filters = [{ use = "ip-allow", allow = ["192.0.2.0/24"] }]

[[route]]
name = "private"
path = "/private/{*rest}"
function = "web"
filters = [{ use = "ip-allow", allow = ["192.0.2.0/24"] }]
"#;

const SCRIPT: &str = r#"
export default {
  async fetch(request, env) {
    const { pathname } = new URL(request.url);
    if (pathname === "/api/fail") throw new Error("<b>in line 30</b>");
    if (pathname !== "/api/page") return new Response("from the script", { status: 404 });
    const page = await env.ASSETS.fetch(new URL("/index.html", request.url));
    return new Response(`${page.status} ${await page.text()}`);
  },
};
"#;

const BROWSER: (&str, &str) = ("accept", "text/html");

fn write_files(folder: &Path, files: &[(&str, &str)]) {
    fs::remove_dir_all(folder).ok();
    for (name, content) in files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
}

async fn get(cluster: &Cluster, node: usize, path: &str, headers: &[(&str, &str)]) -> Response {
    let client = Client::builder().no_proxy().redirect(Policy::none()).build().unwrap();
    let mut request = client.get(format!("{}{path}", cluster.members[node].gateway()));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.send().await.unwrap()
}

async fn status_and_text(response: Response) -> String {
    format!("{} {}", response.status().as_u16(), response.text().await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_with_a_script_is_guarded_released_and_rolled_back() {
    let cluster = Cluster::start(EXE, 1).await;
    let dist = cluster.root().join("dist");
    fs::write(cluster.root().join("web.js"), SCRIPT).unwrap();
    let rules = ("_redirects", "/open/* /private/:splat 200");
    let guarded = [("admin.html", "admin"), ("private/a.txt", "private"), rules];
    write_files(
        &dist,
        &[&[("index.html", "one"), ("app-1a2b3c4d.js", "first"), (".env", "A=1")], &guarded[..]].concat(),
    );
    up(&cluster, MANIFEST, &[]).await.success();
    let read = async |path, headers| status_and_text(get(&cluster, 0, path, headers).await).await;

    assert_eq!(read("/?fbclid=1", &[("cookie", "a=1")]).await, "200 one");
    assert_eq!(read("/some/page", &[BROWSER]).await, "200 one");
    assert_eq!(read("/api/page", &[]).await, "200 200 one");
    assert!(!read("/.env", &[]).await.contains("A=1"));
    for name in ["/admin.html", "/admin", "/private/a.txt", "/open/a.txt"] {
        assert!(read(name, &[]).await.starts_with("403 {"), "{name}");
    }
    let key = ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
    let handshake = [("connection", "upgrade"), ("upgrade", "websocket"), ("sec-websocket-version", "13"), key];
    assert_eq!(read("/", &handshake).await, "404 from the script");
    assert_eq!(read("/app-1a2b3c4d.js", &[("connection", "upgrade"), ("upgrade", "h2c")]).await, "200 first");
    assert_eq!(get(&cluster, 0, "/function/web", &[BROWSER]).await.headers()["location"], "/function/web/");
    assert_eq!(cluster.onrush(0, &["invoke", "web", "-p", "/app-1a2b3c4d.js"]).await.success().trim(), "first");

    let page = read("/api/fail", &[BROWSER]).await;
    assert!(page.starts_with("502 <!doctype html>") && !page.contains("line 30"), "{page}");
    let by_name = read("/function/web/api/fail", &[BROWSER]).await;
    assert!(by_name.starts_with("502 <!doctype html>") && !by_name.contains("<b>"), "{by_name}");

    write_files(&dist, &[("index.html", "two"), ("app-5e6f7a8b.js", "second"), ("error.html", "sorry")]);
    up(&cluster, MANIFEST, &[]).await.success();
    assert_eq!(read("/app-1a2b3c4d.js", &[]).await, "200 first");
    assert_eq!(read("/api/fail", &[BROWSER]).await, "502 sorry");
    let tag = get(&cluster, 0, "/", &[]).await.headers()["etag"].to_str().unwrap().to_owned();
    let reload = [("if-none-match", tag.as_str())];
    assert_eq!(read("/", &reload).await, "304 ");

    cluster.onrush(0, &["rollback", "--app", "shop"]).await.success();
    assert_eq!(read("/", &reload).await, "200 one");
    assert_eq!(read("/app-5e6f7a8b.js", &[]).await, "200 second");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_in_memory_is_counted_and_follows_each_change_of_its_routes_and_versions() {
    let cluster = Cluster::start(EXE, 1).await;
    let folder = cluster.root().join("public");
    let run = async |arguments: &[&str]| cluster.onrush(0, arguments).await.success();
    let deploy = async |text| {
        write_files(&folder, &[("page.html", text)]);
        run(&["deploy", "site", "--assets", &folder.display().to_string()]).await;
    };
    let route = async |name, path, function, flags: &[&str]| {
        run(&[&["route", "set", name, "--path", path, "--function", function], flags].concat()).await;
    };
    let read = async |headers| status_and_text(get(&cluster, 0, "/page", headers).await).await;
    deploy("one").await;
    route("all", "/{*rest}", "site", &[]).await;

    let first = get(&cluster, 0, "/page", &[]).await;
    let second = get(&cluster, 0, "/page", &[]).await;
    assert!(first.headers().keys().eq(second.headers().keys()), "{first:?} {second:?}");
    assert_eq!(read(&[("range", "bytes=1-1")]).await, "206 n");
    assert!(read(&[("x-onrush-timeout", "soon")]).await.starts_with("400"));
    let is_counted = async || {
        let url = format!("{}/v1/stats/routes", cluster.members[0].api());
        let stats: serde_json::Value = cluster.http.get(url).send().await.unwrap().json().await.unwrap();
        if stats["routes"][0]["requests"]["2xx"] == 3 { Ok(()) } else { Err(stats["routes"].to_string()) }
    };
    wait::until("the requests of the route", TIMEOUT, is_counted).await;

    // On its own route, on one for its other name, and on one that lenient servers would take for it.
    for (name, path) in [("all", "/{*rest}"), ("other", "/page.html"), ("other", "/PAGE")] {
        route(name, path, "site", &["--filter", r#"{ use = "ip-allow", allow = ["192.0.2.0/24"] }"#]).await;
        assert!(read(&[]).await.starts_with("403"), "{path}");
        route(name, path, "site", &[]).await;
        assert_eq!(read(&[]).await, "200 one", "{path}");
    }

    deploy("two").await;
    assert_eq!(read(&[]).await, "200 two");
    run(&["alias", "set", "site", "live", "1=50,2=50"]).await;
    route("all", "/{*rest}", "site@live", &[]).await;
    let mut seen = BTreeSet::new();
    for _ in 0..60 {
        seen.insert(read(&[]).await);
    }
    assert_eq!(Vec::from_iter(seen), ["200 one", "200 two"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_may_take_longer_for_a_block_than_a_stream_may_be_idle() {
    let cluster = Cluster::start_with(EXE, 1, "[tune.gateway]\nstream-idle-timeout = '1ms'\n").await;
    let folder = cluster.root().join("public");
    let content = "0123456789".repeat(2 << 20);
    write_files(&folder, &[("film.mp4", &content)]);
    cluster.onrush(0, &["deploy", "site", "--assets", &folder.display().to_string()]).await.success();
    assert!(get(&cluster, 0, "/function/site/film.mp4", &[]).await.bytes().await.unwrap() == content);
}

/// Changes a byte in each of a node's artifacts that contains `text`.
fn damage_artifacts(folder: &Path, text: &[u8]) -> usize {
    let mut damaged = 0;
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            damaged += damage_artifacts(&path, text);
            continue;
        }
        let mut bytes = fs::read(&path).unwrap();
        if let Some(position) = bytes.windows(text.len()).position(|window| window == text) {
            bytes[position] ^= 1;
            fs::remove_file(&path).unwrap();
            fs::write(&path, bytes).unwrap();
            damaged += 1;
        }
    }
    damaged
}

#[tokio::test(flavor = "multi_thread")]
async fn files_alone_outlast_a_damaged_copy_and_the_node_that_received_them() {
    let mut cluster = Cluster::start(EXE, 3).await;
    let folder = cluster.root().join("public");
    write_files(&folder, &[("index.html", "the first page"), ("other.txt", "another file")]);
    cluster.onrush(0, &["deploy", "site", "--assets", &folder.display().to_string()]).await.success();
    let expect = async |cluster: &Cluster, node, path: &str, text: &str| {
        let seen = status_and_text(get(cluster, node, &format!("/function/site/{path}"), &[]).await).await;
        assert_eq!(seen, format!("200 {text}"), "node {node}");
    };
    for node in 0..3 {
        expect(&cluster, node, "", "the first page").await;
    }

    assert_eq!(damage_artifacts(&cluster.members[1].dir().join("artifacts"), b"another file"), 1);
    cluster.members[0].kill().await;
    expect(&cluster, 1, "other.txt", "another file").await;
    let joined = cluster.join("late").await;
    expect(&cluster, joined, "other.txt", "another file").await;

    cluster.onrush(1, &["remove", "site"]).await.success();
    let is_gone = async || match get(&cluster, joined, "/function/site/", &[]).await.status().as_u16() {
        404 => Ok(()),
        status => Err(status.to_string()),
    };
    wait::until("the removal", TIMEOUT, is_gone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn private_files_of_a_projects_own_folder_do_not_become_public() {
    let cluster = Cluster::start(EXE, 1).await;
    let site = cluster.root().join("site");
    let key = format!("-----BEGIN PRIVATE KEY-----\n{}\n", "A".repeat(64));
    write_files(
        &site,
        &[("index.html", "home"), ("customers.csv", "a"), ("deploy.pem", &key), (".gitignore", "*.csv")],
    );
    cluster.onrush(0, &["init", site.to_str().unwrap()]).await.success();
    let manifest = site.join("onrush.toml");
    let up = ["up", "-f", manifest.to_str().unwrap()];

    let refused = cluster.onrush(0, &up).await;
    assert!(refused.code == 1 && refused.stderr.contains("Add the line /deploy.pem"), "{refused:?}");
    fs::write(site.join(".assetsignore"), "/deploy.pem").unwrap();
    cluster.onrush(0, &up).await.success();
    for (path, status) in [("", 200), ("customers.csv", 404), ("deploy.pem", 404)] {
        assert_eq!(get(&cluster, 0, &format!("/function/site/{path}"), &[]).await.status(), status, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_are_ignored_or_removed_with_their_guard_are_withdrawn() {
    let cluster = Cluster::start(EXE, 1).await;
    let dist = cluster.root().join("dist");
    fs::write(cluster.root().join("web.js"), SCRIPT).unwrap();
    let names = ["app-1a2b3c4d.js", "export.json", "data-1a2b3c4d.json", "private/pay-1a2b3c4d.json"];
    write_files(&dist, &[&names.map(|name| (name, "{}"))[..], &[("index.html", "one")]].concat());
    up(&cluster, MANIFEST, &[]).await.success();
    let read_statuses = async || {
        let mut statuses = Vec::new();
        for name in names {
            statuses.push(get(&cluster, 0, &format!("/{name}"), &[]).await.status().as_u16());
        }
        statuses
    };
    assert_eq!(read_statuses().await, [200, 200, 200, 403]);

    write_files(&dist, &[("index.html", "two"), (names[2], "{}"), (".assetsignore", "data-*")]);
    let (without_guards, _) = MANIFEST.split_once("[[route]]\nname").unwrap();
    up(&cluster, without_guards, &["--prune"]).await.success();
    assert_eq!(read_statuses().await, [200, 404, 404, 404]);

    let refused = cluster.onrush(0, &["rollback", "web"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("Restore the whole release"), "{refused:?}");
    assert_eq!(read_statuses().await, [200, 404, 404, 404]);
    cluster.onrush(0, &["rollback", "--app", "shop"]).await.success();
    assert_eq!(read_statuses().await, [200, 200, 200, 403]);
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_moved_route_nor_a_rollback_opens_a_guarded_path() {
    let cluster = Cluster::start(EXE, 1).await;
    let run = async |line: &str| cluster.onrush(0, &line.split(' ').collect::<Vec<_>>()).await;
    let deploy = async |text: &str, path: &str, flags: &[&str]| {
        fs::write(cluster.root().join("web.js"), SCRIPT.replace("from the script", text)).unwrap();
        let manifest: Vec<_> = MANIFEST.lines().filter(|line| !line.starts_with("assets")).collect();
        up(&cluster, &manifest.join("\n").replace("/private/", path), flags).await
    };
    deploy("one", "/private/", &[]).await.success();
    run("alias set web live 1").await.success();
    let moved = deploy("two", "/staff/", &[]).await;
    assert!(moved.code == 1 && moved.stderr.contains("--prune"), "{moved:?}");
    deploy("two", "/staff/", &["--prune"]).await.success();
    run("alias set web live 2").await.success();
    for line in ["rollback web", "rollback web live"] {
        let refused = run(line).await;
        assert!(refused.code == 1 && refused.stderr.contains("/private/{*rest} without the guards"), "{refused:?}");
    }
    deploy("three", "/staff/", &[]).await.success();
    run("rollback web").await.success();

    // Without an application, the function remembers where its files had a guard.
    let guard = ["--filter", "{ use = 'ip-allow', allow = ['192.0.2.0/24'] }"];
    let set_guard = async || {
        let route = ["route", "set", "staff", "--host", "docs.test", "--path", "/a/{*rest}", "--function", "docs"];
        cluster.onrush(0, &[&route[..], &guard].concat()).await.success();
    };
    let docs = "[function.docs]\nassets = 'docs'\n[[route]]\nhost = 'docs.test'\nfunction = 'docs'";
    write_files(&cluster.root().join("docs"), &[("index.html", "one"), ("a/b.txt", "private")]);
    up(&cluster, docs, &[]).await.success();
    set_guard().await;
    write_files(&cluster.root().join("docs"), &[("index.html", "two")]);
    up(&cluster, docs, &["--replace"]).await.success();
    run("route remove staff").await.success();
    assert!(run("rollback docs").await.stderr.contains("/a/{*rest} without the guards"));
    set_guard().await;
    run("rollback docs").await.success();
}
