//! Which part of an object a request gets, by its conditions and its range (RFC 9110, sections 13 and 14). Pure.

use std::ops::Range;

use http::{
    HeaderMap, HeaderName,
    header::{IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, RANGE},
};

use crate::{ObjectInfo, timestamp::from_seconds};

/// What a `GET` returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ObjectSelection {
    /// The client has the object already.
    NotModified,
    Whole,
    Part(Range<u64>),
    /// The range begins behind the end.
    Unsatisfiable,
}

/// The entity tag of an object.
pub(crate) fn entity_tag(object: &ObjectInfo) -> String {
    format!("\"{}\"", object.digest)
}

/// The date of `last-modified`.
pub(crate) fn last_modified(object: &ObjectInfo) -> String {
    httpdate::fmt_http_date(from_seconds(object.modified_ms / 1_000))
}

/// Applies the headers of a `GET` request. Invalid ones count as missing.
pub(crate) fn select(object: &ObjectInfo, headers: &HeaderMap) -> ObjectSelection {
    if is_unchanged(object, headers) {
        return ObjectSelection::NotModified;
    }
    let is_same = |condition: &str| condition == entity_tag(object) || condition == last_modified(object);
    match text(headers, &RANGE) {
        Some(range) if text(headers, &IF_RANGE).is_none_or(is_same) => parse_range(range, object.size),
        Some(_) | None => ObjectSelection::Whole,
    }
}

/// Whether the client has this object already, by its tag or, without one, by its time.
pub(crate) fn is_unchanged(object: &ObjectInfo, headers: &HeaderMap) -> bool {
    let own = entity_tag(object);
    if headers.contains_key(IF_NONE_MATCH) {
        let tags = headers.get_all(IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
        let mut tags = tags.flat_map(|tags| tags.split(',')).map(str::trim);
        return tags.any(|tag| tag == "*" || tag.trim_start_matches("W/") == own);
    }
    let since = text(headers, &IF_MODIFIED_SINCE).and_then(|date| httpdate::parse_http_date(date).ok());
    since.is_some_and(|since| from_seconds(object.modified_ms / 1_000) <= since)
}

fn text<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Option<&'h str> {
    headers.get(name)?.to_str().ok().map(str::trim)
}

/// Parses a single range. Several ones are answered with the whole object, as the RFC allows.
fn parse_range(text: &str, size: u64) -> ObjectSelection {
    let range = text.strip_prefix("bytes=").and_then(|range| range.split_once('-'));
    let range = range.and_then(|(first, last)| {
        let number = |text: &str| text.trim().parse::<u64>().ok();
        match (first.trim(), last.trim()) {
            ("", length) => Some(size.saturating_sub(number(length)?)..size),
            (first, "") => Some(number(first)?..size),
            (first, last) => {
                let first = number(first)?;
                let last = number(last)?;
                (first <= last).then(|| first..size.min(last.saturating_add(1)))
            }
        }
    });
    match range {
        None => ObjectSelection::Whole,
        Some(range) if range.is_empty() => ObjectSelection::Unsatisfiable,
        Some(range) => ObjectSelection::Part(range),
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::Digest;

    use super::*;

    fn select_with(headers: &[(HeaderName, &str)]) -> ObjectSelection {
        let object = ObjectInfo {
            digest: Digest([1; 32]),
            size: 10,
            content_type: "text/plain".to_owned(),
            modified_ms: 784_111_777_900,
            expires_ms: None,
        };
        select(&object, &headers.iter().map(|(name, value)| (name.clone(), value.parse().unwrap())).collect())
    }

    #[test]
    fn a_range_lies_within_the_object() {
        for (range, expected) in [
            ("bytes=0-3", ObjectSelection::Part(0..4)),
            ("bytes=4-", ObjectSelection::Part(4..10)),
            ("bytes=4-99", ObjectSelection::Part(4..10)),
            ("bytes=-3", ObjectSelection::Part(7..10)),
            ("bytes=-99", ObjectSelection::Part(0..10)),
            ("bytes=10-", ObjectSelection::Unsatisfiable),
            ("bytes=-0", ObjectSelection::Unsatisfiable),
            ("bytes=3-2", ObjectSelection::Whole),
            ("bytes=0-1,4-5", ObjectSelection::Whole),
            ("bytes=a-b", ObjectSelection::Whole),
            ("lines=1-2", ObjectSelection::Whole),
        ] {
            assert_eq!(select_with(&[(RANGE, range)]), expected, "{range}");
        }
        assert_eq!(parse_range("bytes=0-", 0), ObjectSelection::Unsatisfiable);
    }

    #[test]
    fn an_unchanged_object_is_not_sent_again() {
        let own = format!("\"{}\"", Digest([1; 32]));
        let date = "Sun, 06 Nov 1994 08:49:37 GMT";
        for (headers, expected) in [
            (vec![(IF_NONE_MATCH, own.as_str())], ObjectSelection::NotModified),
            (vec![(IF_NONE_MATCH, "\"a\", W/\"b\"")], ObjectSelection::Whole),
            (vec![(IF_NONE_MATCH, "*")], ObjectSelection::NotModified),
            (vec![(IF_MODIFIED_SINCE, date)], ObjectSelection::NotModified),
            (vec![(IF_MODIFIED_SINCE, "Sun, 06 Nov 1994 08:49:36 GMT")], ObjectSelection::Whole),
            // The tag is more exact, so the date does not count beside it.
            (vec![(IF_NONE_MATCH, "\"a\""), (IF_MODIFIED_SINCE, date)], ObjectSelection::Whole),
            (vec![(RANGE, "bytes=0-1"), (IF_RANGE, own.as_str())], ObjectSelection::Part(0..2)),
            (vec![(RANGE, "bytes=0-1"), (IF_RANGE, date)], ObjectSelection::Part(0..2)),
            (vec![(RANGE, "bytes=0-1"), (IF_RANGE, "\"a\"")], ObjectSelection::Whole),
        ] {
            assert_eq!(select_with(&headers), expected, "{headers:?}");
        }
    }
}
