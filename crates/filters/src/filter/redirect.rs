//! `redirect`: answers with another address, without a call.

use http::{HeaderValue, Response, StatusCode, header::LOCATION, uri::Authority};
use onrush_invoke::InvokeError;
use onrush_types::{Code, RouteSpec};
use serde::Deserialize;

use super::{
    FieldError, Filter, FilterParameter,
    rewrite::{TemplatePart, parse_template},
};
use crate::GatewayCount;

const MAX_TARGET_BYTES: usize = 2_048;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RedirectSettings {
    to: String,
    status: Option<u16>,
}

#[derive(Debug)]
pub(crate) struct RedirectFilter {
    status: StatusCode,
    /// Scheme and host; empty for the request's own.
    origin: String,
    /// `None` keeps the request's path.
    path: Option<Vec<TemplatePart>>,
    /// Replaces the request's query. With its `?`, like `fragment` with its `#`.
    query: Option<String>,
    fragment: String,
}

impl Filter for RedirectFilter {
    const NAME: &'static str = "redirect";
    const SUMMARY: &'static str = "Answers with a redirect instead of calling the function. The query stays, unless \
        `to` has a `?`.";
    const EXAMPLE: &'static str = r#"{ use = "redirect", to = "https://example.com" }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "to",
            form: r#""https://example.com" or "/posts/{id}""#,
            default: None,
            meaning: "a URL or a path, at most 2048 bytes. A URL without a path keeps the request's path. In a path, \
                `{name}` is a parameter of the route's path",
        },
        FilterParameter {
            name: "status",
            form: "307",
            default: Some("308"),
            meaning: "301, 302, 303, 307 or 308. Browsers remember 301 and 308, and keep the method with 307 and 308",
        },
    ];
    type Settings = RedirectSettings;

    fn build(settings: RedirectSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let status = StatusCode::from_u16(settings.status.unwrap_or(308)).ok();
        let status = status.filter(|status| matches!(status.as_u16(), 301..=303 | 307 | 308));
        let status = status.ok_or_else(|| vec![FieldError::new("status", "expected 301, 302, 303, 307 or 308")])?;
        Self::parse(&settings.to, status).map_err(|reason| vec![FieldError::new("to", reason)])
    }
}

/// Splits a text before the first `separator`; the second part is empty without one.
fn split_before(text: &str, separator: char) -> (&str, &str) {
    text.split_at(text.find(separator).unwrap_or(text.len()))
}

impl RedirectFilter {
    fn parse(to: &str, status: StatusCode) -> Result<Self, String> {
        if to.len() > MAX_TARGET_BYTES || !to.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!("expected at most {MAX_TARGET_BYTES} visible ASCII characters; percent-encode others"));
        }
        let (rest, fragment) = split_before(to, '#');
        let (address, query) = split_before(rest, '?');
        if to[address.len()..].contains('{') {
            return Err("parameters such as {name} work only in the path".to_owned());
        }

        let is_host = |host: &str| !host.contains('@') && host.parse::<Authority>().is_ok();
        let after_scheme = address.strip_prefix("https://").or_else(|| address.strip_prefix("http://"));
        let path = match after_scheme.map(|rest| split_before(rest, '/')) {
            Some((host, path)) if is_host(host) => path,
            None if address.starts_with('/') && !address.starts_with("//") => address,
            _ => return Err("expected a URL such as \"https://example.com\" or a path such as \"/new\"".to_owned()),
        };
        Ok(Self {
            status,
            origin: address[..address.len() - path.len()].to_owned(),
            path: if path.is_empty() { None } else { Some(parse_template(path)?) },
            query: (!query.is_empty()).then(|| query.to_owned()),
            fragment: fragment.to_owned(),
        })
    }

    /// The parameters of the route's path that the target uses.
    pub(crate) fn parameters(&self) -> impl Iterator<Item = &str> {
        self.path.iter().flatten().filter_map(|part| match part {
            TemplatePart::Parameter(name) => Some(name.as_str()),
            TemplatePart::Text(_) => None,
        })
    }

    /// Whether the target has the host and the path of this route.
    pub(crate) fn leads_to(&self, route: &RouteSpec) -> bool {
        let is_own = |host: &str| route.host.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(host));
        let has_own_host = self.origin.split_once("://").is_none_or(|(_, host)| is_own(host));
        let has_own_path =
            self.path.as_ref().is_none_or(|path| parse_template(&route.path).is_ok_and(|own| own == *path));
        has_own_host && has_own_path
    }

    /// The response to a request. `path` is in normal form.
    pub(crate) fn answer<'a>(
        &self,
        path: &str,
        query: Option<&str>,
        parameter: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Response<()>, InvokeError> {
        let expand = |part: &TemplatePart| match part {
            TemplatePart::Text(text) => text.clone(),
            TemplatePart::Parameter(name) => parameter(name).unwrap_or_default().to_owned(),
        };
        let path: String =
            self.path.as_ref().map_or_else(|| path.to_owned(), |parts| parts.iter().map(expand).collect());
        // Browsers read `//name` and `/\name` as another host.
        let path = path.trim_start_matches(['/', '\\']);
        let query = match self.query.as_deref() {
            Some("?") => String::new(),
            Some(own) => own.to_owned(),
            None => query.map(|query| format!("?{query}")).unwrap_or_default(),
        };

        let location = HeaderValue::from_bytes(format!("{}/{path}{query}{}", self.origin, self.fragment).as_bytes())
            .map_err(|_| InvokeError::refused(Code::BadRequest, "invalid path: it cannot be part of a redirect"))?;
        let mut response = Response::new(());
        *response.status_mut() = self.status;
        response.headers_mut().insert(LOCATION, location);
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::check_route;

    #[test]
    fn the_location_stays_on_the_intended_host() {
        for (to, rest, expected) in [
            ("https://b.test", "x", "https://b.test/old/x?q=1"),
            ("https://b.test:8443/", "x", "https://b.test:8443/?q=1"),
            ("/new/{rest}?#top", "x/y", "/new/x/y#top"),
            ("/{*rest}?from=old", "/\\c.test", "/c.test?from=old"),
        ] {
            let filter = RedirectFilter::parse(to, StatusCode::FOUND).unwrap();
            let response = filter.answer("/old/x", Some("q=1"), |_| Some(rest)).unwrap();
            assert_eq!(response.headers()[LOCATION], expected, "{to}");
        }
    }

    #[test]
    fn a_redirect_that_cannot_work_is_refused() {
        let problems = |filters: Value| {
            let route = json!({ "host": "a.test", "path": "/{*rest}", "function": "f", "filters": filters });
            format!("{:?}", check_route(&serde_json::from_value(route).unwrap(), true))
        };
        for (to, expected) in [
            ("https://b.test/{rest}", "[]"),
            ("b.test", "expected a URL"),
            ("//b.test", "expected a URL"),
            ("https://{rest}.test", "expected a URL"),
            ("/a?b={rest}", "only in the path"),
            ("/{id}", "no parameter {id}"),
            ("https://a.test", "leads back"),
            ("/{rest}", "leads back"),
        ] {
            let found = problems(json!([{ "use": "redirect", "to": to }]));
            assert!(found.contains(expected), "{to}: {found}");
        }
        assert!(problems(json!([{ "use": "redirect", "to": "/a", "status": 304 }])).contains("expected 301"));
        assert!(problems(json!([{ "use": "redirect", "to": "/a" }, { "use": "cache" }])).contains("not together"));
    }
}
