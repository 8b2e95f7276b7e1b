//! Outgoing HTTP requests of guests: only to hosts that the function's `egress` lists, only to public addresses unless
//! the operator allows others, and each within limits. Redirects are not followed; a guest sends them as new requests.
pub(crate) mod config;
mod connect; // TCP and TLS
mod exchange; // one request and its reply
mod pool; // idle connections of a version

use std::{sync::Arc, time::Duration};

use http::{
    HeaderValue, Method, Request, Response, Uri,
    header::HOST,
    uri::{PathAndQuery, Scheme},
};
use hyper::body::Incoming;
use onrush_cache::FunctionCache;
use onrush_egress::{HostConnector, public_tls};
use onrush_types::{EgressRule, FunctionSpec};
use tokio::{sync::Semaphore, time::timeout};
use tokio_rustls::TlsConnector;
use wasmtime_wasi_http::{Error as HttpError, RequestOptions, WasiBody};

use self::{
    config::EgressConfig,
    exchange::{HttpConnection, ResponseResources, SendFailure},
    pool::ConnectionPool,
};

/// What all functions of a node share for their outgoing requests.
pub(crate) struct EgressClient {
    config: EgressConfig,
    tls: TlsConnector,
    connector: HostConnector,
    idle_capacity: Arc<Semaphore>,
}

/// The outgoing requests of one version.
pub(crate) struct FunctionEgress {
    rules: Vec<EgressRule>,
    client: Arc<EgressClient>,
    concurrency: Arc<Semaphore>,
    pool: Arc<ConnectionPool>,
    /// Only with `fetch-cache`.
    cache: Option<Arc<FunctionCache>>,
}

/// Why an outgoing request has no reply.
#[derive(Debug)]
pub(crate) struct EgressError {
    /// What the guest sees.
    pub(crate) error: HttpError,
    /// The explanation in the function's log.
    pub(crate) reason: String,
}

impl EgressError {
    fn new(error: HttpError, reason: impl Into<String>) -> Self {
        Self { error, reason: reason.into() }
    }

    /// The function is not allowed to send the request.
    pub(crate) fn denied(reason: impl Into<String>) -> Self {
        Self::new(HttpError::HttpRequestDenied, reason)
    }

    /// The function may send no requests at all.
    pub(crate) fn without_egress() -> Self {
        Self::denied("the function has no 'egress', which lists the hosts that it may call")
    }

    /// Whether this node refused the request.
    pub(crate) const fn is_refusal(&self) -> bool {
        matches!(self.error, HttpError::HttpRequestDenied | HttpError::DestinationIpProhibited)
    }
}

/// The destination of a request.
struct EgressTarget {
    is_https: bool,
    /// As in a URL: IPv6 addresses are in brackets.
    host: String,
    port: u16,
}

impl EgressClient {
    pub(crate) fn new(config: EgressConfig) -> Result<Arc<Self>, String> {
        let tls = public_tls(config.authorities.as_deref()).map_err(|why| format!("invalid 'authorities' {why}"))?;
        let tls = TlsConnector::from(Arc::new(tls));
        let connector = HostConnector::new(config.address_rules());
        let idle_capacity = Arc::new(Semaphore::new(config.idle_connections.min(Semaphore::MAX_PERMITS)));
        Ok(Arc::new(Self { config, tls, connector, idle_capacity }))
    }
}

impl FunctionEgress {
    /// `None` for a function without `egress`.
    pub(crate) fn new(
        spec: &FunctionSpec,
        client: &Arc<EgressClient>,
        cache: Option<Arc<FunctionCache>>,
    ) -> Option<Arc<Self>> {
        if spec.egress.is_empty() {
            return None;
        }
        // Invalid rules were refused when the version was deployed.
        let rules = spec.egress.iter().filter_map(|entry| entry.parse().ok()).collect();
        let concurrency = Arc::new(Semaphore::new(client.config.at_once));
        let pool = ConnectionPool::new(client.config.idle_time, Arc::clone(&client.idle_capacity));
        Some(Arc::new(Self { rules, client: client.clone(), concurrency, pool, cache }))
    }

    /// Sends a request. `sent_before` is the number of requests that the same call has sent already.
    pub(crate) async fn send(
        self: Arc<Self>,
        request: Request<WasiBody>,
        options: RequestOptions,
        sent_before: u32,
    ) -> Result<Response<WasiBody>, EgressError> {
        let target = EgressTarget::from_uri(request.uri())?;
        self.check(&target, request.method(), sent_before)?;
        let transmit = |request| self.transmit(request, &target, &options);
        match &self.cache {
            Some(cache) => Box::pin(cache.fetch(request, transmit)).await,
            None => transmit(request).await,
        }
    }

