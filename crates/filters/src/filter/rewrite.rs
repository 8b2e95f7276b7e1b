//! `rewrite`: changes the path that the function sees.

mod patterns; // the paths that a rewrite can produce

use std::borrow::Cow;

use http::uri::PathAndQuery;
use onrush_invoke::InvokeError;
use onrush_types::{Code, RouteSpec};
use regex::{Regex, RegexBuilder};
use serde::Deserialize;

pub use self::patterns::RewrittenPaths;
use super::{FieldError, Filter, FilterParameter};
use crate::GatewayCount;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RewriteSettings {
    prefix: Option<String>,
    regex: Option<String>,
    to: String,
}

const MAX_TEXT_BYTES: usize = 512;

/// Memory limit for the compiled pattern and for its lazy DFA. Patterns that blow up are refused when the route is
/// set.
const MAX_REGEX_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) enum RewriteFilter {
    Prefix { prefix: String, to: String },
    Regex { regex: Regex, to: String },
    Template(Vec<TemplatePart>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TemplatePart {
    Text(String),
    Parameter(String),
}

impl Filter for RewriteFilter {
    const NAME: &'static str = "rewrite";
    const SUMMARY: &'static str = "Changes the path that the function sees; the query stays. `prefix` replaces the \
        beginning of the path, `regex` replaces the part that matches; without them, `to` is the new path, made from \
        the route's parameters. The path is matched in the same normal form as for routes: percent-encoded only \
        where necessary, in upper case.";
    const EXAMPLE: &'static str = r#"{ use = "rewrite", to = "/resize/{size}/{rest}" }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "to",
            form: r#""/v2", "/img/$1" or "/resize/{size}""#,
            default: None,
            meaning: "the replacement, at most 512 bytes. With `regex`, `$1` and `$name` are its groups; without \
                `prefix` and `regex`, `{name}` is a parameter of the route's path",
        },
        FilterParameter {
            name: "prefix",
            form: r#""/thumb""#,
            default: Some("(none)"),
            meaning: "whole segments at the beginning of the path; other paths are not changed",
        },
        FilterParameter {
            name: "regex",
            form: r#""^/i/([0-9]+)$""#,
            default: Some("(none)"),
            meaning: "a pattern in the syntax of the Rust crate `regex`, which matches in linear time and has \
                neither look-around nor backreferences; at most 512 bytes, and 256KiB compiled",
        },
    ];
    type Settings = RewriteSettings;

    fn build(settings: RewriteSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let RewriteSettings { prefix, regex, to } = settings;
        let texts = [("prefix", prefix.as_ref()), ("regex", regex.as_ref()), ("to", Some(&to))];
        let too_long: Vec<_> = texts
            .into_iter()
            .filter(|(_, text)| text.is_some_and(|text| text.len() > MAX_TEXT_BYTES))
            .map(|(name, _)| FieldError::new(name, format!("at most {MAX_TEXT_BYTES} bytes")))
            .collect();
        if !too_long.is_empty() {
            return Err(too_long);
        }
        let is_valid = !to.is_empty() && to.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'#' | b'?'));
        if !is_valid {
            let reason = "expected a path of visible ASCII characters without ? and #; percent-encode others, such \
                as %20";
            return Err(vec![FieldError::new("to", reason)]);
        }
        let must_be_absolute = |field: &str| Err(vec![FieldError::new(field, "must begin with /")]);
        match (prefix, regex) {
            (Some(_), Some(_)) => Err(vec![FieldError::new("regex", "set either `prefix` or `regex`, not both")]),
            (Some(prefix), None) if !prefix.starts_with('/') => must_be_absolute("prefix"),
            (Some(_), None) if !to.starts_with('/') => must_be_absolute("to"),
            (Some(prefix), None) => {
                let trim = |text: String| text.trim_end_matches('/').to_owned();
                Ok(Self::Prefix { prefix: trim(RouteSpec::normal_path(&prefix).into_owned()), to: trim(to) })
            }
            (None, Some(regex)) => {
                let built =
                    RegexBuilder::new(&regex).size_limit(MAX_REGEX_BYTES).dfa_size_limit(MAX_REGEX_BYTES).build();
                let regex = built.map_err(|error| vec![FieldError::new("regex", error.to_string())])?;
                Ok(Self::Regex { regex, to })
            }
            (None, None) => {
                parse_template(&to).map(Self::Template).map_err(|reason| vec![FieldError::new("to", reason)])
            }
        }
    }
}

