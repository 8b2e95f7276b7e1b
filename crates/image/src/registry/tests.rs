//! Pulls from unfriendly registries on loopback.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures::TryStreamExt as _;
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    logins::tests::{Home, stored},
    *,
};
use crate::source::digest_of;

const CONFIG: &str = "{}";
const LAYER: &str = "0123456789";
/// `ada:secret`.
const PASSWORD: &str = "Basic YWRhOnNlY3JldA==";

/// A request that a mock has received.
#[derive(Debug, Clone)]
struct Seen {
    path: String,
    headers: HashMap<String, String>,
    /// How often the same path was requested before.
    repeats: usize,
}

impl Seen {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    fn is_layer(&self) -> bool {
        self.path.contains(&digest_of(LAYER.as_bytes()).to_string())
    }
}

struct Mock {
    host: String,
    seen: Arc<Mutex<Vec<Seen>>>,
    _server: AbortOnDropHandle<()>,
}

impl Mock {
    /// `respond` returns the bytes after which the connection is closed.
    async fn start(respond: impl Fn(&Seen) -> String + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let seen = Arc::new(Mutex::new(Vec::<Seen>::new()));
        let log = Arc::clone(&seen);
        let server = tokio::spawn(async move {
            loop {
                let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
                let path = lines.next_line().await.unwrap().unwrap().split(' ').nth(1).unwrap().to_owned();
                let mut headers = HashMap::new();
                while let Some((name, value)) = lines.next_line().await.unwrap().unwrap().split_once(": ") {
                    headers.insert(name.to_owned(), value.to_owned());
                }

                let mut log = log.lock().await;
                let repeats = log.iter().filter(|earlier| earlier.path == path).count();
                let response = respond(log.push_mut(Seen { path, headers, repeats }));
                lines.into_inner().write_all(response.as_bytes()).await.unwrap();
            }
        });
        Self { host, seen, _server: AbortOnDropHandle::new(server) }
    }

    /// The image's layer.
    async fn pull(&self, home: &Home) -> Result<String, String> {
        let reference = format!("http://{}/team/shop:1", self.host).parse().unwrap();
        let repository = Repository::connect(reference, home.logins()).await.unwrap();
        let (_, layers) = repository.resolve("amd64").await.map_err(|error| error.to_string())?;
        let chunks = download_layer(Arc::new(repository), layers[0]).await.map_err(|error| error.to_string())?;
        let chunks: Vec<_> = chunks.try_collect().await.map_err(|error| error.to_string())?;
        Ok(String::from_utf8(chunks.concat()).unwrap())
    }

    /// The values of a header in the requests that have it.
    async fn headers(&self, name: &str) -> Vec<String> {
        self.seen.lock().await.iter().filter_map(|request| request.headers.get(name).cloned()).collect()
    }

    fn logged_in(&self) -> Home {
        let home = Home::new();
        home.write(".docker/config.json", &json!({ "auths": { self.host.as_str(): stored("ada") } }));
        home
    }
}

fn response(status: u16, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().flat_map(|header| [*header, "\r\n"]).collect();
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}content-length: {}\r\n\r\n{body}", body.len())
}

/// Without its last bytes.
fn cut(response: &str, missing: usize) -> String {
    response[..response.len() - missing].to_owned()
}

/// A registry without faults and without authentication.
fn serve(request: &Seen) -> String {
    let describe =
        |text: &str| json!({ "digest": format!("sha256:{}", digest_of(text.as_bytes())), "size": text.len() });
    if request.path.contains("/manifests/") {
        return response(200, &[], &json!({ "config": describe(CONFIG), "layers": [describe(LAYER)] }).to_string());
    }
    let Some(range) = request.header("range").strip_prefix("bytes=") else {
        return response(200, &[], if request.is_layer() { LAYER } else { CONFIG });
    };
    let start: usize = range.trim_end_matches('-').parse().unwrap();
    response(206, &[&format!("content-range: bytes {start}-9/10")], &LAYER[start..])
}

/// Hands out `token`, and passes the requests that have it to `next`.
fn with_token(request: &Seen, token: &str, next: impl Fn(&Seen) -> String) -> String {
    if request.path.starts_with("/token") {
        return response(200, &[], &json!({ "token": token }).to_string());
    }
    if request.header("authorization") == format!("Bearer {token}") {
        return next(request);
    }
    let realm = format!("http://{}/token", request.header("host"));
    let challenge = format!("www-authenticate: Bearer realm=\"{realm}\",scope=\"repository:{token}:pull\"");
    response(401, &[&challenge], "")
}

fn redirect(host: &str, request: &Seen) -> String {
    response(307, &[&format!("location: http://{host}{}", request.path)], "")
}

#[tokio::test]
async fn each_host_of_a_redirect_gets_only_its_own_credentials() {
    let mirror = Mock::start(|request| with_token(request, "mirror", serve)).await;
    let host = mirror.host.clone();
    let registry = Mock::start(move |request| with_token(request, "own", |request| redirect(&host, request))).await;
    let home = Home::new();
    let auths = json!({ registry.host.as_str(): stored("ada"), mirror.host.as_str(): stored("ada") });
    home.write(".docker/config.json", &json!({ "auths": auths }));

    assert_eq!(registry.pull(&home).await.unwrap(), LAYER);
    assert_eq!(registry.headers("authorization").await, [PASSWORD, "Bearer own", "Bearer own", "Bearer own"]);
    assert_eq!(mirror.headers("authorization").await, ["Bearer mirror"; 3]);
    assert!(mirror.seen.lock().await[1].path.ends_with("scope=repository%3Amirror%3Apull"));
}