    async fn transmit(
        &self,
        request: Request<WasiBody>,
        target: &EgressTarget,
        options: &RequestOptions,
    ) -> Result<Response<WasiBody>, EgressError> {
        let config = &self.client.config;
        let permit = self.concurrency.clone().try_acquire_owned().map_err(|_| {
            let reason = format!(
                "the function already has {} requests in flight on this node ([tune.wasm.egress] at-once)",
                config.at_once
            );
            EgressError::new(HttpError::ConnectionLimitReached, reason)
        })?;

        let (response, connection) = self.exchange(into_origin_form(request, target)?, target, options).await?;
        let resources = ResponseResources { connection, pool: Arc::clone(&self.pool), _permit: permit };
        let between_bytes = shorter_timeout(options.between_bytes_timeout, config.read_timeout);
        exchange::limit_response(response, config, between_bytes, resources)
    }

    /// Sends a request over an idle connection or a new one, and waits for the head of the response.
    async fn exchange(
        &self,
        mut request: Request<WasiBody>,
        target: &EgressTarget,
        options: &RequestOptions,
    ) -> Result<(Response<Incoming>, HttpConnection), EgressError> {
        let first_byte = shorter_timeout(options.first_byte_timeout, self.client.config.read_timeout);
        let timed_out = || EgressError::new(HttpError::HttpResponseTimeout, format!("no reply within {first_byte:?}"));

        if let Some(mut connection) = self.pool.take(&target.url()) {
            match timeout(first_byte, connection.send(request)).await.map_err(|_| timed_out())? {
                Ok(response) => return Ok((response, connection)),
                // A server may close an idle connection at any moment.
                Err(SendFailure { retry: Some(retry), .. }) => request = *retry,
                Err(SendFailure { error, .. }) => return Err(error),
            }
        }

        let mut connection = self.connect(target, options).await?;
        let sent = timeout(first_byte, connection.send(request)).await.map_err(|_| timed_out())?;
        Ok((sent.map_err(|failure| failure.error)?, connection))
    }

    async fn connect(&self, target: &EgressTarget, options: &RequestOptions) -> Result<HttpConnection, EgressError> {
        let config = &self.client.config;
        let connect_timeout = shorter_timeout(options.connect_timeout, config.connect_time);
        let connected = timeout(connect_timeout, connect::connect(target, &self.client)).await;
        let stream = connected.map_err(|_| {
            EgressError::new(HttpError::ConnectionTimeout, format!("no connection within {connect_timeout:?}"))
        })??;
        HttpConnection::open(target.url(), stream, config).await
    }

    fn check(&self, target: &EgressTarget, method: &Method, sent_before: u32) -> Result<(), EgressError> {
        if !self.rules.iter().any(|rule| rule.allows(target.is_https, &target.host, target.port)) {
            return Err(EgressError::denied(format!("the function's 'egress' does not list {}", target.url())));
        }
        let max_requests = self.client.config.requests;
        if sent_before >= max_requests {
            return Err(EgressError::denied(format!(
                "one call sends at most {max_requests} requests ([tune.wasm.egress] requests)"
            )));
        }
        if *method == Method::CONNECT {
            return Err(EgressError::new(HttpError::HttpRequestMethodInvalid, "the method CONNECT is not supported"));
        }
        Ok(())
    }
}

impl EgressTarget {
    fn from_uri(uri: &Uri) -> Result<Self, EgressError> {
        let invalid = || EgressError::new(HttpError::HttpRequestUriInvalid, "its URL has no host, or a user name");
        let authority = uri.authority().filter(|authority| !authority.as_str().contains('@')).ok_or_else(invalid)?;
        let is_https = uri.scheme() == Some(&Scheme::HTTPS);
        let port = authority.port_u16().unwrap_or(if is_https { 443 } else { 80 });
        if authority.host().is_empty() {
            return Err(invalid());
        }
        Ok(Self { is_https, host: authority.host().to_owned(), port })
    }

    /// The host without brackets, for resolvers and certificates.
    fn host_name(&self) -> &str {
        self.host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(&self.host)
    }

    /// Scheme, host and, if it is not the default, the port: the form of an entry in `egress`.
    fn url(&self) -> String {
        format!("{}://{}", if self.is_https { "https" } else { "http" }, self.authority())
    }

    fn authority(&self) -> String {
        let default_port = if self.is_https { 443 } else { 80 };
        if self.port == default_port { self.host.clone() } else { format!("{}:{}", self.host, self.port) }
    }
}

