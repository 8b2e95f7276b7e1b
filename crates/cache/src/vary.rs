//! `Vary`: the request headers that select a reply, and the secondary cache keys made from them (RFC 9111, 4.1).

use http::{HeaderMap, HeaderName, HeaderValue, header};
use onrush_invoke::{SharingKey, headers::is_credential_header};

/// Replies that vary by more headers than this are not shared.
const MAX_NAMES: usize = 16;

/// What a reply depends on besides its primary key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VaryBy {
    /// These request headers, sorted; usually none.
    Headers(Vec<HeaderName>),
    /// Something that a cache cannot know (`*`), a malformed field, or too many headers.
    Unknown,
}

impl VaryBy {
    pub(crate) fn from_reply(reply: &HeaderMap) -> Self {
        let mut names = Vec::new();
        for value in reply.get_all(header::VARY) {
            let Ok(text) = value.to_str() else { return Self::Unknown };
            for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
                match part.parse::<HeaderName>() {
                    Ok(name) if part != "*" => names.push(name),
                    Ok(_) | Err(_) => return Self::Unknown,
                }
            }
        }
        Self::from_names(names)
    }

    fn from_names(mut names: Vec<HeaderName>) -> Self {
        names.sort_unstable_by(|a, b| a.as_str().cmp(b.as_str()));
        names.dedup();
        if names.len() > MAX_NAMES { Self::Unknown } else { Self::Headers(names) }
    }

    /// Adds the headers of earlier replies. Storing a reply for fewer requests than it would fit is always correct,
    /// and this way a reply that names fewer headers than its predecessor does not hide the other variants.
    pub(crate) fn union(self, others: &[HeaderName]) -> Self {
        match self {
            Self::Headers(names) => Self::from_names(names.into_iter().chain(others.iter().cloned()).collect()),
            Self::Unknown => Self::Unknown,
        }
    }
}

/// The secondary key: the primary one, hashed with the request's values of the headers in `names`.
pub(crate) fn variant_key(key: SharingKey, names: &[HeaderName], request: &HeaderMap) -> SharingKey {
    let mut hash = blake3::Hasher::new();
    hash.update(&key.0);
    for name in names {
        hash.update(name.as_str().as_bytes());
        // Neither names nor values can contain a line feed or a zero, so the encoding is unambiguous.
        hash.update(b"\n");
        for value in request.get_all(name) {
            hash.update(value.as_bytes().trim_ascii());
            hash.update(&[0]);
        }
        hash.update(b"\n");
    }
    SharingKey(hash.finalize().into())
}

/// Whether two requests have the same values of these headers, and the same credentials. Credentials are compared even
/// if the key ignores them, so that a wrong key cannot leak one client's reply to another.
pub(crate) fn requests_match(names: &[HeaderName], one: &HeaderMap, other: &HeaderMap) -> bool {
    let credentials = one.keys().chain(other.keys()).filter(|name| is_credential_header(name));
    let mut names = names.iter().chain(credentials);
    names.all(|name| trimmed_values(one, name).eq(trimmed_values(other, name)))
}

fn trimmed_values<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a [u8]> {
    headers.get_all(name).into_iter().map(|value: &HeaderValue| value.as_bytes().trim_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let pairs = pairs.iter();
        pairs.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())).collect()
    }

    #[test]
    fn header_names_are_sorted_and_unique() {
        let of = |value: &str| VaryBy::from_reply(&headers(&[("vary", value)]));
        let on = |names: &[&'static str]| VaryBy::Headers(names.iter().copied().map(HeaderName::from_static).collect());
        assert_eq!(VaryBy::from_reply(&HeaderMap::new()), on(&[]));
        assert_eq!(of("Origin, accept,origin"), on(&["accept", "origin"]));
        assert_eq!(of("accept, *"), VaryBy::Unknown);
        assert_eq!(of("no name"), VaryBy::Unknown);
        let many = (0..=MAX_NAMES).map(|index| format!("x-{index}")).collect::<Vec<_>>().join(",");
        assert_eq!(of(&many), VaryBy::Unknown);
        assert_eq!(of("b").union(&[HeaderName::from_static("a")]), on(&["a", "b"]));
    }

    #[test]
    fn variant_keys_differ_exactly_in_the_named_headers() {
        let names = [HeaderName::from_static("a"), HeaderName::from_static("b")];
        let key = SharingKey([7; 32]);
        let of = |pairs: &[(&'static str, &str)]| variant_key(key, &names, &headers(pairs));
        assert_eq!(of(&[("a", "1"), ("c", "1")]), of(&[("a", " 1 "), ("c", "2")]));
        let all = [
            of(&[]),
            of(&[("a", "1")]),
            of(&[("b", "1")]),
            of(&[("a", "")]),
            of(&[("a", "1"), ("b", "1")]),
            of(&[("a", "1, 1")]),
            variant_key(SharingKey([8; 32]), &names, &HeaderMap::new()),
        ];
        for (index, one) in all.iter().enumerate() {
            assert!(!all[index + 1..].contains(one), "{index}");
        }
    }

    #[test]
    fn requests_with_different_credentials_never_match() {
        assert!(requests_match(&[], &headers(&[("accept", "x")]), &headers(&[("accept", "y")])));
        assert!(!requests_match(&[header::ACCEPT], &headers(&[("accept", "x")]), &headers(&[("accept", "y")])));
        assert!(!requests_match(&[], &headers(&[("cookie", "x")]), &headers(&[])));
        assert!(!requests_match(&[], &headers(&[]), &headers(&[("x-api-key", "x")])));
        assert!(!requests_match(&[], &headers(&[("authorization", "x")]), &headers(&[("authorization", "y")])));
    }
}
