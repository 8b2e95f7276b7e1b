//! Sites from their files to their responses, over an artifact store in memory.

use std::{
    collections::HashMap,
    io::Read as _,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use onrush_catalog::{ArtifactError, ArtifactStore, ByteStream, Catalog, Command, Proposal};
use onrush_seams::WallClock;
use onrush_types::{ArtifactRef, ClusterId, Digest, FunctionName, FunctionSettings, NodeId, RequestId, RuntimeKind};
use tokio::sync::watch;

use crate::{Requester::*, *};

mod other_versions;
mod parts;
mod slow_clients;

const BROWSER: &str = "accept: text/html,application/xhtml+xml";

#[derive(Default)]
struct MemoryStore {
    archives: Mutex<HashMap<Digest, Bytes>>,
    reads: AtomicU64,
    now_ms: AtomicU64,
}

impl WallClock for MemoryStore {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::SeqCst)
    }
}

#[async_trait]
impl ArtifactStore for MemoryStore {
    async fn put(&self, _: ByteStream, _: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
        unreachable!("gateways only read")
    }

    async fn secure(&self, _: ArtifactRef, _: Duration) -> Result<Vec<NodeId>, ArtifactError> {
        unreachable!("gateways only read")
    }

    async fn open(&self, artifact: ArtifactRef) -> Result<PathBuf, ArtifactError> {
        Err(ArtifactError::Missing(artifact.digest))
    }

    async fn read(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        self.reads.fetch_add(1, Ordering::SeqCst);
        tokio::task::yield_now().await;
        let bytes = self.archives.lock().unwrap().get(&digest).cloned().ok_or(ArtifactError::Missing(digest))?;
        Ok((ArtifactRef { digest, size: bytes.len() as u64 }, Box::pin(futures::stream::iter([Ok(bytes)]))))
    }

    async fn local_size(&self, _: Digest) -> Option<u64> {
        None
    }
}

struct Fixture {
    store: Arc<MemoryStore>,
    catalog: watch::Sender<Arc<Catalog>>,
    assets: Arc<Assets>,
    function: FunctionName,
    archive: ArtifactRef,
    requester: Requester,
}

/// Files with their paths as their content, unless the entry is `PATH=CONTENT`.
fn plan_files(files: &[&str], options: &str, folder: &Path) -> Result<SitePlan, RuleError> {
    let mut source = SiteSource { options: serde_json::from_str(options).unwrap(), ..SiteSource::default() };
    for (number, entry) in files.iter().enumerate() {
        match entry.split_once('=').unwrap_or((entry, entry)) {
            ("_headers", text) => source.headers = text.to_owned(),
            ("_redirects", text) => source.redirects = text.to_owned(),
            (".assetsignore", text) => {
                source.ignored = vec![IgnoreFile { folder: "/".into(), rules: text.lines().map(Into::into).collect() }];
            }
            (path, content) => {
                let location = folder.join(number.to_string());
                std::fs::write(&location, content).unwrap();
                source.files.push(SourceFile::read(path.to_owned(), location).unwrap());
            }
        }
    }
    SitePlan::new(source)
}

fn pack_files(files: &[&str], options: &str) -> Result<PackedSite, PackError> {
    let folder = tempfile::tempdir().unwrap();
    plan_files(files, options, folder.path())?.pack(&KnownArchives::new(), &|_, _| {})
}

fn read_archive(archive: &WrittenArchive) -> Vec<u8> {
    archive.clone().into_chunks().map(Result::unwrap).collect::<Vec<_>>().concat()
}

/// An archive with seven bytes of content.
fn with_index(index: &str) -> Vec<u8> {
    [&b"content"[..], index.as_bytes(), &crate::archive::encode_trailer(index.as_bytes())].concat()
}

