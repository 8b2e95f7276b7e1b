//! `grpc-timeout`. When it has passed, the request is dropped as if its client had disconnected. A client's own
//! cancellation is not enough, because a broken link or a paused client never delivers it.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame};
use onrush_types::Code;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tonic::Status;

use crate::{ApiError, error::is_grpc};

/// The time for which the client of a gRPC request waits. An invalid value is ignored.
pub(crate) fn read_timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout").filter(|_| is_grpc(headers))?.to_str().ok()?;
    let (amount, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_hours(1),
        "M" => Duration::from_mins(1),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(amount.parse().ok()?)
}

/// The reply, or `DEADLINE_EXCEEDED` in place of what it still lacks after `timeout`.
pub(crate) async fn reply_within(timeout: Duration, reply: impl Future<Output = Response>) -> Response {
    let Some(deadline) = Instant::now().checked_add(timeout) else { return reply.await };
    match timeout_at(deadline, reply).await {
        Ok(reply) if reply.body().is_end_stream() => reply,
        Ok(reply) => {
            reply.map(|body| Body::new(BodyUntil { rest: Some(body), expiry: Box::pin(sleep_until(deadline)) }))
        }
        Err(_) => expired().into_http(),
    }
}

fn expired() -> Status {
    ApiError::new(Code::DeadlineExceeded, "the client's deadline has passed; the request may have taken effect").into()
}

struct BodyUntil {
    /// None after the status.
    rest: Option<Body>,
    expiry: Pin<Box<Sleep>>,
}

impl HttpBody for BodyUntil {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self { rest, expiry } = &mut *self;
        let Some(body) = rest else { return Poll::Ready(None) };
        let frame = if expiry.as_mut().poll(cx).is_ready() {
            let mut trailers = HeaderMap::new();
            Some(expired().add_header(&mut trailers).map(|()| Frame::trailers(trailers)).map_err(axum::Error::new))
        } else {
            ready!(Pin::new(body).poll_frame(cx))
        };
        if !matches!(&frame, Some(Ok(frame)) if frame.is_data()) {
            *rest = None;
        }
        Poll::Ready(frame)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use http_body_util::BodyExt as _;
    use onrush_proto::Message as _;
    use tonic_health::pb::HealthCheckRequest;
    use tower::ServiceExt as _;

    use super::*;
    use crate::testing::bench;

    fn request(timeout: &str, body: Body) -> http::Request<Body> {
        let request = http::Request::post("/grpc.health.v1.Health/Watch").header("content-type", "application/grpc");
        request.header("grpc-timeout", timeout).body(body).unwrap()
    }

    #[test]
    fn a_timeout_has_a_number_and_a_unit() {
        let read = |text| read_timeout(request(text, Body::empty()).headers()).map(|timeout| timeout.as_millis());
        let valid = ["1H", "2M", "3S", "4m", "5000u", "6000000n"].map(read);
        assert_eq!(valid, [3_600_000, 120_000, 3_000, 4, 5, 6].map(Some));
        assert_eq!(["", "S", "1", "1s", "-1S", "99999999999999999999H"].map(read), [None; 6]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reply_that_has_not_begun_ends_at_the_deadline() {
        let reply = reply_within(Duration::from_secs(1), pending()).await;
        assert_eq!(Status::from_header_map(reply.headers()).unwrap().code(), tonic::Code::DeadlineExceeded);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_at_the_deadline_although_its_client_does_not_cancel_it() {
        // A message without fields is only the five bytes of its frame.
        let message = [vec![0; 5], HealthCheckRequest::default().encode_to_vec()].concat();
        let reply = bench().api.router().unwrap().oneshot(request("200m", message.into())).await.unwrap();
        let body = tokio::time::timeout(Duration::from_secs(1), reply.into_body().collect()).await;
        let body = body.expect("the stream outlives its deadline").unwrap();
        assert_eq!(Status::from_header_map(body.trailers().unwrap()).unwrap().code(), tonic::Code::DeadlineExceeded);
        assert!(!body.to_bytes().is_empty());
    }
}
