//! The parts of a client's URLs that may be kept: no query, no e-mail address, and nothing that is named or looks like
//! a credential.

use std::{fmt::Write as _, ops::Range};

use onrush_types::{PathSegment, SecretWords, segments};

/// Bytes of a path that are examined.
const MAX_EXAMINED_BYTES: usize = 256;

/// Bytes of a text that are kept.
const MAX_TEXT_BYTES: usize = 100;

/// Stands for what was left out.
const OMISSION: char = '…';

/// A segment with so many characters in random words may be a credential.
const MIN_RANDOM_CHARS: usize = 12;

/// Letters of one case in a row, from which they count as random.
const MAX_WORD_CHARS: usize = 16;

/// The end of a random text tells pages apart. Its start would not: many ids start with their time.
const KEPT_RANDOM_CHARS: usize = 4;

/// A request's path for statistics and logs: at most about 100 bytes of printable text, without query, credentials and
/// e-mail addresses. At most the first `public_segments` are kept, which [`count_public_segments`] tells for a route.
pub fn redact_path(path: &str, public_segments: usize) -> String {
    let examined = examined_part(path);
    let is_cut = examined.len() + char::MAX.len_utf8() > MAX_EXAMINED_BYTES;
    let query_start = ["%3F", "%3f"].into_iter().filter_map(|mark| examined.find(mark)).min();
    let examined = &examined[..query_start.unwrap_or(examined.len())];

    let mut kept = String::new();
    let mut is_secret = false;
    let mut rest = examined.split('/').skip(1).enumerate().peekable();
    while let Some((index, segment)) = rest.next() {
        kept.push('/');
        // The start of a credential does not look like one.
        let is_partial = is_cut && rest.peek().is_none();
        if is_partial || (!segment.is_empty() && (is_secret || index >= public_segments)) {
            kept.push(OMISSION);
            break;
        }
        is_secret |= has_secret_word(segment);
        push_segment(&mut kept, segment, is_secret);
    }
    limit_text(if kept.is_empty() { "/".to_owned() } else { kept })
}

/// The start of a path, before its query or its parameters. It may contain credentials.
pub(crate) fn examined_part(path: &str) -> &str {
    let path = &path[..path.floor_char_boundary(MAX_EXAMINED_BYTES)];
    &path[..path.find(['?', '#', ';']).unwrap_or(path.len())]
}

/// How many segments of a route's path precede its first parameter with a name such as `{token}`.
pub fn count_public_segments(route_path: &str) -> usize {
    let is_secret = |segment| match segment {
        PathSegment::Parameter(name) | PathSegment::Rest(name) => has_secret_word(name),
        PathSegment::Literal(_) => false,
    };
    segments(route_path).position(is_secret).unwrap_or(usize::MAX)
}

/// The host of a `Referer`, with its port. The other parts are another site's, whose secrets cannot be recognized.
pub(crate) fn referrer_host(referrer: &[u8]) -> Option<&str> {
    let (_, rest) = str::from_utf8(referrer).ok()?.split_once("://")?;
    let authority = rest.split(['/', '?', '#', '\\']).next()?.rsplit('@').next()?;
    let host = authority.trim_end_matches(|char: char| char.is_ascii_digit()).strip_suffix(':').unwrap_or(authority);
    let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    let is_address =
        host.starts_with('[') && host.bytes().all(|byte| byte.is_ascii_hexdigit() || b"[]:.".contains(&byte));
    (!host.is_empty() && authority.len() <= MAX_TEXT_BYTES && (is_name || is_address)).then_some(authority)
}

/// Cuts a long text, and frees the capacity that it does not need.
pub(crate) fn limit_text(mut text: String) -> String {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        text.push(OMISSION);
    }
    text.shrink_to_fit();
    text
}

/// Percent-encodes what is not printable ASCII.
pub(crate) fn push_printable(kept: &mut String, text: &str) {
    for byte in text.bytes() {
        if matches!(byte, b' '..=b'~') {
            kept.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            write!(kept, "%{byte:02X}").ok();
        }
    }
}