impl Fixture {
    fn new(files: &[&str], options: &str) -> Self {
        let store = Arc::new(MemoryStore::default());
        let (catalog, receiver) = watch::channel(Arc::default());
        let parts =
            AssetsDependencies { artifacts: store.clone(), catalog: receiver, clock: store.clone(), node: "a".into() };
        let function = FunctionName::new("default".parse().unwrap(), "site".parse().unwrap());
        let archive = ArtifactRef { digest: Digest([0; 32]), size: 0 };
        let assets = Assets::new(parts);
        let mut fixture = Self { store, catalog, assets, function, archive, requester: ClientOfFiles };
        let (name, peer) = ("a".parse().unwrap(), "127.0.0.1:1".to_owned());
        fixture.apply(Command::FormCluster { cluster: ClusterId::new(), voters: 1, name, peer, roles: <_>::default() });
        fixture.deploy(files, options);
        fixture
    }

    fn apply(&self, command: Command) {
        let proposal = Proposal { request: RequestId::new(), at_ms: self.store.now_ms(), command };
        self.catalog.send_modify(|catalog| drop(Arc::make_mut(catalog).apply(&proposal).accepted().unwrap()));
    }

    fn store_archive(&self, bytes: Vec<u8>) -> ArtifactRef {
        let archive = ArtifactRef { digest: Digest(blake3::hash(&bytes).into()), size: bytes.len() as u64 };
        self.store.archives.lock().unwrap().insert(archive.digest, bytes.into());
        archive
    }

    fn deploy(&mut self, files: &[&str], options: &str) {
        self.deploy_packed(&pack_files(files, options).unwrap());
    }

    /// Makes it the site that requests go to.
    fn store_packed(&mut self, site: &PackedSite) {
        for archive in &site.written {
            self.store.archives.lock().unwrap().insert(archive.id.digest, read_archive(archive).into());
        }
        self.archive = site.archive;
    }

    fn deploy_packed(&mut self, site: &PackedSite) {
        self.store_packed(site);
        let spec = FunctionSettings::default().into_spec(RuntimeKind::Static, self.archive);
        self.apply(Command::PutFunction { name: self.function.clone(), spec, expected: None });
    }

