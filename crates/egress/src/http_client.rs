//! The HTTP client for a node's own requests. It speaks HTTP/1.1 and follows no redirects.

use std::{error::Error, net::IpAddr, time::Duration};

use bytes::Bytes;
use http::{Request, Uri, uri::Scheme};
use http_body_util::{BodyExt as _, combinators::UnsyncBoxBody};
use hyper::body::Body;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::{
        legacy::{
            Client, ResponseFuture,
            connect::{HttpConnector, proxy::Tunnel},
        },
        proxy::matcher::Matcher,
    },
    rt::{TokioExecutor, TokioIo},
};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tower::{BoxError, ServiceExt as _, service_fn, util::BoxCloneSyncService};

use crate::{HostConnector, ProxyUrl};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

type BoxedConnector = BoxCloneSyncService<Uri, TokioIo<TcpStream>, BoxError>;
type BoxedBody = UnsyncBoxBody<Bytes, BoxError>;

/// Sends requests. Their bodies are boxed, because hyper's client is compiled again for each type of body.
#[derive(Debug, Clone)]
pub struct HttpClient(Client<HttpsConnector<BoxedConnector>, BoxedBody>);

impl HttpClient {
    /// Resolves when the head of the response has arrived.
    pub fn request<B>(&self, request: Request<B>) -> ResponseFuture
    where
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        self.request_boxed(request.map(|body| body.map_err(Into::into).boxed_unsync()))
    }

    /// Not generic, so that hyper's client is compiled in this crate and not in each caller's.
    fn request_boxed(&self, request: Request<BoxedBody>) -> ResponseFuture {
        self.0.request(request)
    }
}

/// How a client reaches hosts.
#[derive(Clone)]
pub enum Transport {
    /// For a service in the settings: through its proxy, or directly without one. Only these connections are reused.
    Configured(Option<ProxyUrl>),
    /// Through the proxy in `HTTPS_PROXY`, for `https` URLs of other machines that are not in `NO_PROXY`.
    Environment,
    /// For URLs that users choose: only to addresses that functions may reach, and never through a proxy.
    Restricted(HostConnector),
}

impl Transport {
    /// Builds a client. `tls` applies to `https` URLs.
    pub fn into_client(self, tls: ClientConfig) -> HttpClient {
        let mut builder = Client::builder(TokioExecutor::new());
        if !matches!(self, Self::Configured(_)) {
            builder.pool_max_idle_per_host(0);
        }
        let connector = BoxCloneSyncService::new(service_fn(move |url| self.clone().connect(url)));
        HttpClient(builder.build(HttpsConnector::from((connector, tls))))
    }

    async fn connect(self, url: Uri) -> Result<TokioIo<TcpStream>, BoxError> {
        let (host, port) = host_and_port(&url);
        let proxy = match self {
            Self::Restricted(connector) => return Ok(TokioIo::new(connector.connect(host, port).await?)),
            Self::Configured(proxy) => proxy.and_then(|proxy| proxy.matcher().intercept(&url)),
            Self::Environment if url.scheme() != Some(&Scheme::HTTPS) || is_loopback(host) => None,
            Self::Environment => Matcher::from_env().intercept(&url),
        };
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let Some(proxy) = proxy else { return Ok(tcp.oneshot(url).await?) };

        let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        // The tunnel would assume port 443 for `http` too.
        let target: Uri = format!("{}:{port}", url.host().unwrap_or_default()).parse()?;
        Ok(tunnel.oneshot(target).await.map_err(|error| format!("proxy {}: {}", proxy.uri(), root_cause(&error)))?)
    }
}

/// The host of a URL, without the brackets of an IPv6 address, and its port or that of its scheme.
pub fn host_and_port(url: &Uri) -> (&str, u16) {
    let default_port = if url.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 };
    (url.host().unwrap_or_default().trim_matches(['[', ']']), url.port_u16().unwrap_or(default_port))
}

/// Whether a host is this machine, without a DNS lookup.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// The innermost source of an error. The client's own errors only name the phase that failed.
pub fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, root_cause)
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;
    use crate::public_tls;

    /// Reads the head of a request, and sends a response with this status.
    async fn respond(stream: &mut TcpStream, status: &str) -> String {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            assert!(stream.read_buf(&mut head).await.unwrap() > 0);
        }
        stream.write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes()).await.unwrap();
        String::from_utf8(head).unwrap()
    }

    fn get(client: &HttpClient, url: &str) -> ResponseFuture {
        client.request(Request::get(url).body(String::new()).unwrap())
    }

    async fn start_proxy() -> (TcpListener, HttpClient) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = ProxyUrl::try_from(format!("http://me:p%40ss@{}", listener.local_addr().unwrap())).unwrap();
        (listener, Transport::Configured(Some(proxy)).into_client(public_tls(None).unwrap()))
    }

    #[tokio::test]
    async fn a_request_is_tunnelled_and_only_the_proxy_gets_its_password() {
        let (listener, client) = start_proxy().await;
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            (respond(&mut stream, "200 OK").await, respond(&mut stream, "204 No Content").await)
        };
        let (response, (connect, request)) = tokio::join!(get(&client, "http://s3.invalid/a"), serve);
        assert_eq!(response.unwrap().status(), 204);
        assert!(connect.starts_with("CONNECT s3.invalid:80 "), "{connect}");
        assert!(connect.contains("Proxy-Authorization: Basic bWU6cEBzcw==\r\n"), "{connect}");
        assert_eq!(request, "GET /a HTTP/1.1\r\nhost: s3.invalid\r\n\r\n");
    }

    #[tokio::test]
    async fn a_body_is_sent_with_its_length() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let client = Transport::Configured(None).into_client(public_tls(None).unwrap());
        let serve = async { respond(&mut listener.accept().await.unwrap().0, "204 No Content").await };
        let request = Request::put(url).body("hello\r\n\r\n".to_owned()).unwrap();
        let (response, request) = tokio::join!(client.request(request), serve);
        assert_eq!(response.unwrap().status(), 204);
        assert!(request.contains("content-length: 9\r\n"), "{request}");
    }

    #[tokio::test]
    async fn a_refusal_names_the_proxy_without_its_password() {
        let (listener, client) = start_proxy().await;
        let serve = async { respond(&mut listener.accept().await.unwrap().0, "407 Who").await };
        let (response, connect) = tokio::join!(get(&client, "https://[2001:db8::1]/"), serve);
        assert!(connect.starts_with("CONNECT [2001:db8::1]:443 "), "{connect}");
        let address = listener.local_addr().unwrap();
        let expected = format!("proxy http://{address}/: tunnel error: proxy authorization required");
        assert_eq!(root_cause(&response.unwrap_err()).to_string(), expected);
    }
}