pub(super) fn parse_template(to: &str) -> Result<Vec<TemplatePart>, String> {
    if !to.starts_with('/') {
        return Err("must begin with /".to_owned());
    }
    let mut parts = Vec::new();
    let mut rest = to;
    while let Some((text, after)) = rest.split_once('{') {
        let (name, after) = after.split_once('}').ok_or("a { is not closed")?;
        if !text.is_empty() {
            parts.push(TemplatePart::Text(text.to_owned()));
        }
        parts.push(TemplatePart::Parameter(name.trim_start_matches('*').to_owned()));
        rest = after;
    }
    if rest.contains('}') {
        return Err("a } has no matching {".to_owned());
    }
    if !rest.is_empty() {
        parts.push(TemplatePart::Text(rest.to_owned()));
    }
    Ok(parts)
}

impl RewriteFilter {
    /// The parameters of the route's path that the template uses.
    pub(crate) fn parameters(&self) -> impl Iterator<Item = &str> {
        let parts = match self {
            Self::Template(parts) => parts.as_slice(),
            Self::Prefix { .. } | Self::Regex { .. } => &[],
        };
        parts.iter().filter_map(|part| match part {
            TemplatePart::Parameter(name) => Some(name.as_str()),
            TemplatePart::Text(_) => None,
        })
    }

    /// The groups that `to` uses but the pattern does not have. They would be replaced by nothing.
    pub(crate) fn unknown_groups(&self) -> Vec<&str> {
        let Self::Regex { regex, to } = self else { return Vec::new() };
        let is_known = |name: &str| match name.parse::<usize>() {
            Ok(number) => number < regex.captures_len(),
            Err(_) => regex.capture_names().any(|known| known == Some(name)),
        };

        // `$$` is a dollar sign.
        let after_dollars = to.split("$$").flat_map(|part| part.split('$').skip(1));
        let names = after_dollars.filter_map(|text| match text.strip_prefix('{') {
            Some(braced) => braced.split_once('}').map(|(name, _)| name),
            None => text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').next(),
        });
        names.filter(|name| !name.is_empty() && !is_known(name)).collect()
    }

