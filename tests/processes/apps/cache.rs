//! A shared picture on three nodes: cached, read in ranges, compressed, and taken down. And uploads that work once.

use std::{collections::BTreeSet, fs};

use futures::future::join_all;
use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use reqwest::{RequestBuilder, Response};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{EXE, up};

const MANIFEST: &str = r#"
[function.web]
source = "web.js"
stores = ["data"]

[[route]]
name = "all"
path = "/{*rest}"
function = "web"

[[route]]
name = "gateway"
path = "/gateway/{*rest}"
methods = ["GET"]
function = "web"
filters = ["cache", "compress"]

[[route]]
name = "cluster"
path = "/cluster/{*rest}"
methods = ["GET"]
function = "web"
filters = [{ use = "cache", scope = "cluster" }, "compress"]

[[route]]
name = "rewritten"
path = "/rewritten/{id}"
methods = ["GET"]
function = "web"
filters = [{ use = "cache", scope = "cluster" }, { use = "rewrite", to = "/inner/{id}" }]
"#;

/// Each execution answers with a new id, repeated up to `size`.
const SCRIPT: &str = r#"
export default {
  async fetch(request, env, ctx) {
    const url = new URL(request.url);
    const [, kind, name] = url.pathname.split("/");
    if (kind === "purge") return Response.json(await ctx.cache.purge(await request.json()));
    if (kind === "delete") return Response.json(await caches.default.delete(new URL(await request.text(), url)));
    const once = { method: "PUT", once: true };
    if (kind === "sign") return Response.json(await env.DATA_BUCKET.createSignedUrl(name, once));

    const kept = kind === "kept" && (await caches.default.match(url.href));
    if (kept) return kept;
    const id = crypto.randomUUID();
    const headers = { "cache-control": "max-age=3600", "cache-tag": `all, photo-${name}`, "x-id": id };
    const response = new Response(id.padEnd(Number(url.searchParams.get("size")), id), { headers });
    if (kind === "kept") await caches.default.put(url.href, response.clone());
    return response;
  },
};
"#;

const HOST: &str = "poster.example";

async fn start_cluster() -> Cluster {
    let cluster = Cluster::start(EXE, 3).await;
    fs::write(cluster.root().join("web.js"), SCRIPT).unwrap();
    up(&cluster, MANIFEST, &[]).await.success();
    for node in 0..3 {
        let has_routes = async || {
            let response = get(&cluster, node, "/rewritten/probe").send().await.unwrap();
            let is_cached = response.status() == 200 && response.headers().contains_key("cache-status");
            if is_cached { Ok(()) } else { Err(format!("{response:?}")) }
        };
        wait::until("the routes", 4 * TIMEOUT, has_routes).await;
    }
    cluster
}

fn get(cluster: &Cluster, node: usize, path: &str) -> RequestBuilder {
    cluster.http.get(format!("{}{path}", cluster.members[node].gateway())).header("host", HOST)
}

async fn post(cluster: &Cluster, path: &str, body: &str) -> Value {
    let request = cluster.http.post(format!("{}{path}", cluster.members[0].gateway())).header("host", HOST);
    request.body(body.to_owned()).send().await.unwrap().json().await.unwrap()
}

fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers().get(name).map_or("", |value| value.to_str().unwrap())
}

/// The executions whose responses these gateways have for a path.
async fn read_ids(cluster: &Cluster, nodes: &[usize], path: &str) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for node in nodes {
        let response = get(cluster, *node, path).send().await.unwrap();
        assert_eq!(response.status(), 200, "{path}");
        ids.insert(response.text().await.unwrap());
    }
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_picture_is_made_once_and_taken_down_everywhere() {
    let mut cluster = start_cluster().await;
    large_responses_and_their_ranges_take_one_execution(&cluster).await;
    compressed_forms_are_kept(&cluster).await;
    each_kind_of_purge_reaches_each_cache(&cluster).await;
    a_signed_upload_works_once(&cluster).await;
    a_node_that_missed_a_purge_catches_up_without_its_origin(&mut cluster).await;
}

async fn large_responses_and_their_ranges_take_one_execution(cluster: &Cluster) {
    let path = "/cluster/large?size=3000000";
    let crawl = async |number: usize| {
        let response = get(cluster, number % 3, path).header("range", "bytes=36-71").send().await.unwrap();
        assert_eq!((response.status().as_u16(), header(&response, "content-range")), (206, "bytes 36-71/3000000"));
        response.text().await.unwrap()
    };
    let ids: BTreeSet<_> = join_all((0..12).map(crawl)).await.into_iter().collect();
    let whole = get(cluster, 0, path).send().await.unwrap();
    assert_eq!(ids, [header(&whole, "x-id").to_owned()].into());
    assert_eq!(whole.bytes().await.unwrap().len(), 3_000_000);

    let too_large = get(cluster, 1, "/gateway/huge?size=9000000").send().await.unwrap();
    assert_eq!(too_large.bytes().await.unwrap().len(), 9_000_000);
    let logs = cluster.onrush(0, &["logs", "web"]).await.success();
    assert!(logs.contains("huge is too large") && logs.contains("`largest`"), "{logs}");
}

