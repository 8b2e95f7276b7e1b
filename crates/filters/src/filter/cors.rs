//! `cors`: lets pages of other origins use a route (Fetch standard, CORS).

use std::time::Duration;

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{
        ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
        ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
        ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
    },
    request::Parts,
};
use serde::Deserialize;

use super::{FieldError, Filter, FilterParameter};
use crate::{
    GatewayCount,
    parameter_types::{HeaderParameter, OneOrMany, PositiveDuration, StringList},
};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct CorsSettings {
    origins: StringList,
    #[serde(default)]
    methods: StringList,
    #[serde(default)]
    headers: StringList,
    #[serde(default)]
    expose: OneOrMany<HeaderParameter>,
    #[serde(default)]
    credentials: bool,
    #[serde(default = "default_max_age")]
    max_age: PositiveDuration,
}

fn default_max_age() -> PositiveDuration {
    PositiveDuration(Duration::from_secs(600))
}

/// The list is searched for each request.
const MAX_ORIGINS: usize = 256;

#[derive(Debug)]
pub(crate) struct CorsFilter {
    /// `None`: all origins.
    origins: Option<Vec<AllowedOrigin>>,
    /// `None`: the method that the preflight request asks for.
    methods: Option<HeaderValue>,
    /// `None`: the headers that the preflight request asks for.
    headers: Option<HeaderValue>,
    expose: Option<HeaderValue>,
    credentials: bool,
    max_age: HeaderValue,
}

#[derive(Debug, PartialEq, Eq)]
enum AllowedOrigin {
    Exact(String),
    /// All hosts that end in `suffix`, such as `.example.com`.
    Subdomains {
        scheme: String,
        suffix: String,
    },
}

impl Filter for CorsFilter {
    const NAME: &'static str = "cors";
    const SUMMARY: &'static str = "Allows pages of other origins to use the route, and answers preflight requests \
        without a call. The pages can also read errors of the platform.";
    const EXAMPLE: &'static str =
        r#"{ use = "cors", origins = ["https://app.example", "https://*.example.com"], headers = ["content-type"] }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "origins",
            form: r#"["https://app.example", "https://*.example.com"]"#,
            default: None,
            meaning: "allowed origins: scheme, host and port; `*` for all, `*.` for all subdomains. At most 256",
        },
        FilterParameter {
            name: "methods",
            form: r#"["GET", "PUT"]"#,
            default: Some("(those that the preflight request asks for)"),
            meaning: "allowed methods",
        },
        FilterParameter {
            name: "headers",
            form: r#"["content-type"]"#,
            default: Some("(those that the preflight request asks for)"),
            meaning: "allowed request headers",
        },
        FilterParameter {
            name: "expose",
            form: r#"["x-total"]"#,
            default: Some("[]"),
            meaning: "reply headers that pages can read",
        },
        FilterParameter {
            name: "credentials",
            form: "true",
            default: Some("false"),
            meaning: "whether pages can send cookies and other credentials; not together with origins = \"*\"",
        },
        FilterParameter {
            name: "max-age",
            form: r#""10m""#,
            default: Some("10m"),
            meaning: "how long browsers cache the preflight response",
        },
    ];
    type Settings = CorsSettings;

    fn build(settings: CorsSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let mut errors = Vec::new();
        let origins = settings.origins.into_vec();
        if origins.is_empty() || origins.len() > MAX_ORIGINS {
            errors.push(FieldError::new("origins", format!("expected 1 to {MAX_ORIGINS} origins, or \"*\"")));
        }
        let allows_all = origins.iter().any(|origin| origin == "*");
        if allows_all && settings.credentials {
            let reason = "not together with origins = \"*\": any page could then act as the user who is logged in";
            errors.push(FieldError::new("credentials", reason));
        }
        let mut allowed = Vec::new();
        for (index, text) in origins.iter().enumerate().filter(|(_, text)| *text != "*") {
            match AllowedOrigin::parse(text) {
                Ok(origin) => allowed.push(origin),
                Err(reason) => errors.push(FieldError::new(format!("origins[{index}]"), reason)),
            }
        }
        let mut join = |field: &str, texts: Vec<String>, is_valid: fn(&str) -> bool| {
            for (index, text) in texts.iter().enumerate().filter(|(_, text)| !is_valid(text)) {
                errors.push(FieldError::new(format!("{field}[{index}]"), format!("{text:?} is not valid in HTTP")));
            }
            HeaderValue::try_from(texts.join(", ")).ok().filter(|_| !texts.is_empty())
        };
        let methods = join("methods", settings.methods.into_vec(), |text| Method::from_bytes(text.as_bytes()).is_ok());
        let headers = join("headers", settings.headers.into_vec(), |text| HeaderParameter::parse(text).is_ok());
        let expose = settings.expose.0.iter().map(|name| name.0.as_str().to_owned()).collect();
        let expose = join("expose", expose, |_| true);
        if !errors.is_empty() {
            return Err(errors);
        }
        let max_age = HeaderValue::from(settings.max_age.0.as_secs());
        let origins = (!allows_all).then_some(allowed);
        Ok(Self { origins, methods, headers, expose, credentials: settings.credentials, max_age })
    }
}

