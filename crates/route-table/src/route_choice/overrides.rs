//! Headers and query parameters with which frameworks let a client replace the method or the path of its request.

use http::{Method, Uri, request::Parts};
use onrush_filters::is_same_variable;
use percent_encoding::percent_decode_str;

/// Read by Express's `method-override`, Rack, Symfony, Laravel, ASP.NET and others.
const METHOD_HEADERS: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];

/// Read by PHP frameworks that support IIS.
const PATH_HEADERS: [&str; 2] = ["x-original-url", "x-rewrite-url"];

/// The methods that routes can tell apart. TRACE stands for all that they cannot list.
const METHODS: [Method; 8] = [
    Method::GET,
    Method::HEAD,
    Method::POST,
    Method::PUT,
    Method::PATCH,
    Method::DELETE,
    Method::OPTIONS,
    Method::TRACE,
];

/// Maximum number of headers with a path. A proxy adds one.
const MAX_PATHS: usize = 4;

/// What a function may take for the request's method and path instead.
#[derive(Default)]
pub(super) struct Overrides {
    pub(super) methods: Vec<Method>,
    pub(super) paths: Vec<String>,
}

impl Overrides {
    /// Allocates only if the request has overrides. `None` if it has too many.
    pub(super) fn of(parts: &Parts) -> Option<Self> {
        let mut overrides = Self::default();
        // Python's servers turn the method into upper case.
        if parts.method.as_str().bytes().any(|byte| byte.is_ascii_lowercase()) {
            overrides.add_methods(parts.method.as_str());
        }
        for (name, value) in parts.headers.iter().filter(|(name, _)| name.as_str().starts_with('x')) {
            let is_one_of = |known: &[&str]| known.iter().any(|known| is_same_variable(name.as_str(), known));
            if is_one_of(&METHOD_HEADERS) {
                overrides.add_methods(&String::from_utf8_lossy(value.as_bytes()));
            } else if is_one_of(&PATH_HEADERS) {
                let path = path_of(&String::from_utf8_lossy(value.as_bytes()));
                overrides.paths.extend(Some(path).filter(|path| path != parts.uri.path()));
            }
        }
        for (name, value) in parts.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('=')) {
            // PHP reads `.method` as `_method`.
            if matches!(&*percent_decode_str(name).decode_utf8_lossy(), "_method" | ".method") {
                overrides.add_methods(&percent_decode_str(value).decode_utf8_lossy());
            }
        }
        (overrides.paths.len() <= MAX_PATHS).then_some(overrides)
    }

    fn add_methods(&mut self, list: &str) {
        for name in list.split([',', ' ', '\t', '+']).filter(|name| !name.is_empty()) {
            let known = METHODS.into_iter().find(|method| method.as_str().eq_ignore_ascii_case(name));
            let method = known.unwrap_or(Method::TRACE);
            if !self.methods.contains(&method) {
                self.methods.push(method);
            }
        }
    }
}

/// The path of an absolute or relative URL.
fn path_of(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    match url.parse::<Uri>() {
        Ok(uri) if uri.scheme().is_some() => uri.path().to_owned(),
        _ if url.starts_with('/') => url.to_owned(),
        _ => format!("/{url}"),
    }
}
