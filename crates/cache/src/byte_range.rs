//! Answers `Range` from a complete reply (RFC 9110, section 14).

use std::{
    ops::Range,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError, entity_tags, parse_byte_range};
use onrush_types::Code;

/// Whether a request asks for a part of the reply.
pub(crate) fn wants_range(method: &Method, request: &HeaderMap) -> bool {
    *method == Method::GET && request.contains_key(header::RANGE)
}

/// Whether the request's range is known to begin within the first `bytes` of the reply.
pub(crate) fn begins_within(request: &HeaderMap, bytes: u64) -> bool {
    read_range(request, u64::MAX).is_some_and(|range| range.start < bytes)
}

/// The length of a reply's body, if it is known before the body is read.
pub(crate) fn known_length(headers: &HeaderMap, body: &Body) -> Option<u64> {
    body.size_hint().exact().or_else(|| headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok())
}

/// The part of a response that the request asks for. The response stays whole if it has another status than 200, an
/// unknown length or another validator than `If-Range`, or if the request has several ranges.
pub(crate) fn select_range(request: &HeaderMap, response: Response<Body>) -> Response<Body> {
    let applies = response.status() == StatusCode::OK && holds_if_range(request, response.headers());
    let Some(length) = known_length(response.headers(), response.body()).filter(|_| applies) else { return response };
    let Some(range) = read_range(request, length) else { return response };

    let (mut head, body) = response.into_parts();
    let (content_range, body) = if range.is_empty() {
        head.status = StatusCode::RANGE_NOT_SATISFIABLE;
        head.headers.clear();
        (format!("bytes */{length}"), Body::empty())
    } else {
        head.status = StatusCode::PARTIAL_CONTENT;
        head.headers.insert(header::CONTENT_LENGTH, HeaderValue::from(range.end - range.start));
        (format!("bytes {}-{}/{length}", range.start, range.end - 1), slice_body(body, range))
    };
    if let Ok(value) = HeaderValue::try_from(content_range) {
        head.headers.insert(header::CONTENT_RANGE, value);
    }
    Response::from_parts(head, body)
}

fn read_range(request: &HeaderMap, length: u64) -> Option<Range<u64>> {
    let mut values = request.get_all(header::RANGE).iter();
    let only = values.next().filter(|_| values.next().is_none())?;
    parse_byte_range(only.to_str().ok()?, length)
}

fn holds_if_range(request: &HeaderMap, reply: &HeaderMap) -> bool {
    entity_tags::holds_if_range(
        request,
        [header::ETAG, header::LAST_MODIFIED].map(|name| reply.get(name)?.to_str().ok()),
    )
}

fn slice_body(body: Body, range: Range<u64>) -> Body {
    match body.as_whole() {
        Some(bytes) => Body::whole(bytes.slice(range.start as usize..range.end as usize)),
        None => Body::stream(SlicedBody { body, skip: range.start, rest: range.end - range.start }),
    }
}

struct SlicedBody {
    body: Body,
    skip: u64,
    rest: u64,
}

impl HttpBody for SlicedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        while self.rest > 0 {
            let frame = ready!(Pin::new(&mut self.body).poll_frame(cx)).transpose()?;
            let Some(chunk) = frame.and_then(|frame| frame.into_data().ok()) else {
                let message = "the reply's body is shorter than its Content-Length";
                return Poll::Ready(Some(Err(BodyError::new(Code::FunctionFailed, message))));
            };
            let start = self.skip.min(chunk.len() as u64);
            let end = (start + self.rest).min(chunk.len() as u64);
            self.skip -= start;
            self.rest -= end - start;
            if start < end {
                return Poll::Ready(Some(Ok(Frame::data(chunk.slice(start as usize..end as usize)))));
            }
        }
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        self.rest == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest)
    }
}
