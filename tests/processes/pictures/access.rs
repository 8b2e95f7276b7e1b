//! A variant has the guards of its source, also once it is stored.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use futures::future::join_all;
use reqwest::Method;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

use super::{KEY, Site, sample, send};

#[tokio::test(flavor = "multi_thread")]
async fn only_clients_that_get_a_source_get_its_variants() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let downloads = Arc::new(AtomicUsize::new(0));
    let remote = tokio::spawn(serve_remote(listener, Arc::clone(&downloads)));
    let site = Site::start(1, port).await;

    check_filters(&site).await;
    check_functions(&site).await;
    check_signed_urls(&site).await;
    check_remote(&site, port, &downloads).await;
    remote.abort();
}

async fn check_filters(site: &Site) {
    site.upload("a", sample()).await;
    site.upload("text", "not a picture").await;
    let with_key = |rest: &str| send(site.variant(0, rest).header("x-api-key", KEY));
    assert_eq!(with_key("w=50/secret/a").await.success().header("cache-control"), "private");
    for source in ["secret/a", "/secret/a", "%2Fsecret%2Fa", "%73ecret/a", "Secret/a", "moved?to=/secret/a"] {
        let refused = site.get(&format!("w=50,onerror=redirect/{source}")).await;
        assert_eq!((refused.status, refused.header("content-type")), (401, "application/json"), "{source}");
    }
    // The original of a private source may have metadata.
    with_key("w=50,onerror=redirect/secret/text").await.assert_refused(415, "not_a_picture", "");

    let mut statuses = Vec::new();
    for _ in 0..3 {
        statuses.push(send(site.variant(0, "w=100/sample.jpg").header("host", "limited.test")).await.status);
    }
    assert_eq!(statuses, [200, 200, 429], "a variant counts once against a limit");
}

async fn check_functions(site: &Site) {
    site.upload("ada", site.get("w=30,h=10,fit=cover/sample.jpg").await.success().body).await;
    site.upload("bob", site.get("w=10,h=30,fit=cover/sample.jpg").await.success().body).await;
    let avatar = |user: &str| send(site.variant(0, "f=png/avatar").header("cookie", user));
    assert_eq!(avatar("ada").await.png_size(), (30, 10));
    assert_eq!(avatar("bob").await.png_size(), (10, 30));
    assert_eq!(site.get("f=png/avatar").await.status, 404);

    let redirected = send(site.variant(0, "f=png/moved?to=/avatar").header("cookie", "bob")).await.success();
    assert_eq!(redirected.header("cache-control"), "private, max-age=0");
    assert!(redirected.header("vary").contains("cookie"), "{:?}", redirected.headers);

    // The function answers conditional requests without looking for the photo.
    let variant = site.get("w=5/hasty/ada").await.success();
    send(site.request(0, Method::DELETE, "/photos/ada")).await.success();
    let again = send(site.variant(0, "w=5/hasty/ada").header("if-none-match", variant.header("etag"))).await;
    assert_eq!((again.status, &again.body[..]), (404, &b"no such photo"[..]));
}

async fn check_signed_urls(site: &Site) {
    let signed = site.cluster.onrush(0, &["object", "sign", "a", "--store", "photos"]).await.success();
    let signed = signed.trim();
    let path = &signed[signed.find("/objects/").unwrap()..];
    assert_eq!(site.get(&format!("w=40,f=png{path}")).await.png_size().0, 40);
    assert_eq!(site.get(&format!("w=40,f=png{}", path.replace("until=", "until=1"))).await.status, 403);

    site.cluster.onrush(0, &["object", "delete", "a", "--store", "photos"]).await.success();
    assert_eq!(site.get(&format!("w=40,f=png{path}")).await.status, 404);
}

async fn check_remote(site: &Site, port: u16, downloads: &AtomicUsize) {
    let source = format!("http://127.0.0.1:{port}/a.jpg");
    let widths =
        [10, 20, 30].map(|width| send(site.variant(0, &format!("w={width}/{source}")).header("cookie", "a=1")));
    for variant in join_all(widths).await {
        assert_eq!(variant.success().header("cache-control"), "max-age=600");
    }
    assert_eq!(downloads.load(Ordering::SeqCst), 1);
    site.cluster.onrush(0, &["cache", "purge", &source]).await.success();
    site.get(&format!("w=10/{source}")).await.success();
    assert_eq!(downloads.load(Ordering::SeqCst), 2);

    // The same server, under a name that is not listed.
    for source in [format!("http://localhost:{port}/a.jpg"), format!("http://127.0.0.1:{port}/elsewhere")] {
        site.get(&format!("w=10/{source}")).await.assert_refused(403, "forbidden", "pictures.remote");
    }
    site.get(&format!("w=10/http://127.0.0.1:{port}/missing")).await.assert_refused(404, "not_found", "");
    assert_eq!(downloads.load(Ordering::SeqCst), 2);
}

/// Counts the downloads of its one picture, which it refuses to requests with a cookie.
async fn serve_remote(listener: TcpListener, downloads: Arc<AtomicUsize>) {
    let port = listener.local_addr().unwrap().port();
    loop {
        let (mut connection, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") && connection.read_buf(&mut request).await.unwrap() > 0 {}
        let request = String::from_utf8(request).unwrap();

        let (head, body) = if request.starts_with("GET /a.jpg") && !request.contains("cookie") {
            downloads.fetch_add(1, Ordering::SeqCst);
            ("200 OK\r\ncache-control: max-age=600".to_owned(), sample())
        } else if request.starts_with("GET /elsewhere") {
            (format!("302 Found\r\nlocation: http://localhost:{port}/a.jpg"), Vec::new())
        } else {
            ("404 Not Found".to_owned(), Vec::new())
        };
        let head = format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len());
        connection.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
    }
}
