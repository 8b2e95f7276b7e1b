//! Calls that upgrade their connection to another protocol, such as WebSockets to functions that are HTTP servers.
//!
//! The rest of the platform handles them like other calls: what the client sends after the upgrade is the request's
//! body, and what the function sends is the reply's. See [`UPGRADE`].

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http::{
    HeaderValue, Method, StatusCode,
    header::{self, CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING},
};
use http_body::{Body as _, Frame};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use onrush_filters::ConcurrencyPermit;
use onrush_invoke::{Body, BodyError, Invocation, InvokeError, Reached, UPGRADE};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::mpsc,
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::{
    CallReply, CallReplyBody, CallTime, FunctionCall, add_platform_headers, credentials::Unauthorized, finish_reply,
    stream_limit, take_permit,
};
use crate::{call_log::CallLogEntry, client_connection::ClientConnection, gateway::Gateway, headers};

/// Maximum number of bytes that are read from the client at once.
const CHUNK_BYTES: usize = 16 << 10;

/// A request to upgrade the connection.
pub(super) struct UpgradeRequest {
    protocol: HeaderValue,
    connection: OnUpgrade,
}

impl UpgradeRequest {
    /// `None` for requests without an upgrade and for functions that do not accept any. Neither can a request with a
    /// body be upgraded, because the body is used for what follows the upgrade.
    pub(super) fn take_from(call: &mut FunctionCall<'_>) -> Option<Self> {
        // Removed in any case, because it would keep the connection open.
        let connection = call.parts.extensions.remove::<OnUpgrade>()?;
        if !call.target.accepts_upgrades || call.parts.method == Method::CONNECT || !call.body.is_end_stream() {
            return None;
        }
        Some(Self { protocol: call.upgrade.take()?.protocol, connection })
    }
}

/// Calls the function, and connects the client with it if it accepts the upgrade. The connection outlives the
/// function's timeout for as long as it is in use.
pub(super) async fn call_with_upgrade(
    gateway: &Gateway,
    client: &ClientConnection,
    call: Box<FunctionCall<'_>>,
    time: CallTime,
    upgrade: UpgradeRequest,
    log: &mut CallLogEntry,
) -> Result<CallReply, InvokeError> {
    let id = log.id();
    let FunctionCall { target, function_uri, mut parts, mut route, .. } = *call;
    let deadline = time.call_deadline;
    headers::rewrite_request(&mut parts, function_uri, client, log.client_address())?;
    if let Some(route) = &route {
        route.filters.shape(&mut parts);
    }
    // These headers do not describe the bytes after the upgrade.
    parts.headers.remove(CONTENT_LENGTH);
    parts.headers.remove(TRANSFER_ENCODING);
    parts.headers.insert(UPGRADE, upgrade.protocol.clone());
    let (to_function, client_bytes) = mpsc::channel(1);
    let request = http::Request::from_parts(parts, Body::stream(ClientBytes(client_bytes)));
    let invocation =
        Invocation { id, target: target.target, deadline, attempt: 1, sharing: None, event: None, request };
    log.set_reached(Reached::MaybeRan);
    let outcome = time.deadline.bound(gateway.invoke.invoke(invocation)).await;
    let mut reply = time.check_outcome(outcome)?;
    log.set_node(&reply.node);
    let permit = take_permit(&mut route);
    if reply.response.status() != StatusCode::SWITCHING_PROTOCOLS {
        let limit = stream_limit(gateway, target.streaming, time.deadline);
        let (head, body) = finish_reply(gateway, id, reply, false, route).await?;
        return Ok(CallReply { head, body: CallReplyBody::Http(body, limit), permit });
    }
    headers::remove_reply_headers(reply.response.headers_mut());
    let (mut head, from_function) = reply.response.into_parts();
    head.headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    head.headers.insert(header::UPGRADE, upgrade.protocol);
    add_platform_headers(&mut head, id, &reply.node);
    let unauthorized = Box::pin(std::future::pending());
    let connection = UpgradedConnection {
        client: upgrade.connection,
        to_function,
        from_function,
        deadline: deadline.instant(),
        idle_timeout: gateway.config.stream_idle_timeout,
        unauthorized,
    };
    Ok(CallReply { head, body: CallReplyBody::Upgraded(connection), permit })
}

/// The two sides of a connection whose upgrade was accepted.
pub(super) struct UpgradedConnection {
    client: OnUpgrade,
    to_function: mpsc::Sender<Bytes>,
    from_function: Body,
    /// Until then, the connection may be idle for any time.
    deadline: Instant,
    idle_timeout: Duration,
    pub(super) unauthorized: Unauthorized,
}

impl UpgradedConnection {
    /// Relays bytes in both directions until the function ends the connection, it is idle for too long, the
    /// client's credentials end, or this node drains. Holds the permit and the log entry of the call for as long.
    pub(super) async fn relay_bytes(
        self,
        drain: CancellationToken,
        _permit: Option<ConcurrencyPermit>,
        mut log: Box<CallLogEntry>,
    ) {
        let Self { client, to_function, mut from_function, deadline, idle_timeout, unauthorized } = self;
        let Ok(client) = client.await else { return };
        let (mut reader, mut writer) = tokio::io::split(TokioIo::new(client));
        let last_progress = Mutex::new(Instant::now());
        let upload = async {
            let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
            while reader.read_buf(&mut chunk).await.is_ok_and(|bytes| bytes > 0)
                && to_function.send(chunk.split().freeze()).await.is_ok()
            {
                *last_progress.lock() = Instant::now();
                chunk.reserve(CHUNK_BYTES);
            }
            // The client has closed its side; the function may still send.
            drop(to_function);
            std::future::pending::<()>().await
        };
        let download = async {
            while let Some(Ok(frame)) = std::future::poll_fn(|cx| Pin::new(&mut from_function).poll_frame(cx)).await {
                let Ok(data) = frame.into_data() else { continue };
                if writer.write_all(&data).await.is_err() || writer.flush().await.is_err() {
                    return;
                }
                log.add_response_bytes(data.len() as u64);
                *last_progress.lock() = Instant::now();
            }
            // The client may have disconnected already.
            writer.shutdown().await.ok();
        };
        let expiry = async {
            loop {
                let expires_at = deadline.max(*last_progress.lock() + idle_timeout);
                if Instant::now() >= expires_at {
                    return;
                }
                tokio::time::sleep_until(expires_at).await;
            }
        };
        tokio::select! {
            () = upload => {}
            () = download => {}
            () = expiry => {}
            () = unauthorized => {}
            () = drain.cancelled() => {}
        }
        // Either side may end an upgraded connection at any time.
        log.set_complete();
    }
}

/// What the client sends after the upgrade, as a request body.
struct ClientBytes(mpsc::Receiver<Bytes>);

impl http_body::Body for ClientBytes {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        self.0.poll_recv(cx).map(|chunk| chunk.map(|chunk| Ok(Frame::data(chunk))))
    }
}
