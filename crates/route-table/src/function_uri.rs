//! A request's path, and the part of it that the function sees.

use http::{HeaderValue, uri::PathAndQuery};

/// The path and query that a function sees.
#[derive(Debug, Clone)]
pub struct FunctionUri {
    /// After `rewrite`, and without the prefix.
    pub path_and_query: PathAndQuery,
    /// The beginning of the requested path that was removed. Functions need it for links to themselves.
    pub removed_prefix: Option<HeaderValue>,
}

impl FunctionUri {
    /// A path without a removed prefix.
    pub const fn new(path_and_query: PathAndQuery) -> Self {
        Self { path_and_query, removed_prefix: None }
    }

    /// What is left of the path `requested` after its prefix was removed: `/`, or the end of it.
    pub fn without_prefix(requested: &str, path_and_query: PathAndQuery) -> Self {
        let inner = path_and_query.path();
        let prefix = requested.strip_suffix(inner).or_else(|| (inner == "/").then_some(requested));
        let prefix = prefix.filter(|prefix| !prefix.is_empty());
        let removed_prefix = prefix.and_then(|prefix| HeaderValue::from_bytes(prefix.as_bytes()).ok());
        Self { path_and_query, removed_prefix }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_is_what_the_function_does_not_see() {
        for (requested, inner, prefix) in [
            ("/function/shop@3/a/b", "/a/b?c=/d", Some("/function/shop@3")),
            ("/function/shop", "/", Some("/function/shop")),
            ("/function/shop/", "/", Some("/function/shop")),
            ("/function/shop//", "//", Some("/function/shop")),
            ("/a/b", "/a/b", None),
            ("/", "/", None),
            ("/thumb/a", "/v2/a", None),
        ] {
            let uri = FunctionUri::without_prefix(requested, PathAndQuery::try_from(inner).unwrap());
            assert_eq!(uri.removed_prefix.as_ref().map(|prefix| prefix.to_str().unwrap()), prefix, "{requested}");
        }
    }
}
