//! The headers that tell a function about its client and about the proxies between them.

use std::net::IpAddr;

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Version,
    header::VIA,
    uri::{Authority, Scheme},
};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
pub(super) const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// Request header with the client's address, if trusted proxies report it. The first address in `x-forwarded-for` may
/// be one that the client has made up.
pub const CLIENT_ADDRESS: HeaderName = HeaderName::from_static("x-onrush-client-address");

/// The headers that a request usually gets: five `x-forwarded-*` and `via`.
const ADDED_HEADERS: usize = 6;

/// What a function learns about the request that its client sent.
#[derive(Debug, Clone, Copy)]
pub struct ForwardedRequest<'a> {
    /// The address at the other end of the connection. `None` if the request did not come through a socket.
    pub peer: Option<&'a HeaderValue>,
    /// The client's address as the peer reports it. Set if the peer is a trusted proxy: its forwarding headers are
    /// continued, and those of other peers removed.
    pub reported_client: Option<IpAddr>,
    /// Whether the connection is encrypted.
    pub is_encrypted: bool,
    /// The host that the request is for.
    pub authority: &'a Authority,
    /// The beginning of the requested path that the function does not see.
    pub removed_prefix: Option<&'a HeaderValue>,
}

/// Sets the headers `x-forwarded-*` and [`CLIENT_ADDRESS`]. Those that are present are a trusted proxy's, and are
/// continued or kept. Returns the scheme that the client used.
pub(super) fn set_headers(headers: &mut HeaderMap, request: &ForwardedRequest<'_>) -> Scheme {
    // The map has the size of the client's headers, and would grow several times.
    headers.reserve(ADDED_HEADERS);
    if let Some(peer) = request.peer {
        let chain = continue_list(headers, &FORWARDED_FOR, peer);
        headers.insert(FORWARDED_FOR, chain);
    }
    let port = match headers.get(FORWARDED_HOST) {
        Some(reported) => reported_port(reported),
        None => {
            if let Ok(host) = HeaderValue::from_str(request.authority.as_str()) {
                headers.insert(FORWARDED_HOST, host);
            }
            request.authority.port_u16()
        }
    };
    let proto = headers.entry(FORWARDED_PROTO).or_insert(HeaderValue::from_static(if request.is_encrypted {
        "https"
    } else {
        "http"
    }));
    let is_https = proto.as_bytes() == b"https";
    if !headers.contains_key(FORWARDED_PORT) {
        // Adapters assume port 80 if it is missing, whatever the scheme is.
        let default = HeaderValue::from_static(if is_https { "443" } else { "80" });
        headers.insert(FORWARDED_PORT, port.map_or(default, HeaderValue::from));
    }
    if let Some(prefix) = request.removed_prefix {
        let prefix = continue_prefix(headers, prefix);
        headers.insert(FORWARDED_PREFIX, prefix);
    }
    if let Some(address) = request.reported_client
        && let Ok(address) = HeaderValue::from_str(&address.to_string())
    {
        headers.insert(CLIENT_ADDRESS, address);
    }
    if is_https { Scheme::HTTPS } else { Scheme::HTTP }
}

/// The port in a proxy's `x-forwarded-host`. Several proxies make a list, which begins with the client's host.
fn reported_port(hosts: &HeaderValue) -> Option<u16> {
    hosts.to_str().ok()?.split(',').next()?.trim().parse::<Authority>().ok()?.port_u16()
}

/// The values of a header and one more, as a list.
fn continue_list(headers: &HeaderMap, name: &HeaderName, last: &HeaderValue) -> HeaderValue {
    if !headers.contains_key(name) {
        return last.clone();
    }
    let values: Vec<_> = headers.get_all(name).iter().chain([last]).map(HeaderValue::as_bytes).collect();
    HeaderValue::from_maybe_shared(Bytes::from(values.join(&b", "[..]))).unwrap_or_else(|_| last.clone())
}