#[tokio::test]
async fn another_host_that_asks_for_a_password_gets_none_and_is_named() {
    let storage = Mock::start(|_| response(401, &["www-authenticate: Basic realm=\"x\""], "")).await;
    let host = storage.host.clone();
    let registry = Mock::start(move |request| redirect(&host, request)).await;

    let why = registry.pull(&registry.logged_in()).await.unwrap_err();
    assert!(why.contains(&format!("redirects to http://{}", storage.host)), "{why}");
    assert_eq!(storage.headers("authorization").await, [""; 0]);
}

#[tokio::test]
async fn a_relative_location_is_resolved_and_a_loop_ends() {
    let registry = Mock::start(|request| match request.path.rsplit_once('/') {
        Some((_, name)) if !name.contains('?') => response(307, &[&format!("location: ./{name}?copy")], ""),
        Some(_) | None => serve(request),
    });
    assert_eq!(registry.await.pull(&Home::new()).await.unwrap(), LAYER);

    let endless = Mock::start(|_| response(302, &["location: again"], "")).await;
    assert!(endless.pull(&Home::new()).await.unwrap_err().contains("redirected more than"));
    assert_eq!(endless.seen.lock().await.len(), MAX_REDIRECTS + 1);
}

#[tokio::test]
async fn every_request_outlasts_a_passing_failure() {
    let failures: [fn(String) -> String; 5] = [
        |_| response(429, &["retry-after: 0"], ""),
        |_| response(503, &["retry-after: 0"], "<html>"),
        |_| response(408, &["retry-after: 0"], ""),
        |_| String::new(),
        |whole| cut(&whole, 1),
    ];
    for fail in failures {
        let registry = Mock::start(move |request| {
            let whole = with_token(request, "own", serve);
            // The first request for the manifest gets the challenge.
            if request.repeats == 2 * usize::from(request.path.contains("/manifests/")) { fail(whole) } else { whole }
        });
        assert_eq!(registry.await.pull(&Home::new()).await.unwrap(), LAYER);
    }
}

#[tokio::test]
async fn a_lasting_failure_ends_the_pull_with_its_cause() {
    let body = r#"{"errors":[{"message":"no way"}]}"#;
    for (status, header, requests, expected) in [
        (503, "retry-after: 0", 5, "no way (5 attempts)"),
        (429, "retry-after: 21600", 1, "no way; try again in 21600 s"),
        (400, "retry-after: 0", 1, "no way"),
        (404, "retry-after: 0", 1, "check the repository and the tag"),
    ] {
        let registry = Mock::start(move |_| response(status, &[header], body)).await;
        let why = registry.pull(&Home::new()).await.unwrap_err();
        assert!(why.ends_with(expected), "{why}");
        assert_eq!(registry.seen.lock().await.len(), requests, "{why}");
    }
}

#[tokio::test]
async fn a_broken_layer_continues_where_it_stopped_also_with_a_new_token() {
    let is_expired = AtomicBool::new(false);
    let registry = Mock::start(move |request| {
        let was_expired = is_expired.fetch_or(request.is_layer(), Ordering::Relaxed);
        with_token(request, if was_expired { "new" } else { "old" }, |request| match request.header("range") {
            "" if request.is_layer() => cut(&serve(request), 6),
            "bytes=4-" => cut(&serve(request), 3),
            _ => serve(request),
        })
    })
    .await;
    assert_eq!(registry.pull(&Home::new()).await.unwrap(), LAYER);
    assert_eq!(registry.headers("range").await, ["bytes=4-", "bytes=4-", "bytes=7-"]);
}

#[tokio::test]
async fn a_registry_may_ignore_the_range_but_not_skip_bytes() {
    let wrong_range = "the registry sent a wrong range";
    for (second, expected) in [
        (response(200, &[], LAYER), LAYER),
        (response(206, &["content-range: bytes 2-9/10"], &LAYER[2..]), LAYER),
        (response(206, &["content-range: bytes 6-9/10"], &LAYER[6..]), wrong_range),
        (response(206, &[], &LAYER[4..]), wrong_range),
    ] {
        let registry = Mock::start(move |request| match (request.is_layer(), request.repeats) {
            // Without a length, the end of the connection looks like the end of the body.
            (true, 0) => format!("HTTP/1.1 200 OK\r\n\r\n{}", &LAYER[..4]),
            (true, _) => second.clone(),
            (false, _) => serve(request),
        });
        let text = registry.await.pull(&Home::new()).await.unwrap_or_else(|why| why);
        assert_eq!(text.rsplit("; ").next(), Some(expected));
    }
}

#[tokio::test]
async fn a_failing_helper_is_shown_only_if_the_image_needs_a_login() {
    let home = Home::new();
    home.add_helper("sso", "echo the session has expired; exit 1");
    home.write(".docker/config.json", &json!({ "credsStore": "sso" }));
    let public = Mock::start(|request| with_token(request, "guest", serve)).await;
    assert_eq!(public.pull(&home).await.unwrap(), LAYER);

    let private = Mock::start(|request| match request.header("authorization") {
        PASSWORD => serve(request),
        _ => response(401, &["www-authenticate: Basic realm=\"x\""], r#"{"errors":[{"message":"who are you"}]}"#),
    })
    .await;
    let why = private.pull(&home).await.unwrap_err();
    assert!(why.contains("the session has expired") && why.contains("who are you"), "{why}");
    assert!(!why.contains("docker login"), "{why}");
    assert!(private.pull(&Home::new()).await.unwrap_err().contains("run `docker login"));
    assert_eq!(private.pull(&private.logged_in()).await.unwrap(), LAYER);
}
