//! The paths that servers can make of a request's path. Pure.
//!
//! Servers disagree on what separates segments and on what is part of a path at all. The gateway does not know a
//! function's server, so it considers every combination of the steps that any common one takes.

use std::borrow::Cow;

use onrush_types::RouteSpec;
use percent_encoding::percent_decode_str;

/// Maximum number of readings of a path. Paths of real clients have a few.
const MAX_READINGS: usize = 128;

/// Maximum size of all readings of a path.
const MAX_READING_BYTES: usize = 256 << 10;

/// One way to understand a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PathReading<'p> {
    pub(crate) path: Cow<'p, str>,
    /// Whether it drops a part that usually does not change the handler, such as `index.html`. Such a reading can lead
    /// to a more specific route, but does not take a request out of its own.
    pub(crate) is_alias: bool,
}

/// A path has more readings than the gateway checks.
#[derive(Debug)]
pub(crate) struct TooManyReadings;

/// Returns `None` if it does not apply.
type Step = fn(&str) -> Option<String>;

/// What servers may do to a path, in this order. Some steps are listed before and after decoding.
const STEPS: [Step; 10] = [
    replace_backslashes,
    remove_authority,
    remove_path_parameters,
    cut_at_semicolon,
    decode_slashes,
    decode_backslashes,
    remove_authority,
    remove_path_parameters,
    merge_slashes,
    resolve_dots,
];

/// The steps that lead to aliases.
const ALIAS_STEPS: [Step; 3] = [cut_at_terminator, trim_white_space, remove_index_file];

/// The normal form of a path, in which routes are matched. `None` if it contains `.` or `..`: some servers resolve
/// them and others do not, so a request could evade the filters of its route.
pub(crate) fn normalize_path(path: &str) -> Option<Cow<'_, str>> {
    let decoded = RouteSpec::normal_path(path);
    (!has_dot_segments(&decoded)).then_some(decoded)
}

pub(crate) fn has_dot_segments(path: &str) -> bool {
    let may_have_dots = path.starts_with('.') || has_pair(path, *b"/.");
    may_have_dots && path.split('/').any(|segment| matches!(segment, "." | ".."))
}

/// `str::contains` calls `memcmp` for each byte of a short path.
pub(crate) fn has_pair(path: &str, pair: [u8; 2]) -> bool {
    path.as_bytes().array_windows().any(|window| *window == pair)
}

/// Whether a path has no reading but itself. Does not allocate.
pub(crate) fn is_unambiguous(path: &str) -> bool {
    !path.bytes().any(|byte| matches!(byte, b'%' | b';' | b'\\'))
        && !has_pair(path, *b"//")
        && !has_dot_segments(path)
        && !path.split('/').any(is_index_file)
}

/// All readings of a path as the function gets it. The first is its normal form.
pub(crate) fn find_readings(path: &str) -> Result<Vec<PathReading<'_>>, TooManyReadings> {
    let mut readings = vec![PathReading { path: RouteSpec::normal_path(path), is_alias: false }];
    // Express matches before it decodes, so `/users/%6De` is `/users/:id` and not `/users/me`.
    if has_encoded_letter(path) {
        readings.push(PathReading { path: Cow::Borrowed(path), is_alias: false });
    }

    let mut bytes = path.len();
    let steps = STEPS.iter().map(|step| (step, false)).chain(ALIAS_STEPS.iter().map(|step| (step, true)));
    for (step, is_alias) in steps {
        for index in 0..readings.len() {
            let Some(changed) = step(&readings[index].path) else { continue };
            if readings.iter().any(|known| known.path == changed) {
                continue;
            }
            bytes += changed.len();
            if readings.len() == MAX_READINGS || bytes > MAX_READING_BYTES {
                return Err(TooManyReadings);
            }
            readings.push(PathReading { path: Cow::Owned(changed), is_alias });
        }
    }
    Ok(readings)
}

