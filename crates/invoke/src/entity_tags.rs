//! The entity tags in the conditions of a request (RFC 9110, section 13.1).

use http::{
    HeaderMap, HeaderName,
    header::{IF_NONE_MATCH, IF_RANGE},
};

/// The value of `If-Match` or `If-None-Match`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TagList {
    /// `*`.
    Any,
    /// One of these.
    Tags(Vec<EntityTag>),
}

/// The name of one state of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntityTag {
    /// It begins with `W/`.
    pub is_weak: bool,
    /// Its text without the quotes.
    pub opaque: String,
}

/// How tags are compared (section 8.8.3.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// A weak tag matches nothing.
    Strong,
    /// Only the text counts.
    Weak,
}

impl TagList {
    /// All fields with this name as one list.
    ///
    /// # Errors
    /// Their text, if it is malformed.
    pub fn read(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, String> {
        let fields: Vec<_> =
            headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        if fields.is_empty() {
            return Ok(None);
        }
        let text = fields.join(",");
        Self::parse(&text).map(Some).ok_or(text)
    }

    /// Whether the list names a resource that exists, and has this tag without its quotes.
    pub fn matches(&self, current: Option<&str>, comparison: Comparison) -> bool {
        let Self::Tags(tags) = self else { return true };
        let mut comparable = tags.iter().filter(|tag| !tag.is_weak || comparison == Comparison::Weak);
        comparable.any(|tag| current == Some(tag.opaque.as_str()))
    }

    fn parse(text: &str) -> Option<Self> {
        if text.trim() == "*" {
            return Some(Self::Any);
        }
        let mut tags = Vec::new();
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches([' ', '\t', ',']);
            if rest.is_empty() {
                return (!tags.is_empty()).then_some(Self::Tags(tags));
            }
            let (tag, after) = EntityTag::parse_first(rest)?;
            tags.push(tag);
            rest = after.trim_start();
            if !rest.is_empty() && !rest.starts_with(',') {
                return None;
            }
        }
    }
}

impl EntityTag {
    /// The first tag of a list, and the rest. Shells remove quotes, so revisions and digests may lack them. `"*"` is
    /// refused: it is a mistake for `*`, and as a tag it would let every `if-none-match` pass.
    fn parse_first(text: &str) -> Option<(Self, &str)> {
        let strong = text.strip_prefix("W/");
        let is_weak = strong.is_some();
        let text = strong.unwrap_or(text);
        let (opaque, rest) = match text.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').filter(|(opaque, _)| *opaque != "*")?,
            None => {
                let length = text.bytes().take_while(u8::is_ascii_hexdigit).count();
                (length > 0).then(|| text.split_at(length))?
            }
        };
        Some((Self { is_weak, opaque: opaque.to_owned() }, rest))
    }
}

/// Whether `If-None-Match` names a response with this `ETag`. A malformed one names none: the whole response is never
/// wrong.
pub fn is_known_to_client(request: &HeaderMap, etag: Option<&str>) -> bool {
    let current = etag.and_then(EntityTag::parse_first).filter(|(_, rest)| rest.is_empty()).map(|(tag, _)| tag.opaque);
    let known = TagList::read(request, &IF_NONE_MATCH).ok().flatten();
    known.is_some_and(|known| known.matches(current.as_deref(), Comparison::Weak))
}

/// Whether a request may get a range of a response with this `ETag` and `Last-Modified`. Only the exact tag or date
/// holds, so a weak tag never does (section 13.1.5).
pub fn holds_if_range(request: &HeaderMap, validators: [Option<&str>; 2]) -> bool {
    let is_current = |condition: &str| !condition.starts_with("W/") && validators.contains(&Some(condition));
    !request.contains_key(IF_RANGE) || single_field(request, &IF_RANGE).is_some_and(is_current)
}

/// The text of a header that the request has exactly once.
pub fn single_field<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Option<&'h str> {
    let mut fields = headers.get_all(name).iter();
    let first = fields.next()?;
    first.to_str().ok().map(str::trim).filter(|_| fields.next().is_none())
}