/// The prefix that all proxies together have removed: `/api` and `/function/shop` make `/api/function/shop`.
fn continue_prefix(headers: &HeaderMap, last: &HeaderValue) -> HeaderValue {
    let mut prefix = Vec::new();
    for earlier in headers.get_all(FORWARDED_PREFIX) {
        for part in earlier.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii) {
            prefix.extend_from_slice(part.trim_suffix(b"/"));
        }
    }
    if prefix.is_empty() {
        return last.clone();
    }
    prefix.extend_from_slice(last.as_bytes());
    HeaderValue::from_maybe_shared(Bytes::from(prefix)).unwrap_or_else(|_| last.clone())
}

/// Adds the platform to the proxies that a request has passed (RFC 9110, section 7.6.3). `received` is the version of
/// HTTP that the client used. Replies get no `Via`, which is optional for gateways.
pub fn append_via(headers: &mut HeaderMap, received: Version) {
    let own = HeaderValue::from_static(match received {
        Version::HTTP_10 => "1.0 onrush",
        Version::HTTP_2 => "2 onrush",
        _ => "1.1 onrush",
    });
    let proxies = continue_list(headers, &VIA, &own);
    headers.insert(VIA, proxies);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The headers after [`set_headers`], for a request to `http://shop.example:81`.
    fn forwarded(headers: &[(&'static str, &str)], removed_prefix: Option<&'static str>) -> HeaderMap {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_str(value).unwrap());
        }
        let removed_prefix = removed_prefix.map(HeaderValue::from_static);
        let request = ForwardedRequest {
            peer: None,
            reported_client: None,
            is_encrypted: false,
            authority: &Authority::from_static("shop.example:81"),
            removed_prefix: removed_prefix.as_ref(),
        };
        set_headers(&mut map, &request);
        map
    }

    #[test]
    fn the_prefixes_of_all_proxies_are_joined() {
        for (earlier, removed, joined) in [
            ("/v1/api", Some("/function/shop"), "/v1/api/function/shop"),
            ("/v1/api/", Some("/function/shop"), "/v1/api/function/shop"),
            ("/v1, /api", Some("/function/shop"), "/v1/api/function/shop"),
            ("/api", None, "/api"),
        ] {
            let headers = forwarded(&[("x-forwarded-prefix", earlier)], removed);
            assert_eq!(headers["x-forwarded-prefix"], joined, "{earlier}");
        }
        assert_eq!(forwarded(&[], Some("/function/shop"))["x-forwarded-prefix"], "/function/shop");
        assert!(!forwarded(&[], None).contains_key("x-forwarded-prefix"));
    }

    #[test]
    fn the_port_is_the_one_that_the_client_used() {
        let host = "x-forwarded-host";
        let proto = ("x-forwarded-proto", "https");
        for (headers, port) in [
            (&[][..], "81"),
            (&[(host, "a.example")], "80"),
            (&[(host, "a.example"), proto], "443"),
            (&[(host, "a.example:8443, b.example"), proto], "8443"),
            (&[(host, "a.example:8443"), ("x-forwarded-port", "9")], "9"),
        ] {
            assert_eq!(forwarded(headers, None)["x-forwarded-port"], port, "{headers:?}");
        }
    }

    #[test]
    fn the_platform_is_the_last_proxy_in_via() {
        for (earlier, received, expected) in [
            (&[][..], Version::HTTP_10, "1.0 onrush"),
            (&[], Version::HTTP_11, "1.1 onrush"),
            (&[], Version::HTTP_2, "2 onrush"),
            (&["1.0 one", "1.1 two"], Version::HTTP_2, "1.0 one, 1.1 two, 2 onrush"),
        ] {
            let mut headers = HeaderMap::new();
            for proxy in earlier {
                headers.append(VIA, HeaderValue::from_static(proxy));
            }
            append_via(&mut headers, received);
            assert_eq!(headers.get_all(VIA).iter().collect::<Vec<_>>(), [expected]);
        }
    }
}
