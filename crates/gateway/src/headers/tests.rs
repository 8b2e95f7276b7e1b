use http::{HeaderValue, Request, uri::PathAndQuery};

use super::*;

/// What the function gets for a request from a client, or from a trusted proxy that reports its client's address.
fn rewrite(request: http::request::Builder, reported: Option<IpAddr>) -> Result<Parts, InvokeError> {
    let peer = onrush_server::PeerAddress("192.0.2.7:1".parse().unwrap());
    let client = ClientConnection::without_gateway(&crate::Config::default(), peer);
    let client = ClientConnection { is_trusted: reported.is_some(), ..client };
    let (mut parts, ()) = request.body(()).unwrap().into_parts();
    let uri = FunctionUri::new(PathAndQuery::from_static("/in?q"));
    rewrite_request(&mut parts, uri, &client, reported.unwrap_or(client.address))?;
    Ok(parts)
}

#[test]
fn the_function_sees_an_absolute_uri_and_no_host_header() {
    let parts = rewrite(Request::get("/function/x/in?q").header("host", "shop.example:81"), None).unwrap();
    assert_eq!(parts.uri, "http://shop.example:81/in?q");
    assert!(!parts.headers.contains_key(HOST));
    let parts = rewrite(Request::get("http://uri.example/").header("host", "other.example"), None).unwrap();
    assert_eq!(parts.uri.authority().unwrap(), "uri.example", "the request target has priority over the header");
}

#[test]
fn a_request_without_exactly_one_valid_host_is_refused() {
    for hosts in [&[][..], &["a", "b"], &["user@a"], &["a b"], &["a/b"]] {
        let request = hosts.iter().fold(Request::get("/"), |request, host| request.header("host", *host));
        assert_eq!(rewrite(request, None).unwrap_err().code, Code::BadRequest, "{hosts:?}");
    }
}

#[test]
fn the_function_learns_which_address_a_trusted_proxy_reports() {
    for reported in [None, Some(IpAddr::from([203, 0, 113, 9]))] {
        let headers = rewrite(Request::get("/").header("host", "h"), reported).unwrap().headers;
        let address = headers.get("x-onrush-client-address").map(|address| address.to_str().unwrap().to_owned());
        assert_eq!(address, reported.map(|address| address.to_string()));
    }
}

#[test]
fn the_function_learns_that_the_request_has_passed_a_gateway() {
    for (version, via) in [(Version::HTTP_11, "1.1 cdn, 1.1 onrush"), (Version::HTTP_2, "1.1 cdn, 2 onrush")] {
        let request = Request::get("/").version(version).header("host", "h").header("via", "1.1 cdn");
        assert_eq!(rewrite(request, None).unwrap().headers["via"], via);
    }
}

#[test]
fn only_the_coding_chunked_is_known() {
    let check = |codings: &[&'static str]| {
        let values = codings.iter().map(|coding| (TRANSFER_ENCODING, HeaderValue::from_static(coding)));
        let mut headers = HeaderMap::new();
        headers.extend(values);
        unknown_transfer_coding(&headers).map(|error| error.message().to_owned())
    };
    for known in [&[][..], &["chunked"], &["Chunked, "]] {
        assert_eq!(check(known), None, "{known:?}");
    }
    for unknown in [&["xyz, chunked"][..], &["xyz", "chunked"]] {
        assert!(check(unknown).unwrap().contains("xyz"), "{unknown:?}");
    }
}

#[test]
fn a_clients_timeout_is_in_milliseconds_or_has_a_unit() {
    for (text, expected) in [("250", Some(250)), ("2s", Some(2_000)), ("1s 500ms", Some(1_500)), ("1m", Some(60_000))] {
        let headers = HeaderMap::from_iter([(TIMEOUT, HeaderValue::from_static(text))]);
        assert_eq!(client_timeout(&headers).unwrap(), expected.map(Duration::from_millis), "{text}");
    }
    for text in ["", "0", "0s", "soon", "-1", "1.5"] {
        let headers = HeaderMap::from_iter([(TIMEOUT, HeaderValue::from_static(text))]);
        assert_eq!(client_timeout(&headers).unwrap_err().code, Code::BadRequest, "{text}");
    }
    assert_eq!(client_timeout(&HeaderMap::new()).unwrap(), None);
}

#[test]
fn a_request_that_was_addressed_for_the_cache_reaches_the_function_unchanged() {
    let peer = onrush_server::PeerAddress("192.0.2.7:1".parse().unwrap());
    let client = ClientConnection::without_gateway(&crate::Config::default(), peer);
    let uri = FunctionUri::without_prefix("/shop/in", PathAndQuery::from_static("/in?q"));
    let [plain, addressed] = [false, true].map(|is_addressed| {
        let request = Request::get("/shop/in?q").version(Version::HTTP_2).header("host", "h:81");
        let request = request.header("x-forwarded-prefix", "/forged").header("connection", "x-a").header("x-a", "1");
        let (mut parts, ()) = request.header("cookie", "a=1").header("cookie", "b=2").body(()).unwrap().into_parts();
        if is_addressed {
            address_direct_request(&mut parts, &uri, &client).unwrap();
        }
        rewrite_request(&mut parts, uri.clone(), &client, client.address).unwrap();
        (parts.uri, parts.headers)
    });
    assert_eq!(plain, addressed);
}
