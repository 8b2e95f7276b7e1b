//! Objects: signed URLs at every gateway, also without one of the nodes; limits; the command line; repairs.

use onrush_tests::{Cluster, cluster::TIMEOUT, stores::wait_for_voters, wait};
use reqwest::{Method, Response};

use crate::EXE;

/// The size of the test's picture. It is sent in several pieces.
const SIZE: usize = 300_000;

fn picture() -> Vec<u8> {
    (0..SIZE).map(|position| (position / 7).to_le_bytes()[0]).collect()
}

/// A signed URL without its host, so that any gateway can be used.
async fn sign(cluster: &Cluster, node: usize, arguments: &[&str]) -> String {
    let signed = cluster.onrush(node, &[&["object", "sign", "-o", "json"], arguments].concat()).await.json();
    signed["path"].as_str().unwrap().to_owned()
}

/// Sends a request through a gateway.
async fn send(
    cluster: &Cluster,
    gateway: usize,
    method: Method,
    path: &str,
    header: (&str, &str),
    body: Vec<u8>,
) -> Response {
    let url = format!("{}{path}", cluster.members[gateway].gateway());
    cluster.http.request(method, url).header(header.0, header.1).body(body).send().await.unwrap()
}

async fn upload(cluster: &Cluster, gateway: usize, path: &str, media_type: &str, body: Vec<u8>) -> (u16, String) {
    let reply = send(cluster, gateway, Method::PUT, path, ("content-type", media_type), body).await;
    (reply.status().as_u16(), reply.text().await.unwrap())
}

async fn download(cluster: &Cluster, gateway: usize, path: &str, header: (&str, &str)) -> Response {
    send(cluster, gateway, Method::GET, path, header, Vec::new()).await
}

fn header<'r>(reply: &'r Response, name: &str) -> &'r str {
    reply.headers().get(name).map(|value| value.to_str().unwrap()).unwrap_or_default()
}