impl AllowedOrigin {
    fn parse(text: &str) -> Result<Self, String> {
        let error = || {
            format!(
                "invalid origin {text:?}: expected scheme, host and optional port without a path, such as \
                 \"https://app.example\""
            )
        };
        let (scheme, host) = text.split_once("://").ok_or_else(error)?;
        let has_only = |text: &str, punctuation: &[char]| {
            !text.is_empty() && text.chars().all(|char| char.is_ascii_alphanumeric() || punctuation.contains(&char))
        };
        let scheme = scheme.to_ascii_lowercase();
        let host = host.to_ascii_lowercase();
        let without_star = host.trim_prefix('*');
        if !has_only(&scheme, &['+', '-', '.']) || !has_only(without_star, &['.', '-', ':', '[', ']']) {
            return Err(error());
        }
        match host.strip_prefix('*') {
            Some(suffix) if suffix.starts_with('.') => Ok(Self::Subdomains { scheme, suffix: suffix.to_owned() }),
            Some(_) => Err(error()),
            None => Ok(Self::Exact(format!("{scheme}://{host}"))),
        }
    }

    fn matches(&self, origin: &str) -> bool {
        match self {
            Self::Exact(exact) => exact == origin,
            Self::Subdomains { scheme, suffix } => {
                let host = origin.strip_prefix(scheme.as_str()).and_then(|rest| rest.strip_prefix("://"));
                host.and_then(|host| host.strip_suffix(suffix.as_str())).is_some_and(|name| !name.is_empty())
            }
        }
    }
}

/// The method that a preflight request asks about; `None` for other requests.
pub(crate) fn preflight_method(parts: &Parts) -> Option<&HeaderValue> {
    let is_preflight = parts.method == Method::OPTIONS && parts.headers.contains_key(ORIGIN);
    if is_preflight { parts.headers.get(ACCESS_CONTROL_REQUEST_METHOD) } else { None }
}

impl CorsFilter {
    /// The response to a preflight request; `None` for other requests.
    pub(crate) fn answer_preflight(&self, parts: &Parts) -> Option<Response<()>> {
        let method = preflight_method(parts)?;
        let mut response = Response::new(());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        // Without configured methods or headers, the response repeats those of the request.
        for name in [&ORIGIN, &ACCESS_CONTROL_REQUEST_METHOD, &ACCESS_CONTROL_REQUEST_HEADERS] {
            headers.append(VARY, HeaderValue::from(name.clone()));
        }
        let Some(origin) = self.allow_origin(parts.headers.get(ORIGIN)) else { return Some(response) };
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, self.methods.clone().unwrap_or_else(|| method.clone()));
        let requested_headers = parts.headers.get(ACCESS_CONTROL_REQUEST_HEADERS);
        if let Some(allowed) = self.headers.as_ref().or(requested_headers) {
            headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, allowed.clone());
        }
        headers.insert(ACCESS_CONTROL_MAX_AGE, self.max_age.clone());
        if self.credentials {
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        Some(response)
    }

    /// Sets the CORS headers of a response to a request from this origin. They replace the function's own, because
    /// browsers reject responses with two.
    pub(crate) fn set_headers(&self, origin: Option<&HeaderValue>, headers: &mut HeaderMap) {
        for name in [ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_EXPOSE_HEADERS] {
            headers.remove(name);
        }
        if self.origins.is_some() {
            append_vary(headers, &ORIGIN);
        }
        let Some(allowed) = self.allow_origin(origin) else { return };
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
        if self.credentials {
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        if let Some(expose) = &self.expose {
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, expose.clone());
        }
    }

    /// The value of `Access-Control-Allow-Origin`; `None` if the origin is not allowed.
    fn allow_origin(&self, origin: Option<&HeaderValue>) -> Option<HeaderValue> {
        let origin = origin?;
        if self.origins.is_none() {
            return Some(HeaderValue::from_static("*"));
        }
        self.lists(origin.to_str().ok()?).then(|| origin.clone())
    }

    pub(crate) fn lists(&self, origin: &str) -> bool {
        self.origins.iter().flatten().any(|allowed| allowed.matches(origin))
    }
}

/// Adds a name to `Vary`, unless it is listed already.
pub(super) fn append_vary(headers: &mut HeaderMap, name: &HeaderName) {
    let listed = |value: &HeaderValue| {
        let mut names = value.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        names.any(|listed| listed.eq_ignore_ascii_case(name.as_str().as_bytes()) || listed == b"*")
    };
    if !headers.get_all(VARY).iter().any(listed) {
        headers.append(VARY, HeaderValue::from(name.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowed_origin_is_exact_or_a_subdomain() {
        let origin = |text| AllowedOrigin::parse(text).unwrap();
        assert!(origin("https://App.example:8443").matches("https://app.example:8443"));
        assert!(!origin("https://app.example").matches("http://app.example"));
        let subdomains = origin("https://*.example.com");
        assert!(subdomains.matches("https://a.example.com") && subdomains.matches("https://a.b.example.com"));
        for other in
            ["https://example.com", "https://.example.com", "https://evilexample.com", "http://a.example.com", "null"]
        {
            assert!(!subdomains.matches(other), "{other}");
        }
        for bad in ["app.example", "https://", "https://a/b", "https://*", "https://*x.com", "null", "https://a,b"] {
            assert!(AllowedOrigin::parse(bad).is_err(), "{bad}");
        }
    }
}
