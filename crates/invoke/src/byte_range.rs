//! The header `Range` (RFC 9110, section 14.2). Pure.

use std::ops::Range;

/// The bytes that a single range selects of content of this size; empty if the range is unsatisfiable. `None` for
/// other units, several ranges and invalid ones, which a server may ignore.
pub fn parse_byte_range(text: &str, size: u64) -> Option<Range<u64>> {
    let (_, ranges) = text.split_once('=').filter(|(unit, _)| unit.eq_ignore_ascii_case("bytes"))?;
    let mut ranges = ranges.split(',').map(str::trim).filter(|range| !range.is_empty());
    let (first, last) = ranges.next().filter(|_| ranges.next().is_none())?.split_once('-')?;
    match (first.trim(), last.trim()) {
        ("", length) => {
            let length = parse_position(length)?;
            // Of empty content it is satisfiable, but `content-range` cannot express it.
            (size > 0 || length == 0).then(|| size.saturating_sub(length)..size)
        }
        (first, "") => Some(parse_position(first)?..size),
        (first, last) => {
            let first = parse_position(first)?;
            let last = parse_position(last).filter(|last| first <= *last)?;
            Some(first..size.min(last.saturating_add(1)))
        }
    }
}

/// A number beyond 64 bits is behind the end of any content.
fn parse_position(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(u64::MAX))
}
