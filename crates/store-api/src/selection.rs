//! What a read returns, by its conditions and its range (RFC 9110, sections 13.2 and 14). Pure.

use std::ops::Range;

use http::{
    HeaderMap, Method, Response, StatusCode,
    header::{ACCEPT_RANGES, CONTENT_RANGE, ETAG, LAST_MODIFIED, RANGE},
    request::Parts,
};
use onrush_invoke::{
    Body,
    entity_tags::{self, single_field},
    parse_byte_range,
};
use onrush_kv::StoreError;

use crate::{
    error::precondition_failed,
    object_response::set_header,
    preconditions::{Evaluation, Preconditions, Validators},
};

/// What a `GET` or `HEAD` returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// `if-match` or `if-unmodified-since` does not hold.
    Failed,
    /// The client has the content already.
    NotModified,
    /// All of the content.
    Whole,
    /// These bytes of it.
    Part(Range<u64>),
    /// The range begins behind the end.
    Unsatisfiable,
}

impl Selection {
    /// Applies the headers of a request to content of this size.
    ///
    /// # Errors
    /// `if-match` is malformed.
    pub fn new(request: &Parts, current: &Validators, size: u64) -> Result<Self, StoreError> {
        let headers = &request.headers;
        let range = single_field(headers, &RANGE).filter(|_| request.method == Method::GET);
        Ok(match (Preconditions::for_read(headers)?.evaluate(Some(current)), range) {
            (Evaluation::Failed, _) => Self::Failed,
            (Evaluation::NotModified, _) => Self::NotModified,
            (Evaluation::Proceed, Some(range)) if holds_if_range(headers, current) => {
                match parse_byte_range(range, size) {
                    Some(range) if range.is_empty() => Self::Unsatisfiable,
                    Some(range) => Self::Part(range),
                    None => Self::Whole,
                }
            }
            (Evaluation::Proceed, _) => Self::Whole,
        })
    }

    /// Whether the response has content, or would have it for `GET`.
    pub(crate) const fn has_content(&self) -> bool {
        matches!(self, Self::Whole | Self::Part(_))
    }

    /// The status of the response.
    pub const fn status(&self) -> StatusCode {
        match self {
            Self::Failed => StatusCode::PRECONDITION_FAILED,
            Self::NotModified => StatusCode::NOT_MODIFIED,
            Self::Whole => StatusCode::OK,
            Self::Part(_) => StatusCode::PARTIAL_CONTENT,
            Self::Unsatisfiable => StatusCode::RANGE_NOT_SATISFIABLE,
        }
    }

    /// Sets `content-range`, if the response to a request for content of this size has one.
    pub fn set_content_range(&self, headers: &mut HeaderMap, size: u64) {
        let text = match self {
            Self::Part(Range { start, end }) => format!("bytes {start}-{}/{size}", end - 1),
            Self::Unsatisfiable => format!("bytes */{size}"),
            Self::Failed | Self::NotModified | Self::Whole => return,
        };
        set_header(headers, CONTENT_RANGE, &text);
    }

    /// The response with its status, validators and range. The caller adds the content and its description.
    pub(crate) fn response(&self, current: &Validators, size: u64) -> Response<Body> {
        let mut response = match self {
            Self::Failed => precondition_failed("the content has changed since the client has read it"),
            _ => Response::new(Body::empty()),
        };
        *response.status_mut() = self.status();

        let headers = response.headers_mut();
        self.set_content_range(headers, size);
        set_header(headers, ACCEPT_RANGES, "bytes");
        for (name, value) in [(ETAG, current.entity_tag()), (LAST_MODIFIED, current.last_modified())] {
            if let Some(value) = value {
                set_header(headers, name, &value);
            }
        }
        response
    }
}

/// The response to a request for a list, if its conditions replace the list. Lists have neither validators nor ranges.
pub(crate) fn check_list_conditions(headers: &HeaderMap) -> Result<Option<Response<Body>>, StoreError> {
    Ok(match Preconditions::for_read(headers)?.evaluate(Some(&Validators::default())) {
        Evaluation::Proceed => None,
        Evaluation::NotModified => Some(Selection::NotModified.response(&Validators::default(), 0)),
        Evaluation::Failed => Some(precondition_failed("a list has no etag")),
    })
}

fn holds_if_range(headers: &HeaderMap, current: &Validators) -> bool {
    entity_tags::holds_if_range(headers, [current.entity_tag().as_deref(), current.last_modified().as_deref()])
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::{Selection::*, *};
    use crate::test_client::headers;

    fn select(method: Method, fields: &str, size: u64) -> Selection {
        let (mut request, ()) = Request::new(()).into_parts();
        request.method = method;
        request.headers = headers(fields);
        Selection::new(&request, &Validators::new("ab", Some(784_111_777_900)), size).unwrap()
    }

    #[test]
    fn a_range_lies_within_the_content() {
        for (range, size, expected) in [
            ("bytes=0-3", 10, Part(0..4)),
            ("Bytes=0-3,", 10, Part(0..4)),
            ("bytes=4-", 10, Part(4..10)),
            ("bytes=4-99", 10, Part(4..10)),
            ("bytes=4-99999999999999999999999", 10, Part(4..10)),
            ("bytes=-3", 10, Part(7..10)),
            ("bytes=-99", 10, Part(0..10)),
            ("bytes=10-", 10, Unsatisfiable),
            ("bytes=99999999999999999999999-", 10, Unsatisfiable),
            ("bytes=-0", 10, Unsatisfiable),
            ("bytes=0-", 0, Unsatisfiable),
            ("bytes=-3", 0, Whole),
            ("bytes=3-2", 10, Whole),
            ("bytes=+1-2", 10, Whole),
            ("bytes=0-1,4-5", 10, Whole),
            ("bytes=0-1\nrange: bytes=4-5", 10, Whole),
            ("bytes=a-b", 10, Whole),
            ("lines=1-2", 10, Whole),
        ] {
            assert_eq!(select(Method::GET, &format!("range: {range}"), size), expected, "{range}");
        }
        assert_eq!(select(Method::HEAD, "range: bytes=0-3", 10), Whole);
    }

    #[test]
    fn conditions_come_before_the_range() {
        for (condition, expected) in [
            (r#"if-match: "x""#, Failed),
            ("if-unmodified-since: Sun, 06 Nov 1994 08:49:36 GMT", Failed),
            (r#"if-none-match: "ab""#, NotModified),
            (r#"if-range: "ab""#, Part(0..2)),
            ("if-range: Sun, 06 Nov 1994 08:49:37 GMT", Part(0..2)),
            ("if-range: Sun, 06 Nov 1994 08:49:38 GMT", Whole),
            (r#"if-range: "x""#, Whole),
            (r#"if-range: "ä""#, Whole),
            (r#"if-range: W/"ab""#, Whole),
        ] {
            assert_eq!(select(Method::GET, &format!("range: bytes=0-1\n{condition}"), 10), expected, "{condition}");
        }
    }
}
