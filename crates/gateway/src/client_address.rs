//! Determines the client's address behind trusted proxies.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, HeaderName, HeaderValue, header::FORWARDED};
use onrush_filters::UnknownProxy;

use crate::{Config, client_connection::ClientConnection};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The connection's address, or for a trusted proxy the one that it reports.
///
/// Each proxy appends the address of its own client, so the list is read from the end. The first address that is not
/// a trusted proxy's is the client; a client can forge everything before it. If both headers are present,
/// `X-Forwarded-For` is used: more proxies write it, and may pass on a client's `Forwarded` unchanged.
pub(crate) fn resolve_client_address(config: &Config, client: &ClientConnection, headers: &HeaderMap) -> IpAddr {
    if !client.is_trusted {
        return client.address;
    }
    let mut nearest = client.address;
    for address in reported_addresses(headers).map_while(|address| address) {
        nearest = address;
        if !config.trusts(address) {
            break;
        }
    }
    nearest
}

/// Whether [`resolve_client_address`] returns the address of a proxy, as far as the headers show.
pub(crate) fn find_unknown_proxy(
    config: &Config,
    client: &ClientConnection,
    headers: &HeaderMap,
) -> Option<UnknownProxy> {
    let is_forwarded = headers.keys().any(|name| is_set_by_proxies(name.as_str()));
    if !client.is_trusted {
        return is_forwarded.then_some(UnknownProxy::Peer);
    }
    let mut reported = reported_addresses(headers).peekable();
    if reported.peek().is_none() {
        return is_forwarded.then_some(UnknownProxy::Silent);
    }
    match reported.find(|address| address.is_none_or(|address| !config.trusts(address)))? {
        None => Some(UnknownProxy::Silent),
        nearest => reported.any(|earlier| earlier != nearest).then_some(UnknownProxy::Remote),
    }
}

/// Includes `x-real-ip`, `cf-connecting-ip` and `true-client-ip`.
fn is_set_by_proxies(name: &str) -> bool {
    name.contains("forwarded")
        || name.ends_with("-ip")
        || matches!(name, "via" | "cdn-loop" | "x-envoy-external-address")
}

/// The addresses that proxies report, the nearest first. `None` stands for an invalid one.
fn reported_addresses(headers: &HeaderMap) -> impl Iterator<Item = Option<IpAddr>> {
    let name = if headers.contains_key(FORWARDED_FOR) { FORWARDED_FOR } else { FORWARDED };
    let parse = if name == FORWARDED { parse_forwarded_element } else { parse_address };
    headers.get_all(name).into_iter().rev().flat_map(|value| elements(value).rev()).map(parse)
}

/// The elements of a comma-separated list. A quoted comma also separates, which makes the element an invalid address
/// and so ends the search.
fn elements(value: &HeaderValue) -> impl DoubleEndedIterator<Item = &str> {
    value.to_str().unwrap_or_default().split(',').map(str::trim)
}

/// Parses `192.0.2.1`, `192.0.2.1:80`, `2001:db8::1`, `[2001:db8::1]` or `[2001:db8::1]:80`.
fn parse_address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let parsed = bare.parse().ok().or_else(|| text.parse::<SocketAddr>().ok().map(|address| address.ip()));
    parsed.map(|ip: IpAddr| ip.to_canonical())
}

