//! A request as environment variables and arguments: RFC 3875, with the additions of WAGI.

use http::{HeaderMap, HeaderName, HeaderValue, Uri, header, request::Parts};

/// Set by the route filter `spin`. Clients cannot forge it, because the gateway removes the platform's headers.
const SPIN_HEADER: &str = "x-onrush-spin";

/// Set by the gateway behind trusted proxies. The first address in `x-forwarded-for` may be one that the client has
/// made up.
const CLIENT_ADDRESS: &str = "x-onrush-client-address";

/// Headers that do not become variables. `proxy` would become `HTTP_PROXY`, which many programs use as the proxy of
/// their own requests (httpoxy).
const HIDDEN_HEADERS: [&str; 5] = ["authorization", "proxy-authorization", "proxy", "content-type", "content-length"];

/// The variables of a request. `body_length` is `None` if it is not known.
pub(super) fn variables(head: &Parts, body_length: Option<u64>) -> Vec<(String, String)> {
    let headers = &head.headers;
    let text = |name: &str| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let authority = head.uri.authority().map_or("localhost", http::uri::Authority::as_str);
    let scheme = head.uri.scheme_str().unwrap_or("http");
    let port = head.uri.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
    let first_forwarded = || text("x-forwarded-for")?.split(',').next().map(|ip| ip.trim().to_owned());
    let client = text(CLIENT_ADDRESS).or_else(first_forwarded).unwrap_or_default();
    let route = RoutedPath::new(head);
    let mut all: Vec<(String, String)> = [
        ("GATEWAY_INTERFACE", "CGI/1.1".to_owned()),
        ("SERVER_SOFTWARE", concat!("onrush/", env!("CARGO_PKG_VERSION")).to_owned()),
        ("SERVER_PROTOCOL", "HTTP/1.1".to_owned()),
        ("SERVER_NAME", head.uri.host().unwrap_or("localhost").to_owned()),
        ("SERVER_PORT", port.to_string()),
        ("REQUEST_METHOD", head.method.to_string()),
        ("SCRIPT_NAME", route.script_name),
        ("PATH_INFO", percent_decode(&route.path_info)),
        ("PATH_TRANSLATED", percent_decode(&route.path_info)),
        ("X_RAW_PATH_INFO", route.path_info),
        ("X_MATCHED_ROUTE", route.matched_route),
        (
            "X_FULL_URL",
            format!("{scheme}://{authority}{}", head.uri.path_and_query().map_or("/", |path| path.as_str())),
        ),
        ("QUERY_STRING", head.uri.query().unwrap_or_default().to_owned()),
        ("REMOTE_ADDR", client.clone()),
        ("REMOTE_HOST", client),
        ("REMOTE_USER", String::new()),
        ("AUTH_TYPE", String::new()),
        ("CONTENT_TYPE", text("content-type").unwrap_or_default()),
        ("HTTP_HOST", authority.to_owned()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
    .into();
    // Without it the program reads to the end of its input.
    all.extend(body_length.map(|length| ("CONTENT_LENGTH".to_owned(), length.to_string())));
    all.extend(headers.keys().filter(|name| is_visible(name)).map(|name| header_variable(name, headers)));
    all.extend(spin_variables(headers));
    all
}

/// The headers of the route filter `spin`, with the names that programs know from Spin: `X_PATH_MATCH_ID`.
fn spin_variables(headers: &HeaderMap) -> Vec<(String, String)> {
    const NAMES: [&str; 4] = ["component-route", "raw-component-route", "base-path", "client-addr"];
    if !headers.contains_key(SPIN_HEADER) {
        return Vec::new();
    }
    let variable = |(name, value): (&HeaderName, &HeaderValue)| {
        let name = name.as_str().strip_prefix("spin-")?;
        let is_known = name.starts_with("path-match-") || NAMES.contains(&name);
        let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
        is_known.then(|| (format!("X_{}", name.to_ascii_uppercase().replace('-', "_")), value))
    };
    headers.iter().filter_map(variable).collect()
}

/// The path and the parts of the query, in the form of a command line: `/greet name=Ada`.
pub(super) fn arguments(uri: &Uri) -> Vec<String> {
    let parameters = uri.query().unwrap_or_default().split('&').filter(|parameter| !parameter.is_empty());
    [uri.path()].into_iter().chain(parameters).map(str::to_owned).collect()
}

/// How the route of a request divides its path.
struct RoutedPath {
    /// The part that leads to the program.
    script_name: String,
    matched_route: String,
    /// The part for the program.
    path_info: String,
}

impl RoutedPath {
    /// Without the route filter `spin`, the whole path is for the program.
    fn new(head: &Parts) -> Self {
        let header = |name: &str| {
            let value = head.headers.get(name).and_then(|value| value.to_str().ok());
            value.unwrap_or_default().to_owned()
        };
        if head.headers.contains_key(SPIN_HEADER) {
            let matched_route = header("spin-matched-route");
            // With the application's base path, so that links from it lead back to the program.
            let prefix = matched_route.strip_suffix("/...").or_else(|| matched_route.strip_suffix("/*"));
            let script_name = prefix.unwrap_or(&matched_route).to_owned();
            return Self { script_name, matched_route, path_info: header("spin-path-info") };
        }
        Self { script_name: String::new(), matched_route: String::new(), path_info: head.uri.path().to_owned() }
    }
}

/// A name with `_` becomes the same variable as the one with `-`, and the gateway checks only the latter.
fn is_visible(name: &HeaderName) -> bool {
    !HIDDEN_HEADERS.contains(&name.as_str()) && *name != header::HOST && !name.as_str().contains('_')
}

fn header_variable(name: &HeaderName, headers: &HeaderMap) -> (String, String) {
    let separator = if *name == header::COOKIE { "; " } else { ", " };
    let values: Vec<_> = headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
    (format!("HTTP_{}", name.as_str().to_ascii_uppercase().replace('-', "_")), values.join(separator))
}

/// Removes percent-encoding, except that of NUL, which would end the variable.
fn percent_decode(path: &str) -> String {
    percent_encoding::percent_decode_str(path).decode_utf8_lossy().replace('\0', "%00")
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn variables_of(request: http::request::Builder, body_length: Option<u64>) -> impl Fn(&str) -> Option<String> {
        let (head, ()) = request.body(()).unwrap().into_parts();
        let all = variables(&head, body_length);
        move |name| {
            let mut found = all.iter().filter(|(known, _)| known == name);
            let value = found.next().map(|(_, value)| value.clone());
            assert!(found.next().is_none(), "{name} is there twice");
            value
        }
    }

    #[test]
    fn a_request_becomes_variables() {
        let request = Request::post("https://shop.example:8443/a%20b/%2e%00/c?x=1&y")
            .header("content-type", "text/plain")
            .header("x-forwarded-for", "192.0.2.7, 10.0.0.1")
            .header("x-tag", "a")
            .header("x-tag", "b")
            .header("cookie", "c=1")
            .header("cookie", "d=2");
        let variable = variables_of(request, Some(5));
        for (name, value) in [
            ("REQUEST_METHOD", "POST"),
            ("SERVER_NAME", "shop.example"),
            ("SERVER_PORT", "8443"),
            ("HTTP_HOST", "shop.example:8443"),
            ("SCRIPT_NAME", ""),
            ("PATH_INFO", "/a b/.%00/c"),
            ("X_RAW_PATH_INFO", "/a%20b/%2e%00/c"),
            ("QUERY_STRING", "x=1&y"),
            ("X_FULL_URL", "https://shop.example:8443/a%20b/%2e%00/c?x=1&y"),
            ("REMOTE_ADDR", "192.0.2.7"),
            ("CONTENT_TYPE", "text/plain"),
            ("CONTENT_LENGTH", "5"),
            ("HTTP_X_TAG", "a, b"),
            ("HTTP_COOKIE", "c=1; d=2"),
            ("GATEWAY_INTERFACE", "CGI/1.1"),
        ] {
            assert_eq!(variable(name).as_deref(), Some(value), "{name}");
        }
    }

    #[test]
    fn the_client_cannot_choose_its_address() {
        let request = Request::get("http://a.example/")
            .header("x-forwarded-for", "10.0.0.1, 192.0.2.7, 10.9.9.9")
            .header(CLIENT_ADDRESS, "192.0.2.7");
        assert_eq!(variables_of(request, None)("REMOTE_ADDR").unwrap(), "192.0.2.7");
    }

    #[test]
    fn headers_that_could_mislead_a_program_are_hidden() {
        let request = Request::get("http://a.example/admin")
            .header("proxy", "http://evil.example")
            .header("authorization", "Basic x")
            .header("x_forwarded_for", "forged")
            .header("spin-path-info", "/forged")
            .header("spin-component-route", "/forged");
        let variable = variables_of(request, None);
        for name in ["HTTP_PROXY", "HTTP_AUTHORIZATION", "HTTP_X_FORWARDED_FOR", "CONTENT_LENGTH"] {
            assert_eq!(variable(name), None, "{name}");
        }
        assert_eq!(variable("PATH_INFO").unwrap(), "/admin");
        assert_eq!(variable("X_COMPONENT_ROUTE"), None);
    }

    #[test]
    fn the_spin_filter_divides_the_path_and_names_its_parts() {
        let request = Request::get("http://a.example/v1/shop/7/cart")
            .header(SPIN_HEADER, "1")
            .header("spin-base-path", "/")
            .header("spin-client-addr", "192.0.2.7:0")
            .header("spin-component-route", "/shop/:id")
            .header("spin-raw-component-route", "/shop/:id/...")
            .header("spin-matched-route", "/v1/shop/:id/...")
            .header("spin-path-info", "/cart")
            .header("spin-path-match-id", "7");
        let variable = variables_of(request, None);
        for (name, value) in [
            ("SCRIPT_NAME", "/v1/shop/:id"),
            ("X_MATCHED_ROUTE", "/v1/shop/:id/..."),
            ("PATH_INFO", "/cart"),
            ("X_BASE_PATH", "/"),
            ("X_CLIENT_ADDR", "192.0.2.7:0"),
            ("X_COMPONENT_ROUTE", "/shop/:id"),
            ("X_RAW_COMPONENT_ROUTE", "/shop/:id/..."),
            ("X_PATH_MATCH_ID", "7"),
        ] {
            assert_eq!(variable(name).as_deref(), Some(value), "{name}");
        }
    }

    #[test]
    fn query_parameters_become_arguments() {
        assert_eq!(arguments(&Uri::from_static("http://a/greet?name=Ada&&x")), ["/greet", "name=Ada", "x"]);
        assert_eq!(arguments(&Uri::from_static("http://a/greet")), ["/greet"]);
    }
}