/// The filter has no body to compress for a `HEAD`, so only a stored form gives that a compressed length.
async fn compressed_forms_are_kept(cluster: &Cluster) {
    for (node, scope) in (0..3).flat_map(|node| [(node, "gateway"), (node, "cluster")]) {
        let path = format!("/{scope}/text?size=100000");
        let is_stored = async || {
            let request = cluster.http.head(format!("{}{path}", cluster.members[node].gateway()));
            let response = request.header("host", HOST).header("accept-encoding", "gzip").send().await.unwrap();
            let length = header(&response, "content-length").parse::<usize>().ok().filter(|length| *length < 10_000);
            length.ok_or_else(|| format!("{response:?}"))
        };
        let (length, _) = wait::until("the compressed form", TIMEOUT, is_stored).await;
        let response = get(cluster, node, &path).header("accept-encoding", "gzip").send().await.unwrap();
        assert_eq!([header(&response, "content-encoding"), header(&response, "vary")], ["gzip", "accept-encoding"]);
        let body = response.bytes().await.unwrap();
        assert!(body.len() == length && body.starts_with(&[0x1f, 0x8b]), "{length}");
        assert_eq!(get(cluster, node, &path).send().await.unwrap().bytes().await.unwrap().len(), 100_000);
    }
}

async fn each_kind_of_purge_reaches_each_cache(cluster: &Cluster) {
    let all = [0, 1, 2, 0, 1, 2];
    let bystanders = read_ids(cluster, &all, "/gateway/8").await;
    for path in ["/gateway/7", "/cluster/7", "/rewritten/7", "/kept/7"] {
        let url = format!("https://{HOST}{path}");
        for way in ["url", "prefix", "tag", "code", "delete"] {
            let before = read_ids(cluster, &all, path).await;
            assert!(before.len() <= 3, "{path} is cached");
            match way {
                "url" => drop(cluster.onrush(1, &["cache", "purge", &url]).await.success()),
                "prefix" => drop(cluster.onrush(1, &["cache", "purge", "--prefix", &url]).await.success()),
                "tag" => drop(cluster.onrush(2, &["cache", "purge", "--tag", "photo-7"]).await.success()),
                "code" => {
                    let outcome = post(cluster, "/purge", r#"{"tags": ["photo-7"]}"#).await;
                    assert_eq!(outcome, json!({ "confirmed": ["n1", "n2", "n3"], "unconfirmed": [] }));
                }
                _ => assert!(post(cluster, "/delete", path).await.is_boolean()),
            }
            assert!(read_ids(cluster, &all, path).await.is_disjoint(&before), "{path} by {way}");
        }
    }
    assert_eq!(read_ids(cluster, &all, "/gateway/8").await, bystanders);

    for mistyped in [["--function", "wep"], ["/gateway/8", "--namespace=other"]] {
        let refused = cluster.onrush(0, &[&["cache", "purge"], &mistyped[..]].concat()).await;
        assert!(refused.stderr.contains("has no function"), "{}", refused.stderr);
    }
    cluster.onrush(0, &["cache", "purge", "--function", "web"]).await.success();
    assert!(read_ids(cluster, &all, "/gateway/8").await.is_disjoint(&bystanders));
    assert!(cluster.onrush(0, &["audit"]).await.success().contains("default/tag photo-7"));
}

async fn a_signed_upload_works_once(cluster: &Cluster) {
    let from_code = post(cluster, "/sign/a", "").await;
    let from_command = cluster.onrush(0, &["object", "sign", "b", "--put", "--once", "-o", "json"]).await.json();
    for path in [&from_code["url"], &from_command["path"]] {
        let upload = async |number: usize| {
            let url = format!("{}{}", cluster.members[number % 3].gateway(), path.as_str().unwrap());
            cluster.http.put(url).body("photo").send().await.unwrap().status().as_u16()
        };
        let mut statuses = join_all((0..6).map(upload)).await;
        statuses.sort_unstable();
        assert_eq!(statuses, [200, 403, 403, 403, 403, 403]);
    }
}

async fn a_node_that_missed_a_purge_catches_up_without_its_origin(cluster: &mut Cluster) {
    let purged = read_ids(cluster, &[2], "/gateway/1").await;
    let kept = read_ids(cluster, &[2], "/gateway/2").await;
    cluster.members[2].running().signal(Signal::STOP);
    let is_down = |status: &Value| status["nodes"].as_array().unwrap().iter().any(|node| node["alive"] == false);
    cluster.status_until(0, "the node to be considered dead", TIMEOUT, is_down).await;

    let outcome = cluster.onrush(0, &["cache", "purge", "/gateway/1", "-o", "json"]).await.json();
    assert_eq!(outcome, json!({ "confirmed": ["n1", "n2"], "unconfirmed": ["n3"] }));
    cluster.members[0].kill().await;
    cluster.members[2].running().signal(Signal::CONT);

    let is_dropped = async || {
        let response = get(cluster, 2, "/gateway/1").send().await.map_err(|error| error.to_string())?;
        let is_new = response.status() == 200 && !purged.contains(header(&response, "x-id"));
        if is_new { Ok(()) } else { Err(format!("{response:?}")) }
    };
    wait::until("the purge to arrive", TIMEOUT, is_dropped).await;
    assert_eq!(read_ids(cluster, &[2], "/gateway/2").await, kept);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_of_a_host_that_only_another_namespace_serves_is_refused() {
    let cluster = Cluster::start(EXE, 1).await;
    fs::create_dir(cluster.root().join("public")).unwrap();
    fs::write(cluster.root().join("public/index.html"), "page").unwrap();
    let site = "[function.web]\nassets = 'public'\n";
    up(&cluster, site, &[]).await.success();
    up(&cluster, &format!("{site}[[route]]\nfunction = 'web'\nhost = '{HOST}'\n"), &["-n", "other"]).await.success();

    let purge = async |flags: &[&str]| cluster.onrush(0, &[&["cache", "purge"], flags].concat()).await;
    let url = format!("https://{HOST}/a");
    for flags in [&[&*url][..], &["--prefix", &url]] {
        let refused = purge(flags).await;
        assert!(refused.code == 1 && refused.stderr.contains("another namespace"), "{refused:?}");
    }
    purge(&[&url, "-n", "other"]).await.success();
    purge(&[&format!("https://{HOST}/function/web/")]).await.success();
}