/// Checks whole and partial downloads, and those that a client can leave out.
async fn check_downloads(cluster: &Cluster, gateway: usize, path: &str) {
    let whole = download(cluster, gateway, path, ("accept", "*/*")).await;
    assert_eq!((whole.status().as_u16(), header(&whole, "content-type")), (200, "image/png"));
    assert!(header(&whole, "cache-control").contains("immutable"), "{whole:?}");
    let tag = header(&whole, "etag").to_owned();
    assert!(whole.bytes().await.unwrap() == picture(), "gateway {gateway} returns other bytes");

    for (range, status, expected) in [
        ("bytes=250000-250009", 206, Some(250_000..250_010)),
        ("bytes=-5", 206, Some(SIZE - 5..SIZE)),
        ("bytes=300000-", 416, None),
    ] {
        let part = download(cluster, gateway, path, ("range", range)).await;
        assert_eq!(part.status().as_u16(), status, "{range}");
        if let Some(expected) = expected {
            let content_range = format!("bytes {}-{}/{SIZE}", expected.start, expected.end - 1);
            assert_eq!(header(&part, "content-range"), content_range);
            assert_eq!(part.bytes().await.unwrap(), picture()[expected]);
        }
    }
    assert_eq!(download(cluster, gateway, path, ("if-none-match", &tag)).await.status(), 304);
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_urls_work_at_every_gateway_and_without_one_node() {
    let mut cluster = Cluster::start(EXE, 3).await;
    let mut paths = Vec::new();
    for node in 0..3 {
        let key = format!("pictures/{node}.png");
        let target = sign(&cluster, node, &[&key, "--put", "--type", "image/*", "--max", "300KB"]).await;
        let stored = upload(&cluster, (node + 1) % 3, &target, "image/png", picture()).await;
        assert_eq!(stored, (200, String::new()));
        paths.push(sign(&cluster, node, &[&key]).await);
    }
    for (gateway, path) in paths.iter().enumerate() {
        check_downloads(&cluster, gateway, path).await;
    }
    wait_for_voters(&cluster, "objects").await;
    cluster.members[0].kill().await;
    for path in &paths {
        check_downloads(&cluster, 1, path).await;
    }
    let target = sign(&cluster, 2, &["late.png", "--put"]).await;
    let is_stored = async || match upload(&cluster, 1, &target, "image/png", picture()).await {
        (200, _) => Ok(()),
        refused => Err(format!("{refused:?}")),
    };
    wait::until("an upload without one of the nodes", TIMEOUT, is_stored).await;
    check_downloads(&cluster, 2, &sign(&cluster, 1, &["late.png"]).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_urls_permit_nothing_else() {
    let cluster = Cluster::start(EXE, 1).await;
    let target = sign(&cluster, 0, &["a.png", "--put", "--type", "image/*", "--max", "10B"]).await;
    for (path, media_type, size, status, reason) in [
        (target.clone(), "text/html", 10, 403, "image/*, not text/html"),
        (target.clone(), "image/png", 11, 413, "too_large"),
        (target.replace("a.png", "b.png"), "image/png", 10, 403, "altered"),
        (target.replace("max=10", "max=99"), "image/png", 10, 403, "altered"),
        (format!("{target}&utm_source=mail"), "image/png", 10, 403, "unknown parameter"),
        (target, "image/png", 10, 200, ""),
    ] {
        let (found, text) = upload(&cluster, 0, &path, media_type, vec![b'x'; size]).await;
        assert!(found == status && text.contains(reason), "expected {status}, {reason:?}: {found}, {text}");
    }
    let link = sign(&cluster, 0, &["a.png"]).await;
    assert_eq!(upload(&cluster, 0, &link, "image/png", Vec::new()).await.0, 403, "it is for reading");

    let short = sign(&cluster, 0, &["a.png", "--put", "--for", "1s"]).await;
    let has_expired = async || match upload(&cluster, 0, &short, "image/png", Vec::new()).await {
        (403, reason) if reason.contains("expired") => Ok(()),
        other => Err(format!("{other:?}")),
    };
    wait::until("the URL to expire", TIMEOUT, has_expired).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_stores_objects_up_to_the_limits() {
    let settings = "[tune.objects]\nmax-object = \"100KiB\"\nmax-total = \"150KiB\"\n";
    let cluster = Cluster::start_with(EXE, 1, settings).await;
    let object = async |arguments: &[&str]| cluster.onrush(0, &[&["object"], arguments].concat()).await;
    let file = |name: &str, byte: u8, size: usize| {
        let path = cluster.root().join(name);
        std::fs::write(&path, vec![byte; size]).unwrap();
        path.display().to_string()
    };
    let photo = file("tom.jpg", b'a', 100 << 10);
    object(&["put", "cats/tom.jpg", &photo]).await.success();
    let listed = object(&["list", "cats/", "-o", "json"]).await.json();
    assert_eq!((&listed[0]["key"], &listed[0]["type"]), (&"cats/tom.jpg".into(), &"image/jpeg".into()), "{listed}");
    let copy = cluster.root().join("copy.jpg");
    object(&["get", "cats/tom.jpg", "-o", copy.to_str().unwrap()]).await.success();
    assert!(std::fs::read(&copy).unwrap() == std::fs::read(&photo).unwrap());
    let url = object(&["sign", "cats/tom.jpg"]).await.success();
    assert_eq!(cluster.http.get(url.trim()).send().await.unwrap().bytes().await.unwrap().len(), 100 << 10);

    let large = object(&["put", "large", &file("large", b'b', (100 << 10) + 1), "-o", "json"]).await;
    assert!(large.code == 1 && large.stderr.contains("too_large"), "{large:?}");
    let full = object(&["put", "more", &file("more", b'c', 100 << 10)]).await;
    assert!(full.code == 1 && full.stdout.is_empty(), "the disk's quota is used up: {full:?}");
    object(&["delete", "cats/tom.jpg"]).await.success();
    for missing in [&["get", "cats/tom.jpg"], &["delete", "cats/tom.jpg"]] {
        assert_eq!(object(missing).await.code, 1, "{missing:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_gets_its_copies_and_a_damaged_one_is_replaced() {
    let mut cluster = Cluster::start(EXE, 1).await;
    let file = cluster.root().join("tom.png");
    std::fs::write(&file, picture()).unwrap();
    let stored = cluster.onrush(0, &["object", "put", "tom.png", file.to_str().unwrap(), "-o", "json"]).await.json();
    let digest = stored["digest"].as_str().unwrap();

    let joined = cluster.join("n2").await;
    let copy = cluster.members[joined].dir().join("objects").join(&digest[..2]).join(digest);
    let is_intact = async || match std::fs::read(&copy) {
        Ok(bytes) if bytes == picture() => Ok(()),
        other => Err(format!("{:?}", other.map(|bytes| bytes.len()))),
    };
    wait::until("a copy on the new node", TIMEOUT, is_intact).await;

    let mut damaged = picture();
    damaged[SIZE - 1] ^= 1;
    std::fs::write(&copy, damaged).unwrap();
    cluster.onrush(joined, &["object", "get", "tom.png", "-o", file.to_str().unwrap()]).await.success();
    assert!(std::fs::read(&file).unwrap() == picture());
    wait::until("the damaged copy to be replaced", TIMEOUT, is_intact).await;

    let metrics = cluster.http.get(format!("{}/metrics", cluster.members[joined].api())).send().await.unwrap();
    let metrics = metrics.text().await.unwrap();
    assert!(metrics.contains("onrush_artifacts_damaged_total{content=\"objects\"} 1\n"), "{metrics}");
}