    /// `request` is `[METHOD ]PATH`, followed by a line for each header.
    async fn send(&self, request: &str) -> Option<Response<Bytes>> {
        let mut lines = request.lines();
        let first = lines.next().unwrap();
        let (method, path) = first.split_once(' ').unwrap_or(("GET", first));
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in lines.map(|line| line.split_once(": ").unwrap()) {
            request = request.header(name, value);
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        let Self { function, archive, requester, .. } = self;
        let path = parts.uri.path();
        let prefix = Some(forwarded_prefix(&parts));
        let request = FileRequest { function, archive: *archive, requester: *requester, parts: &parts, path, prefix };
        let Some((head, body)) = self.assets.respond(request).await.unwrap().map(Response::into_parts) else {
            assert!(
                method != "GET"
                    || parts.headers.contains_key("upgrade")
                    || self.assets.respond_from_memory(request).is_none()
            );
            return None;
        };
        let body = body.collect(usize::MAX).await.unwrap();
        if let Some(hot) = self.assets.respond_from_memory(request).filter(|_| method == "GET") {
            assert_eq!((hot.status(), hot.headers(), hot.body()), (head.status, &head.headers, &body), "{path}");
        }
        Some(Response::from_parts(head, body))
    }

    async fn headers(&self, request: &str) -> HeaderMap {
        self.send(request).await.unwrap().into_parts().0.headers
    }

    /// Each request gets a status with its location or body, or goes to the `function`.
    async fn expect(&self, cases: &[(&str, &str)]) {
        for (request, expected) in cases {
            let seen = self.send(request).await.map_or("function".to_owned(), |response| {
                let detail = response.headers().get("location").map_or(&response.body()[..], |it| it.as_bytes());
                format!("{} {}", response.status().as_u16(), String::from_utf8_lossy(detail))
            });
            assert_eq!(seen.trim_end(), *expected, "{request}");
        }
    }
}

#[tokio::test]
async fn a_page_has_one_address_and_its_other_names_redirect_there() {
    let files = ["/index.html", "/a.html", "/b/index.html"];
    let names = [
        ("/index.html", &["/", "/index", "/index.html"][..]),
        ("/a.html", &["/a", "/a/", "/a.html", "/a/index", "/a/index.html"]),
        ("/b/index.html", &["/b", "/b/", "/b.html", "/b/index", "/b/index.html"]),
    ];
    for (mode, addresses) in [("auto", ["/", "/a", "/b/"]), ("force", ["/", "/a/", "/b/"]), ("drop", ["/", "/a", "/b"])]
    {
        let site = Fixture::new(&files, &format!(r#"{{"html-handling": "{mode}-trailing-slash"}}"#));
        for ((file, names), address) in names.iter().zip(addresses) {
            for name in *names {
                let expected = if *name == address { format!("200 {file}") } else { format!("307 {address}") };
                site.expect(&[(name, &expected)]).await;
            }
        }
    }

    let exact = Fixture::new(&files, r#"{"html-handling": "none"}"#);
    exact.expect(&[("/a.html", "200 /a.html"), ("/a", "404 Not Found"), ("/b/", "404 Not Found")]).await;
    let both = Fixture::new(&["/c.html", "/c/index.html"], r#"{"html-handling": "drop-trailing-slash"}"#);
    both.expect(&[("/c", "200 /c.html"), ("/c.html", "307 /c"), ("/c/", "200 /c/index.html")]).await;
}

#[tokio::test]
async fn names_are_decoded_once_and_folders_are_not_listed() {
    let site = Fixture::new(&["/d/ü 100%.txt", "/d/a?.html", "/empty="], "{}");
    site.expect(&[
        ("/d/%C3%BC%20100%25.txt?fbclid=1\ncookie: a", "200 /d/ü 100%.txt"),
        ("/d/a%3F.html?x=1\nx-forwarded-prefix: /function/site", "307 /function/site/d/a%3F?x=1"),
        ("/d/a%3F.html\nx-forwarded-prefix: //example.com", "307 /d/a%3F"),
        ("/empty", "200"),
        ("/d/", "404 Not Found"),
        ("/d%2Fa%3F", "404 Not Found"),
        ("/x/../empty", "404 Not Found"),
        ("/%FF", "404 Not Found"),
        ("POST /empty", "405 Method Not Allowed"),
    ])
    .await;
}

#[tokio::test]
async fn a_missing_file_gets_a_page_or_goes_to_the_function() {
    let files = ["/index.html", "/404.html", "/de/404.html", "/api/a.json", "/api/docs/b.json"];
    let navigation = format!("/users/ada.png\n{BROWSER}");
    let mut site = Fixture::new(&files, "{}");
    site.expect(&[("/x", "404 /404.html"), ("/de/a/b", "404 /de/404.html")]).await;
    site.requester = ClientOfCode;
    site.expect(&[(&navigation, "function"), ("POST /", "function"), ("/\nupgrade: websocket", "function")]).await;

    site.deploy(&files, r#"{"not-found": "single-page-application"}"#);
    site.expect(&[(&navigation, "200 /index.html"), ("/users", "function")]).await;
    site.deploy(&files, r#"{"not-found": "single-page-application", "function-gets-navigations": true}"#);
    site.expect(&[(&navigation, "function"), ("/", "200 /index.html")]).await;
    site.deploy(&files, r#"{"not-found": "single-page-application", "function-first": ["/api/*", "!/api/docs/*"]}"#);
    site.expect(&[
        ("/users", "200 /index.html"),
        ("/missing.js", "function"),
        (&format!("/api/a.json\n{BROWSER}"), "function"),
        ("/api/docs/b.json", "200 /api/docs/b.json"),
    ])
    .await;
    site.requester = Function;
    let own = [("/api/a.json", "200 /api/a.json"), ("/index.html", "200 /index.html"), ("/a.js", "404 Not Found")];
    site.expect(&own).await;
}

#[tokio::test]
async fn the_first_matching_redirect_applies() {
    let rules = "_redirects=# moved\r\n\r\n/a /b 301 # for good\n/blog/:year/:slug /posts/:slug?y=:year\n\
                 /old/* /:splat 308!\n/old/x /never\n/wiki https://example.com/ü#top\n/* /index.html 200";
    let site = Fixture::new(&[rules, "/index.html", "/a", "/app.js"], "{}");
    site.expect(&[
        ("/a?q=1", "301 /b?q=1"),
        ("/blog/2026/caf%C3%A9?q=1", "302 /posts/caf%C3%A9?y=2026"),
        ("/blog/C++%26admin=1/a&b", "302 /posts/a&b?y=C%2B%2B%26admin%3D1"),
        ("/old/x\nx-forwarded-prefix: /site", "308 /site/x"),
        ("/old//example.com", "308 /example.com"),
        ("/old/%5Cexample.com%0D%0Aa:b", "308 /%5Cexample.com%0D%0Aa:b"),
        ("/wiki?q=1\nx-forwarded-prefix: /site", "302 https://example.com/%C3%BC?q=1#top"),
        ("/old/a%2Fb%252F%2500", "308 /a%2Fb%252F%2500"),
        ("/old/%2fexample.com", "308 /%2Fexample.com"),
        ("/users/a%2Fb", "200 /index.html"),
        ("/anything", "200 /index.html"),
        ("/app.js", "200 /app.js"),
        ("/missing.js", "404 Not Found"),
    ])
    .await;
}

#[tokio::test]
async fn all_matching_header_rules_apply() {
    let rules = "_headers=/*\n  X-Robots-Tag: noindex\n  X-Frame-Options: DENY\n/assets/:name\n  X-Robots-Tag: nofollow\n\
                 \t! X-Frame-Options\n  Cache-Control: max-age=31536000\n  Link: <https://a.test/:name>\n\
                 https://:branch.example.com/*\n  X-Branch: :branch";
    let site = Fixture::new(&[rules, "/assets/a.mjs", "/404.html"], "{}");
    let headers = site.headers("/assets/a.mjs\nhost: main.example.com:8080").await;
    assert_eq!(headers["x-robots-tag"], "noindex, nofollow");
    assert_eq!(headers["cache-control"], "max-age=31536000");
    assert_eq!(headers["link"], "<https://a.test/a.mjs>");
    assert_eq!(headers["x-branch"], "main");
    assert_eq!(headers["content-type"], "text/javascript; charset=utf-8");
    assert!(!headers.contains_key("x-frame-options"));
    assert_eq!(site.headers("/assets/b.js").await["cache-control"], "public, max-age=0, must-revalidate");
}

#[tokio::test]
async fn rules_apply_in_their_other_spellings() {
    let headers = "_headers=HTTPS://A.Test/*\r  Content-Type: a/b\r/*.html\r  X-Page: :splat\r  Content-Type: c/d";
    let site = Fixture::new(&[headers, "_redirects=# old\r/u/:_/* HTTPS://b.test/:_", "/index.html", "/a.txt"], "{}");
    site.expect(&[("/u/1/2", "302 HTTPS://b.test/1")]).await;
    let page = site.headers("/\nhost: a.test").await;
    assert_eq!(page["x-page"], "index");
    assert_eq!(page["content-type"], "c/d");
    assert_eq!(site.headers("/a.txt\nhost: a.TEST").await["content-type"], "a/b");
}

#[tokio::test]
async fn redirects_and_headers_follow_cloudflare() {
    let redirects = "_redirects=  old/* /new/:splat 307\r\n/form /thanks 303\n/page /a.usdz 200";
    let headers = "_headers=/*\n  X-A: 1\n  ! X-A\n  Cache-Control: max-age=9";
    let mut site = Fixture::new(&[redirects, headers, "/a.usdz", "/b.M4A"], "{}");
    let refused = ("POST /page", "405 Method Not Allowed");
    site.expect(&[("/old/a", "307 /new/a"), ("POST /old/a", "307 /new/a"), ("POST /form", "303 /thanks"), refused])
        .await;
    let moved = site.headers("/old/a").await;
    assert_eq!((moved["x-a"].as_bytes(), moved.get("cache-control")), (&b"1"[..], None));
    assert_eq!(site.headers("/a.usdz").await["content-type"], "model/vnd.usdz+zip");
    assert_eq!(site.headers("/b.M4A").await["content-type"], "audio/mp4");

    site.requester = ClientOfCode;
    site.expect(&[("PUT /old/a", "307 /new/a"), ("POST /form", "function")]).await;
    site.deploy(&[redirects, "/a.usdz"], r#"{"function-first": ["/old/*"]}"#);
    site.expect(&[("PUT /old/a", "function")]).await;
}

#[test]
fn an_invalid_rule_is_refused_with_its_line() {
    for (file, expected) in [
        ("_redirects=/a /b\n/c", "_redirects, line 2: expected SOURCE"),
        ("_redirects=/a /b 404", "invalid status 404"),
        ("_redirects=/a /b 301 Country=de", "expected SOURCE"),
        ("_redirects=https://a.test/* /b", "is not a path"),
        ("_redirects=/a b", "neither a path"),
        ("_redirects=/a /a", "to itself"),
        ("_redirects=/a https://a.test 200", "cannot fetch"),
        ("_redirects=/b/:year /new/:yaer", "has :yaer"),
        ("_redirects=/app/* /ap/index.html 200", "line 1: there is no file /ap/index.html"),
        ("_redirects=/*/* /b", "has * twice"),
        (&format!("_redirects={}", "/a/* /b\n".repeat(101)), "line 101: too many rules"),
        ("_redirects=/a /b\n/b /a?x", "line 1: /b leads into a loop"),
        ("_redirects=/ /index.html 301", "leads into a loop"),
        ("_redirects=/* /index.html", "leads into a loop"),
        ("_redirects=/a#x /b", "a query or a fragment"),
        ("_headers=/?a\n A: b", "a query or a fragment"),
        ("_headers=https://a.test:8443/*\n A: b", "has a port"),
        ("_headers=/*\n Basic-Auth: ada:secret", "use the filter `auth`"),
        ("_headers=/*\n Grip-Hold: stream", "remove this line"),
        ("_headers=A: b", "_headers, line 1: expected a path"),
        ("_headers=/a\n/b\n A: b", "line 1: no header follows"),
        ("_headers=/a\n A b: c", "not the name of a header"),
        ("_headers=/a\n Content-Length: 1", "the gateway sets content-length"),
    ] {
        let error = pack_files(&[file, "/index.html"], "{}").unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(pack_files(&[], r#"{"function-first": ["/api/{*rest}"]}"#).is_err());
}

#[tokio::test]
async fn each_encoding_has_its_own_tag_and_the_same_content() {
    let text = "const answer = 42;\n".repeat(100);
    let site = Fixture::new(&[&format!("/a.js={text}"), &format!("/a.png={text}")], "{}");
    let mut tags = Vec::new();
    for (accepted, encoding) in [("gzip, deflate, BR", "br"), ("*, br;q=0", "gzip"), ("gzip; q=0.0, zstd", "")] {
        let request = format!("/a.js\naccept-encoding: {accepted}");
        let (head, body) = site.send(&request).await.unwrap().into_parts();
        let mut plain = String::new();
        match head.headers.get("content-encoding").map_or("", |name| name.to_str().unwrap()) {
            other if other != encoding => panic!("{accepted}: {other}"),
            "br" => brotli::Decompressor::new(&body[..], 4096).read_to_string(&mut plain),
            "gzip" => flate2::read::GzDecoder::new(&body[..]).read_to_string(&mut plain),
            _ => (&body[..]).read_to_string(&mut plain),
        }
        .unwrap();
        assert_eq!(plain, text);
        assert_eq!(head.headers["vary"], "accept-encoding");
        assert_eq!(head.headers["content-length"], body.len().to_string());

        let tag = head.headers["etag"].to_str().unwrap().to_owned();
        site.expect(&[(&format!("{request}\nif-none-match: \"x\", W/{tag}"), "304")]).await;
        assert!(!tags.contains(&tag));
        tags.push(tag);
    }
    assert!(!site.headers("/a.png\naccept-encoding: br").await.contains_key("content-encoding"));
    assert_eq!(site.headers("HEAD /a.js").await["content-length"], "1900");
    site.expect(&[
        ("HEAD /a.js", "200"),
        ("/a.js\naccept-encoding: br\nrange: bytes=6-11", "206 answer"),
        ("/a.js\nrange: bytes=1900-", "416"),
        ("/a.js\nif-match: \"x\"", "412"),
    ])
    .await;
}

#[tokio::test]
async fn a_large_file_is_read_in_blocks_once_for_all_clients() {
    let content: String = (0..400_000).map(|number| format!("{number:06}")).collect();
    let site = Fixture::new(&["/first.txt", &format!("/film.mp4={content}")], "{}");
    for response in futures::future::join_all((0..8).map(|_| site.send("/film.mp4"))).await {
        assert!(*response.unwrap().body() == content);
    }
    let reads = site.store.reads.load(Ordering::SeqCst);
    assert_eq!(reads, 3 * 2 + 3, "trailer and index of the site and of each file's part, and three blocks");

    for (start, end) in [(1_048_570, 1_048_580), (1_048_576, 2_097_152), (5, content.len())] {
        let response = site.send(&format!("/film.mp4\nrange: bytes={start}-{}", end - 1)).await.unwrap();
        assert!(*response.body() == content[start..end], "{start}..{end}");
    }
}

#[tokio::test]
async fn an_archive_is_reproducible_and_others_are_refused() {
    let site = Fixture::new(&["/a.txt"], "{}");
    let pack = || read_archive(&pack_files(&["/a.txt", "/b.txt"], "{}").unwrap().written[0]);
    let valid = pack();
    assert_eq!(valid, pack());
    site.assets.check(site.store_archive(valid.clone())).await.unwrap();

    for bytes in [
        b"PK".to_vec(),
        valid[..valid.len() - 1].to_vec(),
        valid[valid.len() - 30..].to_vec(),
        with_index(r#"{"files": {"/a": {"tag": "1", "plain": {"at": 1, "size": 7}}}}"#),
        with_index(r#"{"files": {"//a.test/index.html": {"tag": "1", "plain": {"at": 0, "size": 7}}}}"#),
        with_index(r#"{"redirects": "/a"}"#),
    ] {
        let error = site.assets.check(site.store_archive(bytes)).await.unwrap_err();
        assert!(matches!(error, ArtifactError::Rejected(_)), "{error}");
    }
}

#[tokio::test]
async fn the_error_for_a_lost_archive_names_the_remedy() {
    let Fixture { store, assets, function, archive, requester, .. } = &Fixture::new(&["/a.txt"], "{}");
    store.archives.lock().unwrap().clear();
    let parts = &Request::new(()).into_parts().0;
    let request = FileRequest { function, archive: *archive, requester: *requester, parts, path: "/", prefix: None };
    let Err(error) = assets.respond(request).await else { panic!("not refused") };
    assert!(error.to_string().contains("deploy the same files again"), "{error}");
}
