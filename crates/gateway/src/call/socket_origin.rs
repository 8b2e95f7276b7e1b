//! Browsers let any page open a WebSocket with the user's cookies, and CORS does not apply to it.

use http::{
    HeaderValue,
    header::{AUTHORIZATION, COOKIE, ORIGIN},
    request::Parts,
    uri::{Authority, Scheme},
};
use onrush_invoke::InvokeError;
use onrush_types::Code;

use super::FunctionCall;
use crate::{call_log::CallLogEntry, client_connection::ClientConnection, headers};

/// Refuses a WebSocket that a page of another origin opens with the user's credentials, unless `cors` lists it.
pub(super) fn check_socket_origin(
    client: &ClientConnection,
    call: &FunctionCall<'_>,
    log: &CallLogEntry,
) -> Result<(), InvokeError> {
    let request = &call.parts.headers;
    if !call.wants_websocket() {
        return Ok(());
    }
    // Browsers also repeat the password of HTTP authentication, but never a bearer token.
    let is_bearer = |value: &HeaderValue| value.as_bytes().to_ascii_lowercase().starts_with(b"bearer ");
    if !request.contains_key(COOKIE) && request.get(AUTHORIZATION).is_none_or(is_bearer) {
        return Ok(());
    }

    let mut head = call.parts.clone();
    headers::rewrite_request(&mut head, call.function_uri.clone(), client, log.client_address())?;
    for origin in request.get_all(ORIGIN) {
        let origin = String::from_utf8_lossy(origin.as_bytes()).to_ascii_lowercase();
        let is_listed = call.route.as_ref().is_some_and(|route| route.filters.lists_origin(&origin));
        if !is_listed && !is_own_origin(&origin, &head) {
            let message = format!(
                "a WebSocket with cookies must come from this site's own origin; to allow {origin:?}, give its route \
                 the filter {{ use = \"cors\", origins = [{origin:?}] }}"
            );
            return Err(InvokeError::refused(Code::Forbidden, message));
        }
    }
    Ok(())
}

/// `head` is the request as the function sees it. A request in plain text may have passed a proxy that ends TLS, so
/// it also matches an origin with TLS.
fn is_own_origin(origin: &str, head: &Parts) -> bool {
    let (host, default_port) = match origin.split_once("://") {
        Some(("https", host)) => (host, 443),
        Some(("http", host)) if head.uri.scheme() != Some(&Scheme::HTTPS) => (host, 80),
        _ => return false,
    };
    let own = head.headers.get("x-forwarded-host").and_then(|hosts| hosts.to_str().ok()?.split(',').next());
    let locate = |host: &str| {
        let authority = host.trim().parse::<Authority>().ok()?;
        Some((authority.host().to_ascii_lowercase(), authority.port_u16().unwrap_or(default_port)))
    };
    own.and_then(locate).is_some_and(|own| Some(own) == locate(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_the_sites_own_with_the_same_host_and_port_and_no_weaker_scheme() {
        for (origin, scheme, host, expected) in [
            ("https://shop.test", "https", "Shop.test:443", true),
            ("https://shop.test", "http", "shop.test, inner.test", true),
            ("http://[::1]:8080", "http", "[::1]:8080", true),
            ("http://shop.test", "https", "shop.test", false),
            ("https://shop.test:8443", "https", "shop.test", false),
            ("https://pr-5.shop.test", "https", "shop.test", false),
            ("null", "https", "shop.test", false),
        ] {
            let request = http::Request::get(format!("{scheme}://node/")).header("x-forwarded-host", host);
            assert_eq!(is_own_origin(origin, &request.body(()).unwrap().into_parts().0), expected, "{origin} {host}");
        }
    }
}
