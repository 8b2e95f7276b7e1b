//! Paths of routes: segments, normalization and validation.

use std::borrow::Cow;

use super::RouteSpec;

/// First segments that the gateway serves itself, on every host. Names that begin with `_onrush` are reserved as well.
pub const RESERVED_PATHS: [&str; 4] = ["function", "async-function", "healthz", "readyz"];

/// Maximum length of a route's path, in bytes.
const MAX_PATH_BYTES: usize = 1_024;

/// Maximum number of parameters of one path.
const MAX_PARAMETERS: usize = 16;

/// Maximum length of a parameter's name, in bytes.
const MAX_NAME_BYTES: usize = 32;

/// A segment of a route's path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathSegment<'a> {
    /// Exactly this text. Empty at the end only: `/a/` has an empty segment after `a`, `/` has no other.
    Literal(&'a str),
    /// `{name}`: one segment that is not empty.
    Parameter(&'a str),
    /// `{*name}`: the rest of the path, which may be empty.
    Rest(&'a str),
}

/// The segments of a route's path. Malformed parameters are returned as literals.
pub fn segments(path: &str) -> impl Iterator<Item = PathSegment<'_>> {
    path.trim_prefix('/').split('/').map(|text| {
        let name = text.strip_prefix('{').and_then(|text| text.strip_suffix('}'));
        match name.map(|name| (name, name.strip_prefix('*'))) {
            None => PathSegment::Literal(text),
            Some((_, Some(rest))) => PathSegment::Rest(rest),
            Some((name, None)) => PathSegment::Parameter(name),
        }
    })
}

impl RouteSpec {
    /// Normalizes a path or a part of one, as routes are matched: percent-encoding is removed where it is not needed
    /// and otherwise in upper case. An encoded `/` stays encoded, so the segments do not change.
    pub fn normal_path(path: &str) -> Cow<'_, str> {
        if !path.contains('%') {
            return Cow::Borrowed(path);
        }
        let mut decoded = String::with_capacity(path.len());
        let mut rest = path;
        while let Some((before, after)) = rest.split_once('%') {
            decoded.push_str(before);
            let digits = after.get(..2).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
            let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
            match (byte, digits) {
                (Some(byte), _) if is_path_char(byte) => decoded.push(byte.into()),
                (_, Some(digits)) => {
                    decoded.push('%');
                    decoded.push_str(&digits.to_ascii_uppercase());
                }
                (_, None) => decoded.push('%'),
            }
            rest = digits.map_or(after, |_| &after[2..]);
        }
        decoded.push_str(rest);
        Cow::Owned(decoded)
    }
}

/// All problems of a path.
pub(super) fn problems(path: &str) -> Vec<String> {
    if !path.starts_with('/') {
        return vec![format!("must begin with '/', not {:?}", shortened(path))];
    }
    if path.len() > MAX_PATH_BYTES {
        return vec![format!("has at most {MAX_PATH_BYTES} bytes, not {}", path.len())];
    }
    let mut problems = Vec::new();
    let mut names: Vec<&str> = Vec::new();
    let count = segments(path).count();
    for (at, segment) in segments(path).enumerate() {
        let last = at + 1 == count;
        match segment {
            PathSegment::Literal("") if last => {}
            PathSegment::Literal("") => problems.push("has two '/' in a row".to_owned()),
            PathSegment::Literal(text) => problems.extend(literal_problem(text)),
            PathSegment::Parameter(name) => {
                problems.extend(name_problem(name, &names));
                names.push(name);
            }
            PathSegment::Rest(name) => {
                problems.extend(name_problem(name, &names));
                names.push(name);
                if !last {
                    problems.push(format!("{{*{name}}} takes all that is left, so it must be the end"));
                }
            }
        }
    }
    if names.len() > MAX_PARAMETERS {
        problems.push(format!("has at most {MAX_PARAMETERS} parameters, not {}", names.len()));
    }
    if let Some(PathSegment::Literal(first)) = segments(path).next()
        && (RESERVED_PATHS.contains(&first) || first.starts_with("_onrush"))
    {
        problems.push(format!("/{first} is the gateway's own; choose another beginning"));
    }
    problems
}

/// What is wrong with a literal segment. `%3A` and the like are accepted although they are not normalized, because
/// older builds accept them and all replicas have to agree; the gateway matches them by what they stand for.
fn literal_problem(text: &str) -> Option<String> {
    if text.contains(['{', '}']) {
        return Some(format!("{text:?}: a parameter is a whole segment, {{name}}, or {{*name}} at the end"));
    }
    if text.contains(['?', '#']) {
        return Some(format!("{text:?}: a route goes by the path alone, not by a query or a fragment"));
    }
    if matches!(text, "." | "..") {
        return Some(format!("{text:?}: write the path that it stands for"));
    }
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            if !is_path_char(byte) {
                return Some(format!(
                    "{text:?}: percent-encode what is not a letter, a digit or one of -._~!$&'()*+,;=:@"
                ));
            }
            continue;
        }
        let high = bytes.next().and_then(hex_digit);
        let low = bytes.next().and_then(hex_digit);
        let Some((high, low)) = high.zip(low) else {
            return Some(format!("{text:?}: behind '%' come two digits of 0-9 and A-F, in upper case"));
        };
        let encoded = high << 4 | low;
        if is_unreserved(encoded) {
            let plain = char::from(encoded);
            return Some(format!("{text:?}: write {plain:?} as it is; only what needs it is percent-encoded"));
        }
    }
    None
}

fn name_problem(name: &str, before: &[&str]) -> Option<String> {
    let mut bytes = name.bytes();
    let begins = bytes.next().is_some_and(|byte| byte.is_ascii_alphabetic() || byte == b'_');
    if !begins || !bytes.all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') || name.len() > MAX_NAME_BYTES {
        let shown = shortened(name);
        return Some(format!(
            "{{{shown}}}: a parameter's name has 1 to {MAX_NAME_BYTES} of A-Z, a-z, 0-9 and '_', and no digit in front"
        ));
    }
    before.contains(&name).then(|| format!("{{{name}}} is there twice"))
}

/// Whether RFC 3986 allows this byte in a path segment without encoding.
fn is_path_char(byte: u8) -> bool {
    is_unreserved(byte) || b"!$&'()*+,;=:@".contains(&byte)
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}

fn hex_digit(byte: u8) -> Option<u8> {
    match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'A'..=b'F' => Some(byte - b'A' + 10),
        _ => None,
    }
}

/// A text of bounded length for messages.
pub(super) fn shortened(text: &str) -> String {
    text.chars().take(80).collect()
}
