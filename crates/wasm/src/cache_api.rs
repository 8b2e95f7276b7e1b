//! The node's side of `caches` in scripts (`crates/js/library/runtime/caches.js`). The query of a request is the name
//! of an entry.
//!
//! | method | request | response |
//! |---|---|---|
//! | `GET` | the headers to match | the stored response, which has an `Age`; else `504` |
//! | `PUT` | the response's headers and body, its status, and the request's headers with a prefix | `204` |
//! | `DELETE` | | `204` if there was an entry, else `504` |

use http::{HeaderMap, HeaderName, Method, Request, Response, StatusCode, Uri};
use onrush_cache::{FunctionCache, whole_body};
use wasmtime_wasi_http::WasiBody;

use crate::guest_state::is_state_request;

const STATUS_HEADER: &str = "x-onrush-status";
const REQUEST_HEADER_PREFIX: &str = "x-onrush-request-";

const MISS: StatusCode = StatusCode::GATEWAY_TIMEOUT;

pub(crate) fn is_cache_request(uri: &Uri) -> bool {
    is_state_request(uri) && uri.path() == "/v1/cache"
}

pub(crate) async fn answer(cache: &FunctionCache, request: Request<WasiBody>) -> Response<WasiBody> {
    let (head, body) = request.into_parts();
    let name = head.uri.query().unwrap_or_default();
    let status = match head.method {
        Method::GET => match cache.get(name, &head.headers) {
            Some(response) => return response.map(whole_body),
            None => MISS,
        },
        Method::PUT => match split_exchange(&head.headers, body) {
            Some((request, response)) => {
                cache.put(name, &request, response).await;
                StatusCode::NO_CONTENT
            }
            None => StatusCode::BAD_REQUEST,
        },
        Method::DELETE if cache.delete(name) => StatusCode::NO_CONTENT,
        Method::DELETE => MISS,
        _ => StatusCode::METHOD_NOT_ALLOWED,
    };

    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

/// The headers of the request, and the response, that a `PUT` contains.
fn split_exchange(headers: &HeaderMap, body: WasiBody) -> Option<(HeaderMap, Response<WasiBody>)> {
    let mut request = HeaderMap::new();
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_bytes(headers.get(STATUS_HEADER)?.as_bytes()).ok()?;
    for (name, value) in headers.iter().filter(|(name, _)| *name != STATUS_HEADER) {
        match name.as_str().strip_prefix(REQUEST_HEADER_PREFIX) {
            Some(name) => request.append(name.parse::<HeaderName>().ok()?, value.clone()),
            None => response.headers_mut().append(name, value.clone()),
        };
    }
    Some((request, response))
}
