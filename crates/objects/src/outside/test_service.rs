//! An S3 service in the process of a test, with the requests that the node sends.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    sync::Arc,
    time::{Duration, SystemTime},
};

use axum::{
    Router,
    body::Body,
    extract::{DefaultBodyLimit, State},
    http::{HeaderMap, Method, Response, StatusCode, Uri, header},
};
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use super::S3Config;

const BUCKET: &str = "/photos";

/// Keys with their content.
type Files = BTreeMap<String, Bytes>;

#[derive(Default)]
struct Service {
    files: Files,
    /// Parts by the id of their upload.
    uploads: BTreeMap<String, BTreeMap<u32, Bytes>>,
    refused: usize,
    /// Bytes of content in responses.
    sent: usize,
    /// How often each key was stored, which is also its time in seconds since 1970.
    writes: BTreeMap<String, u64>,
    has_no_conditions: bool,
}

/// A running service. Ends with the test.
pub(crate) struct TestService {
    pub(crate) config: S3Config,
    service: Arc<Mutex<Service>>,
    _dir: tempfile::TempDir,
}

impl TestService {
    pub(crate) async fn start() -> Self {
        let service = Arc::new(Mutex::new(Service::default()));
        let router = Router::new().fallback(answer).layer(DefaultBodyLimit::disable()).with_state(Arc::clone(&service));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, router).await });
        let dir = tempfile::tempdir().unwrap();
        let credentials = dir.path().join("credentials");
        std::fs::write(&credentials, "aws_access_key_id = id\naws_secret_access_key = secret\n").unwrap();
        let config = S3Config {
            bucket: "photos".to_owned(),
            endpoint: Some(endpoint),
            region: "us-east-1".to_owned(),
            credentials,
            folder: "onrush".to_owned(),
            authorities: None,
            proxy: None,
            take_over: None,
            read_only: false,
        };
        Self { config, service, _dir: dir }
    }

    pub(crate) fn keys(&self) -> Vec<String> {
        self.service.lock().files.keys().cloned().collect()
    }

    /// Changes the files behind the back of the cluster.
    pub(crate) fn edit(&self, change: impl FnOnce(&mut BTreeMap<String, Bytes>)) {
        change(&mut self.service.lock().files);
    }

    pub(crate) fn refuse_conditions(&self) {
        self.service.lock().has_no_conditions = true;
    }

    pub(crate) fn sent_bytes(&self) -> usize {
        self.service.lock().sent
    }

    /// Requests without a signature.
    pub(crate) fn refused(&self) -> usize {
        self.service.lock().refused
    }
}

async fn answer(
    State(service): State<Arc<Mutex<Service>>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let mut service = service.lock();
    let signature = headers.get(header::AUTHORIZATION).map_or("", |value| value.to_str().unwrap());
    if !signature.starts_with("AWS4-HMAC-SHA256 Credential=id/") {
        service.refused += 1;
        return reply(StatusCode::FORBIDDEN, "");
    }
    let query: BTreeMap<String, String> = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
        .map(|(name, value)| (name.into_owned(), value.into_owned()))
        .collect();
    let key = uri.path().strip_prefix(BUCKET).unwrap().trim_start_matches('/').to_owned();
    match (method.as_str(), query.get("uploadId").cloned()) {
        ("GET", None) if query.contains_key("list-type") => list(&service, &query["prefix"]),
        ("GET" | "HEAD", None) => read(&mut service, &key, &method, &headers),
        ("PUT", None) if headers.contains_key(header::IF_NONE_MATCH) && service.has_no_conditions => {
            reply(StatusCode::BAD_REQUEST, "")
        }
        ("PUT", None) if headers.contains_key(header::IF_NONE_MATCH) && service.files.contains_key(&key) => {
            reply(StatusCode::PRECONDITION_FAILED, "")
        }
        ("PUT", None) => {
            *service.writes.entry(key.clone()).or_default() += 1;
            service.files.insert(key, body);
            reply(StatusCode::OK, "")
        }
        ("DELETE", None) => {
            service.files.remove(&key);
            reply(StatusCode::NO_CONTENT, "")
        }
        ("POST", None) => {
            let upload = service.uploads.len().to_string();
            service.uploads.insert(upload.clone(), BTreeMap::new());
            let text = format!("<UploadId>{upload}</UploadId>");
            let text = format!("<InitiateMultipartUploadResult>{text}</InitiateMultipartUploadResult>");
            reply(StatusCode::OK, &text)
        }
        ("PUT", Some(upload)) => {
            service.uploads.get_mut(&upload).unwrap().insert(query["partNumber"].parse().unwrap(), body);
            reply(StatusCode::OK, "")
        }
        ("POST", Some(upload)) => {
            let parts = service.uploads.get(&upload).unwrap();
            let content = parts.values().fold(BytesMut::new(), |mut content, part| {
                content.extend_from_slice(part);
                content
            });
            service.files.insert(key, content.freeze());
            reply(StatusCode::OK, "<CompleteMultipartUploadResult><ETag>\"a\"</ETag></CompleteMultipartUploadResult>")
        }
        (other, _) => panic!("unexpected request: {other} {uri}"),
    }
}

fn modified(service: &Service, key: &str) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(service.writes.get(key).copied().unwrap_or(0))
}

fn list(service: &Service, prefix: &str) -> Response<Body> {
    let mut text = "<ListBucketResult>".to_owned();
    for (key, content) in service.files.iter().filter(|(key, _)| key.starts_with(prefix)) {
        let modified = humantime::format_rfc3339_seconds(modified(service, key));
        let size = content.len();
        write!(text, "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>{modified}</LastModified></Contents>")
            .unwrap();
    }
    reply(StatusCode::OK, &format!("{text}</ListBucketResult>"))
}

fn read(service: &mut Service, key: &str, method: &Method, headers: &HeaderMap) -> Response<Body> {
    let Some(mut content) = service.files.get(key).cloned() else { return reply(StatusCode::NOT_FOUND, "") };
    let modified = httpdate::fmt_http_date(modified(service, key));
    let mut response = Response::builder().header(header::ETAG, "\"a\"").header(header::LAST_MODIFIED, modified);
    if let Some(range) = headers.get(header::RANGE) {
        let (first, last) = range.to_str().unwrap().trim_start_matches("bytes=").split_once('-').unwrap();
        let content_range = format!("bytes {first}-{last}/{}", content.len());
        response = response.status(StatusCode::PARTIAL_CONTENT).header(header::CONTENT_RANGE, content_range);
        content = content.slice(first.parse::<usize>().unwrap()..=last.parse().unwrap());
    }
    let response = response.header(header::CONTENT_LENGTH, content.len());
    let body = if method == Method::HEAD { Bytes::new() } else { content };
    service.sent += body.len();
    response.body(Body::from(body)).unwrap()
}

fn reply(status: StatusCode, text: &str) -> Response<Body> {
    Response::builder().status(status).header(header::ETAG, "\"a\"").body(Body::from(text.to_owned())).unwrap()
}
