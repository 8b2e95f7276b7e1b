//! Connections that change their protocol, such as WebSockets. See [`UPGRADE`](onrush_invoke::UPGRADE).

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Bytes, BytesMut};
use http::{
    HeaderValue, Request, Response,
    header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING, UPGRADE},
};
use http_body::Frame;
use http_body_util::BodyExt as _;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use onrush_invoke::{Body, BodyError, GuardedBody, InvokeError};
use onrush_types::Code;
use tokio::io::{AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio_util::task::AbortOnDropHandle;

use crate::http_client::ResponseBody;

type UpgradedConnection = TokioIo<Upgraded>;

/// Converts a request to an HTTP upgrade. Also returns what the client sends after the upgrade.
pub(super) fn to_upgrade_request(request: Request<Body>, protocol: HeaderValue) -> (Request<Body>, Body) {
    let (mut parts, from_client) = request.into_parts();
    // The request has no body. If it announced one, the server would read the following bytes as that body.
    parts.headers.remove(CONTENT_LENGTH);
    parts.headers.remove(TRANSFER_ENCODING);
    parts.headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    parts.headers.insert(UPGRADE, protocol);
    (Request::from_parts(parts, Body::empty()), from_client)
}

/// Connects the client with the server, until the server closes the connection or the response is dropped.
pub(super) async fn connect<G: Send + 'static>(
    mut response: Response<ResponseBody>,
    from_client: Body,
    guard: G,
) -> Result<Response<Body>, InvokeError> {
    let failed =
        |error| InvokeError::function(Code::FunctionFailed, format!("the function's server broke off: {error}"));
    let connection = hyper::upgrade::on(&mut response).await.map_err(failed)?;
    let (reader, writer) = tokio::io::split(TokioIo::new(connection));
    let sending = AbortOnDropHandle::new(tokio::spawn(send_to_server(from_client, writer)));
    let from_server = Body::stream(UpgradedBody { reader, buffer: BytesMut::new() });
    Ok(response.map(|_| Body::stream(GuardedBody::new(from_server, (guard, sending)))))
}

async fn send_to_server(mut from_client: Body, mut writer: WriteHalf<UpgradedConnection>) {
    while let Some(Ok(frame)) = from_client.frame().await {
        let Ok(data) = frame.into_data() else { continue };
        if writer.write_all(&data).await.is_err() || writer.flush().await.is_err() {
            return;
        }
    }
    // Fails if the server has closed the connection, which the reader reports.
    writer.shutdown().await.ok();
}

/// What the server sends, as a body.
struct UpgradedBody {
    reader: ReadHalf<UpgradedConnection>,
    buffer: BytesMut,
}

impl http_body::Body for UpgradedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let Self { reader, buffer } = &mut *self;
        let read = ready!(tokio_util::io::poll_read_buf(Pin::new(reader), cx, buffer));
        Poll::Ready(match read {
            Ok(0) => None,
            Ok(_) => Some(Ok(Frame::data(buffer.split().freeze()))),
            Err(error) => Some(Err(BodyError::new(Code::FunctionFailed, format!("the connection broke off: {error}")))),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_request_announces_no_body() {
        let request = Request::get("/").header(CONTENT_LENGTH, "37").header(TRANSFER_ENCODING, "chunked");
        let protocol = HeaderValue::from_static("websocket");
        let (request, _from_client) = to_upgrade_request(request.body(Body::empty()).unwrap(), protocol);
        let mut names: Vec<_> = request.headers().keys().map(http::HeaderName::as_str).collect();
        names.sort_unstable();
        assert_eq!(names, ["connection", "upgrade"]);
    }
}
