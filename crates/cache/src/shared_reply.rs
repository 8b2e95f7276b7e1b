//! One reply for several calls. Each call gets it in its own form: complete, a range, without a body (`HEAD`), or as a
//! `304`.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use onrush_invoke::{Body, LoadReport, Reply, headers::is_added_header};

use crate::{
    broadcast_body::BroadcastBody,
    byte_range::{select_range, wants_range},
    cache_status::CacheStatus,
    cacheability::ReplyHead,
    cached_buffer::CachedBuffer,
    conditional::{is_conditional, is_not_modified},
    validity::Validity,
    vary::requests_match,
};

/// The parts of a request that the form of its reply depends on.
#[derive(Debug, Clone)]
pub(crate) struct RequestHead {
    pub(crate) method: Method,
    pub(crate) headers: HeaderMap,
}

impl RequestHead {
    pub(crate) fn new<B>(request: &http::Request<B>) -> Self {
        Self { method: request.method().clone(), headers: request.headers().clone() }
    }
}

pub(crate) enum ReplyContent {
    Complete(Bytes),
    Stored(Arc<CachedBuffer>),
    Streaming(Arc<BroadcastBody>),
}

/// The result of one execution, for all calls that share it.
pub(crate) struct SharedReply {
    pub(crate) head: Arc<ReplyHead>,
    pub(crate) content: ReplyContent,
    pub(crate) node: Arc<str>,
    /// The leader's request. Other calls may have the reply if theirs matches it in the headers of `Vary`.
    pub(crate) request: Arc<RequestHead>,
    /// Set for a stored reply.
    pub(crate) age: Option<Duration>,
    pub(crate) cache_status: CacheStatus,
    pub(crate) validity: Validity,
    /// Whether the cache answers further calls with it, without asking the function.
    pub(crate) is_reusable: bool,
}

impl SharedReply {
    /// `arrived_at` is the position of the purges when the request arrived.
    pub(crate) fn is_for(&self, request: &HeaderMap, arrived_at: u64) -> bool {
        self.head.shareable_vary().is_some_and(|names| requests_match(names, &self.request.headers, request))
            && !self.validity.was_purged_at(arrived_at)
    }

    pub(crate) fn varies_by_added_header(&self) -> bool {
        self.head.shareable_vary().is_some_and(|names| names.iter().any(is_added_header))
    }

    /// The reply in the form that a request with this method and these headers asks for.
    pub(crate) fn to_reply(
        &self,
        method: &Method,
        request: &HeaderMap,
        cache_status: CacheStatus,
        load: LoadReport,
    ) -> Reply {
        let body = match &self.content {
            ReplyContent::Complete(bytes) => Body::whole(bytes.clone()),
            ReplyContent::Stored(buffer) => buffer.to_body(),
            ReplyContent::Streaming(body) => Body::stream(body.subscribe()),
        };
        let mut headers = self.head.headers.clone();
        if let Some(age) = self.age {
            headers.insert(header::AGE, HeaderValue::from(age.as_secs()));
        }
        let response = new_response(self.head.status, headers, body);
        Reply { response: adapt_response(method, request, response, cache_status), node: self.node.clone(), load }
    }
}

pub(crate) fn new_response(status: StatusCode, headers: HeaderMap, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

/// Brings a complete response into the form that a request asks for: evaluates its conditions and its range, removes
/// the body for `HEAD`, and adds `Cache-Status`.
pub(crate) fn adapt_response(
    method: &Method,
    request: &HeaderMap,
    response: Response<Body>,
    cache_status: CacheStatus,
) -> Response<Body> {
    let (parts, mut body) = response.into_parts();
    let mut status = parts.status;
    let mut headers = parts.headers;
    if is_conditional(request) && is_not_modified(method, request, status, &headers) {
        status = StatusCode::NOT_MODIFIED;
        headers = not_modified_headers(&headers);
        body = Body::empty();
    } else if *method == Method::HEAD {
        let length = http_body::Body::size_hint(&body).exact();
        if let Some(length) = length.filter(|_| !headers.contains_key(header::CONTENT_LENGTH)) {
            headers.insert(header::CONTENT_LENGTH, HeaderValue::from(length));
        }
        body = Body::empty();
    }
    let mut response = new_response(status, headers, body);
    if wants_range(method, request) {
        response = select_range(request, response);
    }
    cache_status.write_to(response.headers_mut());
    response
}

/// The headers that a `304` repeats (RFC 9110, 15.4.5).
fn not_modified_headers(headers: &HeaderMap) -> HeaderMap {
    const REPEATED: [HeaderName; 9] = [
        header::CACHE_CONTROL,
        header::CONTENT_LOCATION,
        header::DATE,
        header::ETAG,
        header::EXPIRES,
        header::LAST_MODIFIED,
        header::VARY,
        header::AGE,
        header::CACHE_STATUS,
    ];
    let mut repeated = HeaderMap::with_capacity(REPEATED.len() + 1);
    for name in REPEATED {
        for value in headers.get_all(&name) {
            repeated.append(name.clone(), value.clone());
        }
    }
    repeated
}