/// What a path in normal form means to servers that take `%2F` and `\` for slashes, merge them and resolve dots. `None`
/// if it has no such separators.
pub(crate) fn resolve_separators(path: &str) -> Option<String> {
    if !path.bytes().any(|byte| matches!(byte, b'%' | b'\\')) && !has_pair(path, *b"//") {
        return None;
    }
    let steps: [Step; 4] = [replace_backslashes, decode_slashes, merge_slashes, resolve_dots];
    steps.iter().fold(None, |changed, step| step(changed.as_deref().unwrap_or(path)).or(changed))
}

/// Whether a `..` removes one of the first `depth` segments, or climbs above the root.
pub(crate) fn climbs_above(path: &str, depth: usize) -> bool {
    let mut current = 0;
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." if current <= depth => return true,
            ".." => current -= 1,
            _ => current += 1,
        }
    }
    false
}

/// A path for comparisons that ignore encoding and case. The segments stay the same.
pub(crate) fn fold_path(path: &str) -> Cow<'_, str> {
    if !path.bytes().any(|byte| byte == b'%' || byte.is_ascii_uppercase() || !byte.is_ascii()) {
        return Cow::Borrowed(path);
    }
    // Through upper case, because some letters, such as the long s, meet others only there.
    let fold =
        |segment| percent_decode_str(segment).decode_utf8_lossy().to_uppercase().to_lowercase().replace('/', "%2f");
    Cow::Owned(path.split('/').map(fold).collect::<Vec<_>>().join("/"))
}

fn has_encoded_letter(path: &str) -> bool {
    let mut encoded = path.split('%').skip(1).filter_map(|after| u8::from_str_radix(after.get(..2)?, 16).ok());
    encoded.any(|byte| byte.is_ascii_alphanumeric())
}

/// WHATWG URL.
fn replace_backslashes(path: &str) -> Option<String> {
    path.contains('\\').then(|| path.replace('\\', "/"))
}

/// `//host/path` is a reference to another host for WHATWG URL, Python's `urlparse` and PHP's `parse_url`.
fn remove_authority(path: &str) -> Option<String> {
    let authority = path.strip_prefix("//")?.trim_start_matches('/');
    Some(authority.find('/').map_or("/", |end| &authority[end..]).to_owned())
}

/// Servlets remove `;name=value` from each segment.
fn remove_path_parameters(path: &str) -> Option<String> {
    let segments = path.split('/').map(|segment| segment.split(';').next().unwrap_or_default());
    path.contains(';').then(|| segments.collect::<Vec<_>>().join("/"))
}

/// Some routers take `;` for the beginning of the query.
fn cut_at_semicolon(path: &str) -> Option<String> {
    path.split_once(';').map(|(before, _)| before.to_owned())
}

/// WSGI, CGI and file servers decode the whole path before they split it.
fn decode_slashes(path: &str) -> Option<String> {
    path.contains("%2F").then(|| path.replace("%2F", "/"))
}

/// Servers that also run on Windows may take a decoded `\` for a separator.
fn decode_backslashes(path: &str) -> Option<String> {
    (path.contains("%5C") || path.contains('\\')).then(|| path.replace("%5C", "/").replace('\\', "/"))
}

fn merge_slashes(path: &str) -> Option<String> {
    path.contains("//").then(|| {
        let mut merged = String::with_capacity(path.len());
        for next in path.chars() {
            if next != '/' || !merged.ends_with('/') {
                merged.push(next);
            }
        }
        merged
    })
}

/// RFC 3986, section 5.2.4.
fn resolve_dots(path: &str) -> Option<String> {
    if !has_dot_segments(path) {
        return None;
    }
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    if path.ends_with("/.") || path.ends_with("/..") {
        segments.push("");
    }
    Some(format!("/{}", segments.join("/")))
}

