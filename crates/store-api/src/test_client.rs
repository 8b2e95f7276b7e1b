//! Requests of tests, written as text.

use http::{HeaderMap, HeaderName, HeaderValue, Request};
use onrush_invoke::Body;

/// One `name: value` in each line.
pub(crate) fn headers(fields: &str) -> HeaderMap {
    let parse = |field: &str| {
        let (name, value) = field.split_once(": ").unwrap();
        (name.parse::<HeaderName>().unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap())
    };
    fields.lines().map(parse).collect()
}

/// `line` is `METHOD PATH`.
pub(crate) fn request(line: &str, fields: &str, body: &str) -> Request<Body> {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path).body(Body::whole(body.to_owned())).unwrap();
    *request.headers_mut() = headers(fields);
    request
}
