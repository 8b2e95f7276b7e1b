//! `spin`: sets the headers from which functions written for Spin read their route.

use http::{HeaderMap, HeaderName, HeaderValue, Uri, request::Parts};
use serde::Deserialize;

use super::{FieldError, Filter, FilterParameter};
use crate::GatewayCount;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SpinSettings {
    route: String,
    #[serde(default = "default_base")]
    base: String,
}

fn default_base() -> String {
    "/".to_owned()
}

/// Marks the `spin-...` headers as set by this filter, for programs that see the request as CGI variables. Clients
/// cannot set it.
const SPIN_MARKER: HeaderName = HeaderName::from_static("x-onrush-spin");

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

const MAX_PATH_BYTES: usize = 1_024;

#[derive(Debug)]
pub(crate) struct SpinFilter {
    /// Headers that are the same for all requests.
    constant_headers: Vec<(HeaderName, HeaderValue)>,
    /// The header of each `:parameter`, and the index of its path segment.
    parameters: Vec<(HeaderName, usize)>,
    /// Number of segments before the `...` or `*` at the end; `None` for a route without it.
    segments_before_rest: Option<usize>,
}

impl Filter for SpinFilter {
    const NAME: &'static str = "spin";
    const SUMMARY: &'static str = "Sets the headers from which functions written for Spin read their route: \
        `spin-path-info`, `spin-full-url`, `spin-path-match-...` and others. `onrush deploy -f spin.toml` adds it to \
        the routes.";
    const EXAMPLE: &'static str = r#"{ use = "spin", route = "/shop/:order_id/..." }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "route",
            form: r#""/shop/:order_id/...""#,
            default: None,
            meaning: "the route as in `spin.toml`: `:name` matches a segment, `...` or `*` at the end matches the rest",
        },
        FilterParameter {
            name: "base",
            form: r#""/v1""#,
            default: Some("/"),
            meaning: "the application's base path, in front of the route",
        },
    ];
    type Settings = SpinSettings;

    fn build(settings: SpinSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let SpinSettings { route, base } = settings;
        let is_valid = |path: &str| path.starts_with('/') && path.len() <= MAX_PATH_BYTES;
        let errors: Vec<_> = [("route", &route), ("base", &base)]
            .into_iter()
            .filter(|(_, path)| !is_valid(path))
            .map(|(name, _)| {
                FieldError::new(name, format!("must begin with / and have at most {MAX_PATH_BYTES} bytes"))
            })
            .collect();
        if !errors.is_empty() {
            return Err(errors);
        }
        let full_route = format!("{}{route}", base.trim_end_matches('/'));
        let prefix = wildcard_prefix(&full_route);
        let segments: Vec<_> = prefix.unwrap_or(&full_route).split('/').skip(1).collect();
        let parameters = segments.iter().enumerate().filter_map(|(index, segment)| {
            let name = segment.strip_prefix(':')?;
            Some(parameter_header(name).map(|header| (header, index)))
        });
        let parameters = parameters.collect::<Result<_, _>>()?;
        let constant_headers = constant_headers(&full_route, &route)?;
        Ok(Self { constant_headers, parameters, segments_before_rest: prefix.map(|_| segments.len()) })
    }
}

/// The part of Spin's route before a final `/...` or `/*`, which mean the same; `None` for exact routes.
pub fn wildcard_prefix(route: &str) -> Option<&str> {
    route.strip_suffix("/...").or_else(|| route.strip_suffix("/*"))
}

fn parameter_header(name: &str) -> Result<HeaderName, Vec<FieldError>> {
    let header = format!("spin-path-match-{}", name.replace('_', "-")).to_ascii_lowercase();
    HeaderName::try_from(header)
        .map_err(|_| vec![FieldError::new("route", format!("parameter {name:?} cannot be part of a header name"))])
}

fn constant_headers(full_route: &str, route: &str) -> Result<Vec<(HeaderName, HeaderValue)>, Vec<FieldError>> {
    let component = wildcard_prefix(route).unwrap_or(route);
    let texts = [
        ("spin-matched-route", full_route),
        ("spin-raw-component-route", route),
        ("spin-component-route", component),
        ("spin-base-path", "/"),
    ];
    let mut headers = Vec::with_capacity(texts.len() + 1);
    for (name, text) in texts {
        let value = HeaderValue::from_bytes(text.as_bytes())
            .map_err(|_| vec![FieldError::new("route", "must not contain control characters")])?;
        headers.push((HeaderName::from_static(name), value));
    }
    headers.push((SPIN_MARKER, HeaderValue::from_static("1")));
    Ok(headers)
}