fn push_segment(kept: &mut String, segment: &str, has_secret_name: bool) {
    if has_mail_address(segment) {
        kept.push(OMISSION);
        return;
    }
    // `token=VALUE`, or `USER:PASSWORD@HOST` in a URL that is part of the path.
    let value_start = segment.find(['=', ':']).filter(|_| has_secret_name || segment.contains('@'));
    let public = &segment[..value_start.map_or(segment.len(), |at| at + 1)];
    match find_random_span(public) {
        Some(span) => {
            push_printable(kept, &public[..span.start]);
            kept.push(OMISSION);
            push_printable(kept, &public[public.floor_char_boundary(span.end - KEPT_RANDOM_CHARS)..]);
        }
        None => push_printable(kept, public),
    }
    if public.len() < segment.len() {
        kept.push(OMISSION);
    }
}

/// Whether a segment has `NAME@HOST.DOMAIN`, also percent-encoded once or twice.
fn has_mail_address(segment: &str) -> bool {
    if !segment.contains(['@', '%']) {
        return false;
    }
    let decoded = segment.to_ascii_lowercase().replace("%25", "%").replace("%40", "@").replace("%2e", ".");
    decoded.trim_start_matches('@').split('@').skip(1).any(|host| host.contains('.') && !is_version_or_scale(host))
}

/// What follows the `@` of `react@18.2.0` or `logo@2x.png`, but not that of `li@163.com`.
fn is_version_or_scale(text: &str) -> bool {
    let rest = text.trim_start_matches(|char: char| char.is_ascii_digit());
    rest.len() < text.len() && matches!(rest.as_bytes(), [b'.', b'0'..=b'9', ..] | [b'x', b'.' | b'-', ..])
}

/// From the first random word of a segment to its last, if together they are long enough for a credential.
fn find_random_span(segment: &str) -> Option<Range<usize>> {
    let mut span: Option<Range<usize>> = None;
    let mut random_chars = 0;
    for word in find_words(segment).filter(|word| is_random(&segment.as_bytes()[word.clone()])) {
        random_chars += word.len();
        span = Some(span.map_or(word.start, |span| span.start)..word.end);
    }
    span.filter(|_| random_chars >= MIN_RANDOM_CHARS)
}

/// The runs of letters and digits. A percent-encoded byte separates them.
fn find_words(text: &str) -> impl Iterator<Item = Range<usize>> {
    let bytes = text.as_bytes();
    let mut at = 0;
    std::iter::from_fn(move || {
        while !bytes.get(at)?.is_ascii_alphanumeric() {
            at += if bytes[at] == b'%' { 3 } else { 1 };
        }
        let start = at;
        at += bytes[start..].iter().take_while(|byte| byte.is_ascii_alphanumeric()).count();
        Some(start..at)
    })
}

/// Whether a word is neither a short number, nor written like words of a language.
fn is_random(word: &[u8]) -> bool {
    let is_number = word.iter().all(u8::is_ascii_digit) && word.len() < MIN_RANDOM_CHARS;
    let is_acronym = word.iter().all(u8::is_ascii_uppercase) && word.len() < MAX_WORD_CHARS;
    let capitals = word.iter().filter(|byte| byte.is_ascii_uppercase()).count();
    let is_lowercase = |part: &[u8]| part.len() < MAX_WORD_CHARS && part.iter().all(u8::is_ascii_lowercase);
    let is_camel_case = capitals <= word.len().div_ceil(4) && word.split(u8::is_ascii_uppercase).all(is_lowercase);
    !is_number && !is_acronym && !is_camel_case
}

