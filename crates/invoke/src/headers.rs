//! The headers of calls: which of them pass between clients and functions, and what functions learn about their
//! clients. The gateway and the API apply the same rules.

mod credentials; // which headers say who a client is
pub mod depth; // how many calls have led to a call
mod forwarded; // what the platform adds to requests

use std::borrow::Cow;

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{
        ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, EXPECT, HOST, TE, TRANSFER_ENCODING,
        UPGRADE,
    },
    uri::Scheme,
};

pub use self::{
    credentials::is_credential_header,
    forwarded::{CLIENT_ADDRESS, ForwardedRequest, append_via},
};

/// Reply header with the id of the call.
pub const INVOCATION: HeaderName = HeaderName::from_static("x-onrush-invocation");
/// Reply header with the name of the node that ran the call.
pub const NODE: HeaderName = HeaderName::from_static("x-onrush-node");
/// Reply header of errors: `platform` or `function`.
pub const ERROR_ORIGIN: HeaderName = HeaderName::from_static("x-onrush-error-origin");
/// Request header of asynchronous calls: 1 for the first attempt. Workers let calls without it go first.
pub const ATTEMPT: HeaderName = HeaderName::from_static("x-onrush-attempt");
/// Request header of synchronous calls for which an asynchronous attempt waits, directly or through other calls.
pub const IN_ATTEMPT: HeaderName = HeaderName::from_static("x-onrush-in-attempt");
/// Request header of synchronous calls from another function: its name. Such calls get a permit on a full node.
pub const CALLER: HeaderName = HeaderName::from_static("x-onrush-caller");
/// Request header from a gateway to a worker, which removes it: the gateway counts the call as failed if its client's
/// own timeout passes.
pub const CLIENT_TIMEOUT: HeaderName = HeaderName::from_static("x-onrush-client-timeout");

const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// Whether a call is an asynchronous attempt, or one waits for it. Such a call is cancelled when its caller goes away,
/// because a retry must not run beside it.
pub fn is_in_attempt(headers: &HeaderMap) -> bool {
    headers.contains_key(ATTEMPT) || headers.contains_key(IN_ATTEMPT)
}

/// All cookies of a request, as `name=value`. Values may have any bytes.
pub fn split_cookies(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let fields = headers.get_all(COOKIE).iter();
    fields.flat_map(|field| field.as_bytes().split(|byte| *byte == b';')).map(<[u8]>::trim_ascii)
}

/// Turns the headers of a client's request into those that its function sees. Returns the scheme that the client used.
///
/// Hop-by-hop headers end here, clients cannot set the platform's own headers, and only trusted proxies can set
/// forwarding headers. `Host` is left to the caller, because functions read the host from the URI.
pub fn rewrite_request_headers(headers: &mut HeaderMap, request: &ForwardedRequest<'_>) -> Scheme {
    remove_request_headers(headers, request.reported_client.is_some());
    join_cookies(headers);
    forwarded::set_headers(headers, request)
}

/// Leaves what the function sees of a direct client's own headers, and adds only the prefix that was removed from the
/// path.
pub fn keep_client_headers(headers: &mut HeaderMap, removed_prefix: Option<&HeaderValue>) {
    remove_request_headers(headers, false);
    join_cookies(headers);
    if let Some(prefix) = removed_prefix {
        headers.insert(forwarded::FORWARDED_PREFIX, prefix.clone());
    }
}

/// Whether the platform may add this header to a request, or change it, after [`keep_client_headers`].
pub fn is_added_header(name: &HeaderName) -> bool {
    let name = name.as_str();
    matches!(name, "via" | "traceparent" | "tracestate") || name.starts_with("x-forwarded-") || is_platform_header(name)
}

/// Whether a browser loads a page.
pub fn is_navigation(headers: &HeaderMap) -> bool {
    const JAVA_DEFAULT: &[u8] = b"text/html, image/gif, image/jpeg,";
    let accept = headers.get(ACCEPT).map_or(&[][..], HeaderValue::as_bytes);
    let prefers_html = accept.starts_with(b"text/html") && !accept.starts_with(JAVA_DEFAULT);
    prefers_html || headers.get(FETCH_MODE).is_some_and(|mode| mode == "navigate")
}

/// Removes hop-by-hop headers, and those that only the platform may set, from a function's reply.
pub fn remove_reply_headers(headers: &mut HeaderMap) {
    remove_headers(headers, is_platform_header);
}

fn remove_request_headers(headers: &mut HeaderMap, is_from_trusted_proxy: bool) {
    remove_headers(headers, |name| {
        // To servers that turn headers into variables, `x_real_ip` is `x-real-ip`. Trusted proxies pass it on as the
        // client sent it.
        let has_underscore = name.contains('_');
        let name = if has_underscore { Cow::Owned(name.replace('_', "-")) } else { Cow::Borrowed(name) };
        let is_set_by_proxies = name == "forwarded" || name.starts_with("x-forwarded-") || name == "x-real-ip";
        is_platform_header(&name) || (is_set_by_proxies && (has_underscore || !is_from_trusted_proxy))
    });
    // The server has answered it already.
    headers.remove(EXPECT);
}

/// With these headers, gateways and the filters of routes tell runtimes how to call a function.
fn is_platform_header(name: &str) -> bool {
    name.starts_with("x-onrush-")
}

/// Joins the fields into which clients divide their cookies over HTTP/2 (RFC 9113, section 8.2.3). Servers for
/// HTTP/1.1 expect one field, and take a second one for a part of the last cookie or ignore it.
fn join_cookies(headers: &mut HeaderMap) {
    if headers.get_all(COOKIE).iter().nth(1).is_none() {
        return;
    }
    let fields: Vec<_> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if let Ok(joined) = HeaderValue::from_maybe_shared(Bytes::from(fields.join(&b"; "[..]))) {
        headers.insert(COOKIE, joined);
    }
}

/// Removes hop-by-hop headers, those that `Connection` lists, and those for which `also` returns true.
fn remove_headers(headers: &mut HeaderMap, also: impl Fn(&str) -> bool) {
    let mut removed: Vec<HeaderName> = Vec::new();
    for value in headers.get_all(CONNECTION) {
        let names = value.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        removed.extend(names.filter_map(|name| HeaderName::from_bytes(name).ok()).filter(may_be_listed));
    }
    removed.extend(headers.keys().filter(|name| is_hop_by_hop(name) || also(name.as_str())).cloned());
    for name in removed {
        headers.remove(name);
    }
}

/// Whether a client may have a header removed by listing it in `Connection`. Not those on which the framing or a
/// decision of later hops depends (RFC 9110, section 7.6.1).
fn may_be_listed(name: &HeaderName) -> bool {
    // `keep-alive` and `close` are options of `Connection`, not headers.
    ![CONTENT_LENGTH, CONTENT_TYPE, AUTHORIZATION, COOKIE, HOST].contains(name)
}

fn is_hop_by_hop(name: &HeaderName) -> bool {
    [CONNECTION, TE, TRANSFER_ENCODING, UPGRADE].contains(name)
        || matches!(
            name.as_str(),
            "keep-alive" | "proxy-connection" | "proxy-authenticate" | "proxy-authorization" | "http2-settings"
        )
}

#[cfg(test)]
mod tests;