/// Code that parses a decoded path again ends it at `?` or `#`, and C ends it at NUL.
fn cut_at_terminator(path: &str) -> Option<String> {
    let end = ["%3F", "%23", "%00"].iter().filter_map(|terminator| path.find(terminator)).min()?;
    Some(path[..end].to_owned())
}

/// `$` in a regular expression also matches before a final line feed, and some routers trim segments.
fn trim_white_space(path: &str) -> Option<String> {
    const WHITE_SPACE: [&str; 4] = ["%20", "%09", "%0A", "%0D"];
    fn trim(mut segment: &str) -> &str {
        while let Some(shorter) =
            WHITE_SPACE.iter().find_map(|space| segment.strip_prefix(space).or_else(|| segment.strip_suffix(space)))
        {
            segment = shorter;
        }
        segment
    }
    let is_padded = path.split('/').any(|segment| trim(segment).len() < segment.len());
    is_padded.then(|| path.split('/').map(trim).collect::<Vec<_>>().join("/"))
}

/// File servers answer `/a/` with `/a/index.html`, and PHP applications serve `/index.php/a` like `/a`.
pub(crate) fn remove_index_file(path: &str) -> Option<String> {
    let index = path.split('/').position(is_index_file)?;
    let mut segments: Vec<_> = path.split('/').collect();
    segments.remove(index);
    if index == segments.len() {
        segments.push("");
    }
    Some(segments.join("/"))
}

fn is_index_file(segment: &str) -> bool {
    ["index.html", "index.htm", "index.php"].iter().any(|name| segment.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_normalized_unless_it_has_dots() {
        for (path, expected) in [
            ("/a/b", Some("/a/b")),
            ("/%61dmin", Some("/admin")),
            ("/a%2fb%2F", Some("/a%2Fb%2F")),
            ("/a%zz%", Some("/a%zz%")),
            ("/%e4%", Some("/%E4%")),
            ("/a%3ab%40%21%2B%3F", Some("/a:b@!+%3F")),
            ("/%2561", Some("/%2561")),
            ("/a//b", Some("/a//b")),
            ("/.well-known/x", Some("/.well-known/x")),
            ("/a/...", Some("/a/...")),
            ("/a/../b", None),
            ("/a/%2E%2e/b", None),
            ("/a/.", None),
            ("/..", None),
            ("../a", None),
        ] {
            assert_eq!(normalize_path(path).as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn encoded_and_repeated_separators_are_resolved() {
        for (path, expected) in [
            ("/a/b", None),
            ("/a%3Fb", None),
            ("//admin/x", Some("/admin/x")),
            ("/admin%2Fx", Some("/admin/x")),
            ("/a\\..\\admin", Some("/admin")),
            ("/public/..%2Fadmin//x/", Some("/admin/x/")),
            ("/a%2F..%2F..%2F..", Some("/")),
            ("/a/b%2F.", Some("/a/b/")),
            ("//", Some("/")),
        ] {
            assert_eq!(resolve_separators(path).as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn only_ambiguous_paths_have_other_readings_and_their_size_is_bounded() {
        for (path, others) in [
            ("/", &[][..]),
            ("/A/b.c/.d/", &[]),
            ("/a;x/b", &["/a/b", "/a"]),
            ("//a/b", &["/b", "/a/b"]),
            ("/a/index.html", &["/a/"]),
            ("/index.php/a", &["/a"]),
            ("/a%0A", &["/a"]),
        ] {
            let readings = find_readings(path).unwrap();
            assert_eq!(readings[1..].iter().map(|reading| &*reading.path).collect::<Vec<_>>(), others, "{path}");
            assert_eq!(is_unambiguous(path), others.is_empty(), "{path}");
        }
        assert!(find_readings(&format!("/{}/a%2Fb;c\\d//e%5Cf", "x".repeat(60_000))).is_err());
        assert!(find_readings(&format!("/{}/https:%2F%2Fa;b/index.html", "x".repeat(8_000))).is_ok());
    }
}