/// What follows such a word in a path, or has it as a parameter's name, is secret however short it is.
fn has_secret_word(text: &str) -> bool {
    find_words(text).any(|word| {
        let word = &text[word];
        let singular = word.trim_suffix(['s', 'S']);
        // Also the last word of `accessToken`.
        let last = &singular[singular.rfind(|char: char| char.is_ascii_uppercase()).unwrap_or(0)..];
        SecretWords::OfPath
            .iter()
            .any(|secret| secret.eq_ignore_ascii_case(singular) || secret.eq_ignore_ascii_case(last))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_paths_are_kept() {
        for path in [
            "/",
            "/p/4711/",
            "/blog/2027/01/The-secret-of-10-viral-posters",
            "/assets/index-BxK3a9_d.js",
            "/@alice/logo@2x.png",
            "/npm/%40scope%2Fchart.js@4.5.0/a@latest",
            "/wiki/%E6%97%A5%E6%9C%AC%E8%AA%9E%E6%97%A5%E6%9C%AC",
            "/cdn-cgi/image/width=400,format=auto/a.jpg",
            "/reset-password/",
            "/api/getUserProfileById",
            "/<script>",
        ] {
            assert_eq!(redact_path(path, usize::MAX), path);
        }
    }

    #[test]
    fn queries_credentials_and_mail_addresses_are_omitted() {
        let long = format!("/{}/hunter2hunter2", "a-".repeat(124));
        for (path, expected) in [
            ("/a?token=b", "/a"),
            ("/a;jsessionid=b", "/a"),
            ("/proxy/https%3A%2F%2Fa.example%2Fb%3fc=d", "/proxy/https%3A%2F%2Fa.example%2Fb"),
            ("/proxy/https://user:word@a.example/b", "/proxy/https://…/b"),
            ("/proxy/https://user:word@10.0.0.1/b", "/proxy/https://user:…/b"),
            ("/users/ada.king+news@example.org/posts", "/users/…/posts"),
            ("/users/li%40163%2Ecom.json", "/users/…"),
            ("/to/ada%2540example.org/@ada@example.org", "/to/…/…"),
            ("/hooks/github/abc", "/hooks/…"),
            ("/reset-password/123456", "/reset-password/…"),
            ("/a/accessToken=abc/d", "/a/accessToken=…/…"),
            ("/photos/550e8400-e29b-41d4-a716-446655441234.jpg", "/photos/…1234.jpg"),
            ("/bot123456:AAHdqTcvCH1vGWJxfSeofSAs0K5PALDsaw/send", "/…Dsaw/send"),
            ("/d/eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.c2lnbmF0dXJl", "/d/…dXJl"),
            ("/s/qwhzjkxmvbtrplcnwd", "/s/…cnwd"),
            ("/s/4111111111111234", "/s/…1234"),
            ("/\u{1b}[2J\u{202e}%", "/%1B[2J%E2%80%AE%"),
            (long.as_str(), format!("{}…", &long[..MAX_TEXT_BYTES]).as_str()),
            (format!("/{}/hunter2hunter2", "a1".repeat(124)).as_str(), "/…a1a1/…"),
        ] {
            assert_eq!(redact_path(path, usize::MAX), expected);
        }
    }

    #[test]
    fn a_parameter_with_a_secret_name_is_omitted() {
        for (route, expected) in
            [("/a/{share_token}/{*rest}", "/a/…"), ("/a/{id}/{*key}", "/a/b/…"), ("/a/{id}/c", "/a/b/c")]
        {
            assert_eq!(redact_path("/a/b/c", count_public_segments(route)), expected);
        }
    }

    #[test]
    fn only_the_host_of_a_referrer_is_kept() {
        for (referrer, expected) in [
            ("https://news.example/reset/abc?id=1", Some("news.example")),
            ("http://user:word@10.0.0.1:8080?a@b", Some("10.0.0.1:8080")),
            ("http://[fd00::1]:80/", Some("[fd00::1]:80")),
            ("android-app://com.example.mail/", Some("com.example.mail")),
            ("https://user:wo/rd@a.example/", None),
            ("https://<b>/", None),
            ("about:blank", None),
        ] {
            assert_eq!(referrer_host(referrer.as_bytes()), expected, "{referrer}");
        }
    }
}