impl SpinFilter {
    /// Replaces all `spin-...` headers, including forged ones from the client.
    pub(crate) fn set_headers(&self, parts: &mut Parts) {
        let forged: Vec<_> = parts.headers.keys().filter(|name| name.as_str().starts_with("spin-")).cloned().collect();
        for name in forged {
            parts.headers.remove(name);
        }
        let path = parts.uri.path();
        let path_info = self.segments_before_rest.map_or("", |count| path_after(path, count)).to_owned();
        let request_headers = [
            ("spin-path-info", path_info),
            ("spin-full-url", full_url(&parts.uri)),
            ("spin-client-addr", client_address(&parts.headers)),
        ];
        let request_headers = request_headers.map(|(name, value)| (HeaderName::from_static(name), value));
        let parameters = self.parameters.iter().map(|(name, index)| {
            let value = path.split('/').nth(index + 1).unwrap_or_default();
            (name.clone(), value.to_owned())
        });
        let headers: Vec<_> = request_headers
            .into_iter()
            .chain(parameters)
            .filter_map(|(name, value)| Some((name, HeaderValue::from_bytes(value.as_bytes()).ok()?)))
            .collect();
        parts.headers.extend(headers);
        parts.headers.extend(self.constant_headers.iter().cloned());
    }
}

/// The path after this many segments, with its leading `/`.
fn path_after(path: &str, segments: usize) -> &str {
    let mut rest = path;
    for _ in 0..segments {
        let Some(slash) = rest.get(1..).and_then(|rest| rest.find('/')) else { return "" };
        rest = &rest[slash + 1..];
    }
    rest
}

fn full_url(uri: &Uri) -> String {
    let authority = uri.authority().map_or("localhost", http::uri::Authority::as_str);
    let path = uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
    format!("{}://{authority}{path}", uri.scheme_str().unwrap_or("http"))
}

/// The last hop's address in the form of a socket address, which guests expect. Its port is not known here.
fn client_address(headers: &HeaderMap) -> String {
    let chain = headers.get(FORWARDED_FOR).and_then(|chain| chain.to_str().ok()).unwrap_or_default();
    let ip = chain.rsplit(',').next().unwrap_or_default().trim();
    if ip.contains(':') { format!("[{ip}]:0") } else { format!("{ip}:0") }
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn spin_headers(route: &str, base: &str, url: &str) -> HeaderMap {
        let spin = SpinFilter::build(SpinSettings { route: route.into(), base: base.into() }, &GatewayCount::default())
            .unwrap();
        let request = Request::get(url).header("x-forwarded-for", "10.0.0.9, 192.0.2.7").header("spin-forged", "1");
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        spin.set_headers(&mut parts);
        assert!(!parts.headers.contains_key("spin-forged"));
        parts.headers
    }

    #[test]
    fn the_headers_are_the_same_as_in_spin() {
        let headers = spin_headers("/shop/:order_id/...", "/", "http://a.example/shop/7/cart/x?y=1");
        for (name, value) in [
            ("spin-raw-component-route", "/shop/:order_id/..."),
            ("spin-component-route", "/shop/:order_id"),
            ("spin-matched-route", "/shop/:order_id/..."),
            ("spin-base-path", "/"),
            ("spin-path-info", "/cart/x"),
            ("spin-full-url", "http://a.example/shop/7/cart/x?y=1"),
            ("spin-client-addr", "192.0.2.7:0"),
            ("spin-path-match-order-id", "7"),
        ] {
            assert_eq!(headers[name], value, "{name}");
        }
        assert_eq!(headers.keys().filter(|name| name.as_str().starts_with("spin-")).count(), 8);
    }

    #[test]
    fn path_info_is_what_the_dots_match() {
        for (route, base, path, info) in [
            ("/...", "/", "/", "/"),
            ("/...", "/", "/a/b", "/a/b"),
            ("/a/...", "/", "/a", ""),
            ("/a/...", "/", "/a/", "/"),
            ("/a/...", "/", "/a/b/", "/b/"),
            ("/a/...", "/v1", "/v1/a/b", "/b"),
            ("/a/*", "/", "/a/b/c", "/b/c"),
            ("/a", "/", "/a", ""),
        ] {
            let headers = spin_headers(route, base, &format!("http://a.example{path}"));
            assert_eq!(headers["spin-path-info"], info, "{route} {path}");
        }
        let headers = spin_headers("/a/...", "/v1", "http://a.example/v1/a/b");
        assert_eq!(headers["spin-matched-route"], "/v1/a/...");
        assert_eq!(headers["spin-component-route"], "/a");
    }
}
