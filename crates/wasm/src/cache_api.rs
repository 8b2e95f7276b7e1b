//! The caches of functions below `$ONRUSH_STATE_URL`. [`FunctionCache::answer`] has the interface for all runtimes.
//!
//! The outgoing requests of programs do not pass the node's HTTP client, so they get one more path:
//! `ANY cache/fetch?url=URL` sends the request as a component would, through the cache.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri};
use http_body_util::BodyExt as _;
use onrush_cache::{FunctionCache, FunctionCaches};
use onrush_invoke::{Body, BodyError, ParentCall};
use onrush_store_api::{CacheProvider, CallingFunction, Platform};
use onrush_types::{Code, RuntimeKind};
use percent_encoding::percent_decode_str;
use wasmtime_wasi_http::{Error as HttpError, RequestOptions};

use crate::{
    egress::{EgressClient, EgressError, FunctionEgress},
    guest_state::is_state_request,
    host::Host,
};

/// Marks the response to a request that was not sent or has failed. Its body is the reason.
const FETCH_ERROR: &str = "x-onrush-fetch-error";

/// Whether a guest's request is for its cache, which needs no cluster.
pub(crate) fn is_cache_request(uri: &Uri) -> bool {
    is_state_request(uri) && matches!(uri.path(), "/v1/cache" | "/v1/cache/purge")
}

/// Gives programs the same caches as guests.
pub(crate) struct ProgramCaches {
    pub(crate) caches: Arc<FunctionCaches>,
    pub(crate) egress_client: Arc<EgressClient>,
}

/// The cache of one version.
struct ProgramCache {
    cache: Arc<FunctionCache>,
    egress_client: Arc<EgressClient>,
    egress: OnceLock<Option<Arc<FunctionEgress>>>,
}

impl CacheProvider for ProgramCaches {
    fn open(&self, caller: &CallingFunction) -> Arc<dyn Platform> {
        let cache = self.caches.open(&caller.name);
        Arc::new(ProgramCache { cache, egress_client: Arc::clone(&self.egress_client), egress: OnceLock::new() })
    }
}

#[async_trait]
impl Platform for ProgramCache {
    async fn answer(
        self: Arc<Self>,
        caller: &CallingFunction,
        parent: ParentCall,
        request: Request<Body>,
    ) -> Response<Body> {
        if request.uri().path() != "/v1/cache/fetch" {
            let response = self.cache.answer(request.map(|body| body.boxed_unsync()), parent.started).await;
            return response.map(Body::stream);
        }
        Box::pin(self.fetch(caller, request)).await.unwrap_or_else(|error| {
            let mut response = Response::new(Body::from(error.reason.clone()));
            *response.status_mut() = if error.is_refusal() { StatusCode::FORBIDDEN } else { StatusCode::BAD_GATEWAY };
            response.headers_mut().insert(FETCH_ERROR, HeaderValue::from_static("true"));
            response
        })
    }
}

impl ProgramCache {
    async fn fetch(&self, caller: &CallingFunction, request: Request<Body>) -> Result<Response<Body>, EgressError> {
        let spec = &caller.spec;
        // A script sends all its requests this way. Any other program has chosen the cache by using this path.
        let cache = (spec.fetch_cache || spec.runtime != RuntimeKind::Js).then(|| Arc::clone(&self.cache));
        let egress = self.egress.get_or_init(|| FunctionEgress::new(spec, &self.egress_client, cache)).clone();
        let egress = egress.ok_or_else(EgressError::without_egress)?;

        let mut request = request.map(|body| body.map_err(to_http_error).boxed_unsync());
        let invalid = || EgressError::denied("expected cache/fetch?url=URL, with an HTTP URL that is percent-encoded");
        *request.uri_mut() = read_url(request.uri()).ok_or_else(invalid)?;
        remove_hidden_headers(request.headers_mut());

        let mut response = egress.send(request, RequestOptions::default(), 0).await?;
        remove_hidden_headers(response.headers_mut());
        response.headers_mut().remove(FETCH_ERROR);
        Ok(response
            .map(|body| Body::stream(body.map_err(|error| BodyError::new(Code::Unavailable, error.to_string())))))
    }
}

fn read_url(request: &Uri) -> Option<Uri> {
    let url: Uri = percent_decode_str(request.query()?.strip_prefix("url=")?).decode_utf8().ok()?.parse().ok()?;
    matches!(url.scheme_str(), Some("http" | "https")).then_some(url)
}

fn to_http_error(error: BodyError) -> HttpError {
    HttpError::InternalError(Some(error.message))
}

/// They concern one connection.
fn remove_hidden_headers(headers: &mut HeaderMap) {
    for name in headers.keys().filter(|name| Host::is_hidden_header(name)).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use onrush_cache::Purges;
    use onrush_store_api::{PlatformAccess, PlatformHandle};
    use onrush_types::{ArtifactRef, Digest, FunctionName, FunctionSpec};
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;
    use crate::EgressConfig;

    /// Answers each request with its number, which may be cached.
    async fn start_server() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            for number in 1..10 {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert!(stream.read(&mut [0; 4_096]).await.unwrap() > 0);
                let head = "HTTP/1.1 200 OK\r\nconnection: close\r\ncache-control: max-age=60\r\ncontent-length: 1";
                stream.write_all(format!("{head}\r\n\r\n{number}").as_bytes()).await.unwrap();
            }
        });
        url
    }

    #[tokio::test]
    async fn a_program_fetches_through_its_cache_and_within_its_egress() {
        let url = start_server().await;
        let config = EgressConfig { allow_networks: vec!["127.0.0.1/32".parse().unwrap()], ..EgressConfig::default() };
        let handle = PlatformHandle::default();
        let caches = FunctionCaches::new(Purges::new());
        handle.connect_caches(Arc::new(ProgramCaches { caches, egress_client: EgressClient::new(config).unwrap() }));
        let spec = FunctionSpec::new(RuntimeKind::Process, ArtifactRef { digest: Digest([1; 32]), size: 1 });
        let spec = Arc::new(FunctionSpec { egress: vec![url.clone()], ..spec });
        let access =
            PlatformAccess::new(handle, FunctionName::new("shop".parse().unwrap(), "web".parse().unwrap()), spec);

        let ask = async |method: &str, path: &str, body: &'static str| {
            let request = Request::builder().method(method).uri(format!("/v1/cache/{path}"));
            let (head, body) =
                access.answer(ParentCall::default(), request.body(body.into()).unwrap()).await.into_parts();
            format!("{} {}", head.status.as_u16(), str::from_utf8(&body.collect(999).await.unwrap()).unwrap())
        };
        let fetch = format!("fetch?url={url}/a%3Fb");
        assert_eq!([ask("GET", &fetch, "").await, ask("GET", &fetch, "").await], ["200 1", "200 1"]);
        assert!(ask("POST", "purge", r#"{"urls": ["/a?b"]}"#).await.starts_with("200"));
        assert_eq!(ask("GET", &fetch, "").await, "200 2");

        let unlisted = format!("fetch?url={}", url.replace("http:", "https:"));
        assert!(ask("GET", &unlisted, "").await.starts_with("403 the function's 'egress' does not list"));
    }
}
