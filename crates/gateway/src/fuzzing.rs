//! Entry points for fuzzing: each `check_...` function panics if an invariant does not hold.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderName, HeaderValue, Method, Request, header::FORWARDED, uri::PathAndQuery};
use onrush_invoke::{FunctionPath, headers::CLIENT_ADDRESS};
use onrush_route_table::{FunctionUri, fuzzing::check_path};
use onrush_server::PeerAddress;

use crate::{
    Config,
    client_address::resolve_client_address,
    client_connection::ClientConnection,
    headers,
    upgrade_offer::{UpgradeOffer, refuse_other_protocols},
};

/// A request line and headers, from an untrusted client and from a trusted proxy. The function sees no headers of the
/// platform, and only a trusted proxy can set forwarding headers.
pub fn check_request(bytes: &[u8]) {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let first = String::from_utf8_lossy(lines.next().unwrap_or_default()).into_owned();
    let (method, target) = first.split_once(' ').unwrap_or(("GET", &first));
    let mut request = Request::new(());
    *request.method_mut() = method.parse().unwrap_or(Method::GET);
    *request.uri_mut() = target.parse().unwrap_or_default();
    for line in lines {
        let Some(colon) = line.iter().position(|byte| *byte == b':') else { continue };
        let name = HeaderName::from_bytes(&line[..colon]);
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(line[colon + 1..].trim_ascii())) {
            request.headers_mut().try_append(name, value).ok();
        }
    }
    if let Some(inner) = FunctionPath::parse(target).and_then(|path| path.inner().ok()) {
        assert!(inner.as_str().starts_with('/'));
    }
    check_path(target);
    let (parts, ()) = request.into_parts();
    let config = Config { trusted_proxies: vec!["10.0.0.0/8".parse().expect("a network")], ..Config::default() };
    for address in [[192, 0, 2, 7], [10, 0, 0, 1]].map(IpAddr::from) {
        let client = ClientConnection::without_gateway(&config, PeerAddress(SocketAddr::new(address, 1)));
        let resolved = resolve_client_address(&config, &client, &parts.headers);
        assert!(client.is_trusted || resolved == address, "an untrusted client has set its address");
        headers::client_timeout(&parts.headers).ok();
        let mut parts = parts.clone();
        let function_uri = FunctionUri::without_prefix("/prefix", PathAndQuery::from_static("/"));
        if refuse_other_protocols(&parts.method, UpgradeOffer::read(&parts.headers).as_ref()).is_err()
            || headers::rewrite_request(&mut parts, function_uri, &client, resolved).is_err()
        {
            continue;
        }
        assert!(parts.uri.authority().is_some() && parts.uri.path() == "/");
        let reported = parts.headers.remove(CLIENT_ADDRESS);
        assert_eq!(reported.is_some_and(|address| address == resolved.to_string()), client.is_trusted);
        let is_forbidden =
            |name: &HeaderName| name.as_str().starts_with("x-onrush-") || *name == http::header::CONNECTION;
        assert!(!parts.headers.keys().any(is_forbidden));
        let chain = parts.headers.get("x-forwarded-for");
        let has_own_address = chain == Some(&client.address_header) && !parts.headers.contains_key(FORWARDED);
        assert!(client.is_trusted || has_own_address);
    }
}

/// Seeds for [`check_request`].
pub fn request_seeds() -> Vec<Vec<u8>> {
    let texts = [
        "GET /function/hello.shop@3/a/../b?c=d\nhost: example.com\nconnection: keep-alive, x-a\nx-a: 1\n\
         x-onrush-timeout: 1s 500ms\nx-onrush-node: me\n\
         forwarded: for=203.0.113.9, for=\"[2001:db8::1]:443\";proto=https",
        "POST /%61dmin/%2e%2E/x\nhost: a:80\nx-forwarded-for: 1.1.1.1, 203.0.113.9, 10.0.0.2\n\
         x-forwarded-proto: https\nupgrade: h2c",
        "CONNECT example.com:443\nhost: a@b",
    ];
    let repeated =
        [b"GET /\nhost: a\nx-forwarded-for: 10.0.0.2,", &[0xff, 9, 12][..], b"\na: b\n", &[0xff, 5, 15]].concat();
    texts.iter().map(|text| text.as_bytes().to_vec()).chain([repeated]).collect()
}
