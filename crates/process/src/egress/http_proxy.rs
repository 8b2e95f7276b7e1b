//! The HTTP proxy of a sandbox: tunnels (`CONNECT`) and requests for `http://` URLs.

use std::{convert::Infallible, sync::Arc, time::Duration};

use http::{
    HeaderValue, Method, Request, Response, StatusCode, Uri,
    header::CONTENT_TYPE,
    uri::{Authority, Scheme},
};
use http_body_util::BodyExt as _;
use hyper::{
    body::Incoming,
    client::conn::http1::handshake,
    server::conn::http1,
    service::service_fn,
    upgrade::{OnUpgrade, on as upgrade_of},
};
use hyper_util::rt::TokioIo;
use onrush_invoke::{Body, BodyError};
use onrush_types::Code;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::{ConnectFailure, ProgramEgress, relay::relay};

/// Headers that are for the proxy and not for the host. hyper sets the framing of the forwarded request by itself.
const HOP_BY_HOP: [&str; 6] = ["connection", "keep-alive", "proxy-authorization", "proxy-connection", "te", "upgrade"];

/// One connection of a program to the proxy.
struct ProxyConnection {
    egress: Arc<ProgramEgress>,
    /// Set by a successful `CONNECT`, which is the last request of a connection.
    tunnel: Mutex<Option<Tunnel>>,
}

struct Tunnel {
    program: OnUpgrade,
    host: TcpStream,
}

/// Serves a connection of a program until it is closed.
pub(super) async fn serve(connection: TcpStream, egress: Arc<ProgramEgress>) {
    let idle_timeout = egress.config.egress_idle_timeout;
    let proxy = Arc::new(ProxyConnection { egress, tunnel: Mutex::new(None) });
    let service_proxy = Arc::clone(&proxy);
    let service = service_fn(move |request| {
        let proxy = Arc::clone(&service_proxy);
        async move { Ok::<_, Infallible>(proxy.answer(request).await) }
    });
    let mut http = http1::Builder::new();
    // Clients may keep their connections as long as they like; the number is limited.
    http.header_read_timeout(None::<Duration>);
    if http.serve_connection(TokioIo::new(connection), service).with_upgrades().await.is_err() {
        // The program sees the same error.
        return;
    }
    let tunnel = proxy.tunnel.lock().take();
    if let Some(Tunnel { program, host }) = tunnel
        && let Ok(program) = program.await
    {
        relay(TokioIo::new(program), host, idle_timeout).await;
    }
}

impl ProxyConnection {
    async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        let is_tunnel = *request.method() == Method::CONNECT;
        let is_plain = request.uri().scheme().is_none_or(|scheme| *scheme == Scheme::HTTP);
        // A client that does not know of the proxy names the host only in the header.
        let of_header = || Authority::try_from(request.headers().get(http::header::HOST)?.as_bytes()).ok();
        let Some(authority) = request.uri().authority().cloned().or_else(of_header).filter(|_| is_tunnel || is_plain)
        else {
            let text = "this is an HTTP proxy: use CONNECT, or request a URL that begins with http://";
            return text_response(StatusCode::BAD_REQUEST, text);
        };
        let host = authority.host().to_owned();
        let port = authority.port_u16().unwrap_or(if is_tunnel { 443 } else { 80 });
        let connection = match self.egress.connect(&host, port).await {
            Ok(connection) => connection,
            Err(ConnectFailure { is_refusal, reason }) => {
                let status = if is_refusal { StatusCode::FORBIDDEN } else { StatusCode::BAD_GATEWAY };
                return text_response(status, &format!("cannot connect to {host}:{port}: {reason}"));
            }
        };
        if is_tunnel {
            *self.tunnel.lock() = Some(Tunnel { program: upgrade_of(request), host: connection });
            return Response::new(Body::empty());
        }
        let forwarded = forward(request, connection).await;
        forwarded.unwrap_or_else(|error| text_response(StatusCode::BAD_GATEWAY, &format!("{host}:{port}: {error}")))
    }
}

/// Sends a request to its host, over a connection of its own.
async fn forward(mut request: Request<Incoming>, host: TcpStream) -> hyper::Result<Response<Body>> {
    for name in HOP_BY_HOP {
        request.headers_mut().remove(name);
    }
    *request.uri_mut() = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
    let (mut sender, connection) = handshake(TokioIo::new(host)).await?;
    // Ends with the response's body, whose reader gets the same error.
    tokio::spawn(connection);
    let response = sender.send_request(request).await?;
    let broken = |error| BodyError::new(Code::Unavailable, format!("the host's reply broke off: {error}"));
    Ok(response.map(|body| Body::stream(body.map_err(broken))))
}

fn text_response(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = Response::new(Body::whole(format!("{text}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
