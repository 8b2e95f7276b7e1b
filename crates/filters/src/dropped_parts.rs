//! `cookies` and `drop-query` of `cache` and `coalesce`: what is removed from requests, so that more are identical.

use http::uri::PathAndQuery;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::filter::FieldError;

const MAX_PATTERNS: usize = 64;
const MAX_PATTERN_BYTES: usize = 128;

/// What happens to the cookies of a request that can be shared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CookiePolicy {
    Keep,
    Drop,
}

/// Names of query parameters; one that ends with `*` is a prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct QueryPatterns(Vec<String>);

impl QueryPatterns {
    pub(crate) fn build(patterns: &[String]) -> Result<Self, FieldError> {
        if patterns.len() > MAX_PATTERNS {
            return Err(FieldError::new("drop-query", format!("at most {MAX_PATTERNS} names")));
        }
        let is_valid = |pattern: &&String| {
            let name = pattern.trim_suffix('*');
            (1..=MAX_PATTERN_BYTES).contains(&pattern.len()) && !name.contains(['*', '&', '=', '?', '#', ',', ' '])
        };
        if let Some(invalid) = patterns.iter().find(|pattern| !is_valid(pattern)) {
            let reason = format!(
                "invalid name {invalid:?}: expected one parameter such as \"fbclid\" or a prefix such as \"utm_*\", of \
                 at most {MAX_PATTERN_BYTES} bytes"
            );
            return Err(FieldError::new("drop-query", reason));
        }

        let mut patterns: Vec<_> =
            patterns.iter().map(|pattern| percent_decode_str(pattern).decode_utf8_lossy().into_owned()).collect();
        patterns.sort_unstable();
        patterns.dedup();
        Ok(Self(patterns))
    }

    fn matches(&self, pair: &str) -> bool {
        let name = percent_decode_str(pair.split_once('=').map_or(pair, |(name, _)| name)).decode_utf8_lossy();
        self.0
            .iter()
            .any(|pattern| pattern.strip_suffix('*').map_or(*name == **pattern, |start| name.starts_with(start)))
    }

    /// The target without the matching parameters; `None` if it has none. The others keep their order and encoding.
    pub(crate) fn remove_from(&self, target: &PathAndQuery) -> Option<PathAndQuery> {
        let pairs = target.query().filter(|_| !self.0.is_empty())?.split('&');
        if !pairs.clone().any(|pair| self.matches(pair)) {
            return None;
        }
        let query = pairs.filter(|pair| !self.matches(pair)).collect::<Vec<_>>().join("&");
        let separator = if query.is_empty() { "" } else { "?" };
        PathAndQuery::try_from(format!("{}{separator}{query}", target.path())).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_parameters_are_removed() {
        let patterns = QueryPatterns::build(&["utm_*", "fbclid", "a[]"].map(str::to_owned)).unwrap();
        for (target, expected) in [
            ("/a?fbclid=1", Some("/a")),
            ("/a?z=%20&utm_source=x&b&fbclid&utm_=1", Some("/a?z=%20&b")),
            ("/a?utm%5Fsource=x&a%5B%5D=1&", Some("/a")),
            ("/a?xfbclid=1&fbclid2=1&q=utm_a&FBCLID=1", None),
            ("/fbclid", None),
        ] {
            let removed = patterns.remove_from(&PathAndQuery::from_static(target));
            assert_eq!(removed.as_ref().map(PathAndQuery::as_str), expected, "{target}");
        }
        for invalid in ["", "*_id", "a=b", "a,b"] {
            assert!(QueryPatterns::build(&[invalid.to_owned()]).is_err(), "{invalid}");
        }
    }
}