    /// The new path; `None` if it does not change. `path` is in normal form.
    pub(crate) fn rewrite_path<'a>(
        &self,
        path: &str,
        query: Option<&str>,
        parameter: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Option<PathAndQuery>, InvokeError> {
        let mut rewritten = match self {
            Self::Prefix { prefix, to } => match path.strip_prefix(prefix.as_str()) {
                Some("") if to.is_empty() => "/".to_owned(),
                Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("{to}{rest}"),
                _ => return Ok(None),
            },
            Self::Regex { regex, to } => match regex.replace(path, to.as_str()) {
                Cow::Borrowed(_) => return Ok(None),
                Cow::Owned(rewritten) => rewritten,
            },
            Self::Template(parts) => {
                let expand = |part: &TemplatePart| match part {
                    TemplatePart::Text(text) => text.clone(),
                    TemplatePart::Parameter(name) => parameter(name).unwrap_or_default().to_owned(),
                };
                parts.iter().map(expand).collect()
            }
        };
        if let Some(query) = query {
            rewritten.push('?');
            rewritten.push_str(query);
        }
        let valid = rewritten.starts_with('/').then(|| PathAndQuery::try_from(rewritten).ok()).flatten();
        let refuse = || {
            let message = format!("rewriting {path:?} does not give a valid path (filter rewrite)");
            InvokeError::refused(Code::BadRequest, message)
        };
        valid.map(Some).ok_or_else(refuse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn rewrite(
        prefix: Option<&str>,
        regex: Option<&str>,
        to: &str,
    ) -> Result<RewriteFilter, Vec<FieldError>> {
        let [prefix, regex] = [prefix, regex].map(|text| text.map(str::to_owned));
        RewriteFilter::build(RewriteSettings { prefix, regex, to: to.into() }, &GatewayCount::default())
    }

    fn rewritten(rewrite: &RewriteFilter, path: &str) -> String {
        let whole = PathAndQuery::try_from(path).unwrap();
        let parameter =
            |name: &str| [("size", "64"), ("rest", "a/b")].into_iter().find(|pair| pair.0 == name).map(|p| p.1);
        let changed = rewrite.rewrite_path(whole.path(), whole.query(), parameter).unwrap();
        changed.map_or_else(|| path.to_owned(), |path| path.to_string())
    }

    #[test]
    fn a_prefix_matches_whole_segments() {
        let to_v2 = rewrite(Some("/thumb/"), None, "/v2").unwrap();
        for (path, expected) in
            [("/thumb", "/v2"), ("/thumb/a?b=c", "/v2/a?b=c"), ("/thumbs/a", "/thumbs/a"), ("/x/thumb", "/x/thumb")]
        {
            assert_eq!(rewritten(&to_v2, path), expected);
        }
        let removed = rewrite(Some("/thumb"), None, "/").unwrap();
        assert_eq!((rewritten(&removed, "/thumb"), rewritten(&removed, "/thumb/a")), ("/".into(), "/a".into()));
        let encoded = rewrite(Some("/%7Eann"), None, "/home").unwrap();
        assert_eq!(rewritten(&encoded, "/~ann/a"), "/home/a", "the prefix is compared in normal form");
    }

    #[test]
    fn patterns_and_templates_build_a_new_path() {
        let pattern = rewrite(None, Some("^/i/([0-9]+)$"), "/img/$1").unwrap();
        assert_eq!((rewritten(&pattern, "/i/7?x"), rewritten(&pattern, "/i/x")), ("/img/7?x".into(), "/i/x".into()));
        let template = rewrite(None, None, "/r/{size}/{*rest}").unwrap();
        assert_eq!(rewritten(&template, "/whatever?q=1"), "/r/64/a/b?q=1");
        assert_eq!(template.parameters().collect::<Vec<_>>(), ["size", "rest"]);
        let invalid = rewrite(None, Some("^/"), "x").unwrap();
        assert_eq!(invalid.rewrite_path("/a", None, |_| None).unwrap_err().code, Code::BadRequest);
    }

    #[test]
    fn oversized_patterns_and_invalid_paths_are_refused() {
        let long = "a".repeat(513);
        for (prefix, regex, to, field) in [
            (None, Some("(a{1000}){1000}"), "/x", "regex"),
            (None, Some("[\\w\\W]{0,5000}\\p{L}{5000}"), "/x", "regex"),
            (None, Some("(?=a)"), "/x", "regex"),
            (None, Some(&*long), "/x", "regex"),
            (Some("/a"), Some("a"), "/x", "regex"),
            (Some("a"), None, "/x", "prefix"),
            (Some("/a"), None, "x", "to"),
            (None, None, "x", "to"),
            (None, None, "/{a", "to"),
            (None, None, "/a}", "to"),
            (None, None, "/a b", "to"),
            (None, None, "/a?b", "to"),
        ] {
            let found = rewrite(prefix, regex, to).unwrap_err();
            assert_eq!(found[0].field, field, "{prefix:?} {regex:?} {to:?}: {found:?}");
        }
    }
}
