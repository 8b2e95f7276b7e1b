//! Patterns of paths, with `*` for any text and `:name` for a segment. Pure.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use regex::Regex;

/// What a path in a URL cannot contain, apart from characters beyond ASCII.
const PATH: &AsciiSet = &URL.add(b'%').add(b'?').add(b'#').add(b'\\');

/// What the value of a query's parameter cannot contain.
const PARAMETER: &AsciiSet = &PATH.add(b'&').add(b'=').add(b'+').add(b';');

/// What no part of a URL can contain.
const URL: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`').add(b'{').add(b'}');

/// The name under which a pattern captures its `*`.
const SPLAT: &str = "splat";

/// Maximum length of a pattern.
const MAX_PATTERN_BYTES: usize = 2_000;

/// Stands for `%2F` in a decoded path. A slash would give a file a second name, and no file has this character.
pub(crate) const ENCODED_SLASH: &str = "\0";

/// Decodes a URL's path, for lookups of files and rules. `None` if it is not text.
pub(crate) fn decode_path(path: &str) -> Option<Cow<'_, str>> {
    if !path.contains('%') {
        return Some(Cow::Borrowed(path));
    }
    // `ENCODED_SLASH` and `PRIVATE_FILE_MARK`.
    if path.contains("%00") || path.contains("%01") {
        return None;
    }
    let path = path.replace("%2F", ENCODED_SLASH).replace("%2f", ENCODED_SLASH);
    Some(Cow::Owned(percent_decode_str(&path).decode_utf8().ok()?.into_owned()))
}

/// A decoded path as a URL has it.
pub(crate) fn encode_path(path: &str) -> Cow<'_, str> {
    utf8_percent_encode(path, PATH).into()
}

/// Encodes what a person has written into a URL, and keeps what is encoded already.
pub(crate) fn encode_url(url: &str) -> Cow<'_, str> {
    utf8_percent_encode(url, URL).into()
}

/// Matches decoded paths.
#[derive(Debug)]
pub(crate) struct PathPattern(Regex);

impl PathPattern {
    /// A pattern in which only `*` is special.
    pub(crate) fn with_wildcards(text: &str) -> Result<Self, String> {
        let parts: Vec<_> = text.split('*').map(escape_literal).collect();
        Self::compile(text, &parts.join(".*"))
    }

    /// A pattern whose `*` and `:name` are captured. Before the first slash, a placeholder is a label of a host.
    pub(crate) fn with_placeholders(text: &str) -> Result<Self, String> {
        let mut expression = String::new();
        let mut names = Vec::new();
        let mut rest = text;
        while let Some(start) = rest.find(['*', ':']) {
            expression.push_str(&escape_literal(&rest[..start]));
            let is_in_host = !text[..text.len() - rest.len() + start].contains('/');
            let after = &rest[start + 1..];
            let (name, matched, length) = match (&rest[start..=start], placeholder_name(after)) {
                ("*", _) => (SPLAT, ".*", 0),
                (_, Some(name)) => (name, if is_in_host { "[^/.]+" } else { "[^/]+" }, name.len()),
                (_, None) => {
                    expression.push(':');
                    rest = after;
                    continue;
                }
            };
            if names.contains(&name) {
                let repeated = if name == SPLAT { "*".to_owned() } else { format!(":{name}") };
                return Err(format!("{text} has {repeated} twice; it may occur once"));
            }
            names.push(name);
            expression.push_str(&format!("(?<{name}>{matched})"));
            rest = &after[length..];
        }
        expression.push_str(&escape_literal(rest));
        Self::compile(text, &expression)
    }

    fn compile(text: &str, expression: &str) -> Result<Self, String> {
        if text.len() > MAX_PATTERN_BYTES {
            return Err(format!("a pattern has {} bytes; the limit is {MAX_PATTERN_BYTES}", text.len()));
        }
        check_bare_path(text)?;
        Regex::new(&format!("(?s)^{expression}$")).map(Self).map_err(|_| format!("{text} is not a valid pattern"))
    }

    pub(crate) fn matches(&self, path: &str) -> bool {
        self.0.is_match(path)
    }

    /// Whether it has a placeholder with this name.
    pub(crate) fn captures(&self, name: &str) -> bool {
        self.0.capture_names().any(|known| known == Some(name))
    }

    /// Replaces `:splat` and `:name` in `template` by the encoded parts of `path`, which matches.
    pub(crate) fn expand<'t>(&self, path: &str, template: &'t str) -> Cow<'t, str> {
        let captures = if template.contains(':') { self.0.captures(path) } else { None };
        let Some(captures) = captures else { return Cow::Borrowed(template) };

        let mut parts = template.split(':');
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match placeholder_name(part).and_then(|name| Some((name, captures.name(name)?))) {
                Some((name, value)) => {
                    let reserved = if expanded.contains('?') { PARAMETER } else { PATH };
                    let encoded = utf8_percent_encode(value.as_str(), reserved).to_string();
                    expanded.push_str(&encoded.replace("%00", "%2F"));
                    expanded.push_str(&part[name.len()..]);
                }
                None => expanded.extend([":", part]),
            }
        }
        Cow::Owned(expanded)
    }
}

/// Refuses what could match no request.
pub(crate) fn check_bare_path(text: &str) -> Result<(), String> {
    if text.contains(['?', '#']) {
        return Err(format!("{text} has a query or a fragment, but only the path is compared; remove it"));
    }
    Ok(())
}

/// What follows `https://` or `http://`, in either case.
pub(crate) fn strip_scheme(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_once("://")?;
    (scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("http")).then_some(rest)
}

/// Whether a pattern has `*` or a placeholder.
pub(crate) fn has_placeholders(text: &str) -> bool {
    text.contains('*') || text.split(':').skip(1).any(|after| placeholder_name(after).is_some())
}

/// The name at the start of the text that follows a colon.
pub(crate) fn placeholder_name(text: &str) -> Option<&str> {
    let end = text.find(|next: char| !next.is_ascii_alphanumeric() && next != '_').unwrap_or(text.len());
    text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_').then(|| &text[..end])
}

fn escape_literal(text: &str) -> String {
    regex::escape(&decode_path(text).unwrap_or(Cow::Borrowed(text)))
}