/// A guest can shorten the node's timeouts, but not extend them.
fn shorter_timeout(of_guest: Option<Duration>, of_node: Duration) -> Duration {
    of_guest.map_or(of_node, |own| own.min(of_node))
}

/// The path and query of a request line, where an empty path is `/` (RFC 9112, section 3.2.1).
fn path_for_request_line(uri: &Uri) -> Result<PathAndQuery, EgressError> {
    let Some(path) = uri.path_and_query() else { return Ok(PathAndQuery::from_static("/")) };
    match path.as_str() {
        // Also that of an empty path, which would be missing in the request line.
        "/" => Ok(PathAndQuery::from_static("/")),
        query if query.starts_with('?') => PathAndQuery::try_from(format!("/{query}"))
            .map_err(|_| EgressError::new(HttpError::HttpRequestUriInvalid, "its query is invalid")),
        _ => Ok(path.clone()),
    }
}

/// The request in origin form (RFC 9112): a path without a host, and a `Host` header that names the real destination.
fn into_origin_form(request: Request<WasiBody>, target: &EgressTarget) -> Result<Request<WasiBody>, EgressError> {
    let (mut head, body) = request.into_parts();
    let path = path_for_request_line(&head.uri)?;
    let host = HeaderValue::try_from(target.authority())
        .map_err(|_| EgressError::new(HttpError::HttpRequestUriInvalid, "its host is not a valid header value"))?;
    head.headers.insert(HOST, host);
    head.uri = Uri::from(path);
    Ok(Request::from_parts(head, body))
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Empty};
    use onrush_types::{ArtifactRef, Digest, RuntimeKind};

    use super::*;

    fn function_egress(egress: &[&str]) -> Arc<FunctionEgress> {
        let artifact = ArtifactRef { digest: Digest([1; 32]), size: 1 };
        let spec = FunctionSpec {
            egress: egress.iter().map(ToString::to_string).collect(),
            ..FunctionSpec::new(RuntimeKind::Wasm, artifact)
        };
        FunctionEgress::new(&spec, &EgressClient::new(EgressConfig::default()).unwrap(), None).unwrap()
    }

    fn request(method: &str, uri: &str) -> Request<WasiBody> {
        let body = Empty::new().map_err(|never| match never {}).boxed_unsync();
        Request::builder().method(method).uri(uri).header(HOST, "forged.example").body(body).unwrap()
    }

    #[tokio::test]
    async fn a_forbidden_request_is_refused_before_its_host_is_resolved() {
        let egress = function_egress(&["https://a.example", "http://localhost:*"]);
        for (method, uri, sent_before, expected) in [
            ("GET", "https://b.example/", 0, "does not list https://b.example"),
            ("GET", "http://a.example/", 0, "does not list http://a.example"),
            ("GET", "https://a.example:8443/", 0, "does not list https://a.example:8443"),
            ("GET", "https://a.example@b.example/", 0, "a user"),
            ("GET", "https://a.example/", 64, "at most 64"),
            ("CONNECT", "https://a.example/", 0, "CONNECT is not supported"),
            ("GET", "http://localhost:1/", 0, "is this machine itself"),
            ("GET", "/path", 0, "no host"),
        ] {
            let sent = egress.clone().send(request(method, uri), RequestOptions::default(), sent_before).await;
            let error = sent.map(drop).unwrap_err();
            assert!(error.reason.contains(expected), "{method} {uri}: {error:?}");
        }
    }

    #[test]
    fn an_empty_path_is_sent_as_a_slash() {
        for (path, expected) in [("", "/"), ("?x=1", "/?x=1"), ("/", "/"), ("/a", "/a")] {
            // As wasmtime builds it from the parts that a guest sets.
            let uri = Uri::builder().scheme("http").authority("a.example").path_and_query(path).build().unwrap();
            let mut request = request("GET", "http://a.example");
            *request.uri_mut() = uri;
            let target = EgressTarget::from_uri(request.uri()).unwrap();
            assert_eq!(into_origin_form(request, &target).unwrap().uri().to_string(), expected, "{path:?}");
        }
    }

    #[test]
    fn the_host_header_names_the_real_destination() {
        for (uri, host) in [
            ("http://a.example/x?y", "a.example"),
            ("http://a.example:80/x?y", "a.example"),
            ("http://a.example:81/x?y", "a.example:81"),
            ("https://[::1]:444/x?y", "[::1]:444"),
        ] {
            let request = request("GET", uri);
            let target = EgressTarget::from_uri(request.uri()).unwrap();
            let request = into_origin_form(request, &target).unwrap();
            assert_eq!(request.uri().to_string(), "/x?y");
            assert_eq!(request.headers()[HOST], host);
        }
    }
}