/// Parses the address after `for=` (RFC 7239); `None` if it is obfuscated.
fn parse_forwarded_element(element: &str) -> Option<IpAddr> {
    let mut pairs = element.split(';').filter_map(|pair| pair.split_once('='));
    let (_, node) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case("for"))?;
    parse_address(node.trim().trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use onrush_server::PeerAddress;

    use super::*;

    fn resolve(peer: &str, headers: &[(&str, &str)]) -> (String, Option<UnknownProxy>) {
        let config = Config { trusted_proxies: vec!["10.0.0.0/8".parse().unwrap()], ..Config::default() };
        let address: IpAddr = peer.parse().unwrap();
        let client = ClientConnection::without_gateway(&config, PeerAddress(SocketAddr::new(address, 1)));
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(HeaderName::from_bytes(name.as_bytes()).unwrap(), value.parse().unwrap());
        }
        (resolve_client_address(&config, &client, &map).to_string(), find_unknown_proxy(&config, &client, &map))
    }

    #[test]
    fn an_address_that_forwards_a_request_is_not_taken_for_its_client() {
        let xff = "x-forwarded-for";
        for (peer, headers, expected) in [
            ("192.0.2.1", &[][..], None),
            ("192.0.2.1", &[(xff, "192.0.2.1")], Some(UnknownProxy::Peer)),
            ("192.0.2.1", &[("x-real-ip", "203.0.113.9")], Some(UnknownProxy::Peer)),
            ("192.0.2.1", &[("via", "1.1 proxy")], Some(UnknownProxy::Peer)),
            ("10.0.0.1", &[], None),
            ("10.0.0.1", &[(xff, "10.0.0.3")], None),
            ("10.0.0.1", &[(xff, "203.0.113.9, 203.0.113.9, 10.0.0.2")], None),
            ("10.0.0.1", &[(xff, "unknown")], Some(UnknownProxy::Silent)),
            ("10.0.0.1", &[("x-real-ip", "203.0.113.9")], Some(UnknownProxy::Silent)),
            ("10.0.0.1", &[(xff, "203.0.113.9, 192.0.2.1")], Some(UnknownProxy::Remote)),
        ] {
            assert_eq!(resolve(peer, headers).1, expected, "{peer} {headers:?}");
        }
    }

    #[test]
    fn the_last_address_that_is_not_a_trusted_proxy_is_the_client() {
        let xff = "x-forwarded-for";
        for (case, peer, headers, expected) in [
            ("an untrusted peer", "192.0.2.1", &[(xff, "203.0.113.9")][..], "192.0.2.1"),
            ("a trusted proxy", "10.0.0.1", &[(xff, "203.0.113.9")], "203.0.113.9"),
            ("a proxy without the header", "10.0.0.1", &[], "10.0.0.1"),
            ("an address forged by the client", "10.0.0.1", &[(xff, "1.1.1.1, 203.0.113.9")], "203.0.113.9"),
            ("several proxies", "10.0.0.1", &[(xff, "1.1.1.1, 203.0.113.9, 10.0.0.3,10.0.0.2")], "203.0.113.9"),
            ("only proxies", "10.0.0.1", &[(xff, "10.0.0.3, 10.0.0.2")], "10.0.0.3"),
            (
                "several headers",
                "10.0.0.1",
                &[(xff, "1.1.1.1"), (xff, "203.0.113.9"), (xff, "10.0.0.2")],
                "203.0.113.9",
            ),
            ("an invalid address", "10.0.0.1", &[(xff, "203.0.113.9, what, 10.0.0.2")], "10.0.0.2"),
            ("a port and brackets", "10.0.0.1", &[(xff, "[2001:db8::1]:443")], "2001:db8::1"),
            ("an IPv4-mapped IPv6 address", "10.0.0.1", &[(xff, "203.0.113.9, ::ffff:10.0.0.2")], "203.0.113.9"),
            (
                "RFC 7239",
                "10.0.0.1",
                &[("forwarded", "for=1.1.1.1, For=\"203.0.113.9:80\";proto=http, for=10.0.0.2")],
                "203.0.113.9",
            ),
            ("IPv6 in RFC 7239", "10.0.0.1", &[("forwarded", "proto=https;for=\"[2001:db8::1]\"")], "2001:db8::1"),
            ("an obfuscated address", "10.0.0.1", &[("forwarded", "for=203.0.113.9, for=_secret")], "10.0.0.1"),
            ("both headers", "10.0.0.1", &[("forwarded", "for=1.1.1.1"), (xff, "203.0.113.9")], "203.0.113.9"),
        ] {
            assert_eq!(resolve(peer, headers).0, expected, "{case}");
        }
    }
}
