//! The depth of a call: how many calls have led to it. A function passes on the value that it gets, so that loops end.
//!
//! Handlers for AWS Lambda see no headers. Their depth is a field of the trace id, which AWS's SDKs pass on by
//! themselves.

use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_types::{Code, CodedError};

use crate::InvokeError;

/// Request header: the depth of the call that it asks for. A function gets the depth of the calls that it may send.
pub const DEPTH: HeaderName = HeaderName::from_static("x-onrush-depth");

/// How many calls may follow from each other.
pub const MAX_DEPTH: u32 = 16;

const TRACE_ID: HeaderName = HeaderName::from_static("x-amzn-trace-id");
const TRACE_FIELD: &str = "OnrushDepth=";

/// The depth that a request names in its header or its trace id, the larger one if both do.
///
/// # Errors
/// `bad_request` if the header is not a number.
pub fn requested_depth(headers: &HeaderMap) -> Result<Option<u32>, CodedError> {
    let trace = headers.get(&TRACE_ID).and_then(|value| value.to_str().ok());
    let field = trace.and_then(|trace| trace.split(';').find_map(|field| field.trim().strip_prefix(TRACE_FIELD)));
    let mut depth = field.and_then(|text| parse_depth(text.as_bytes()));
    for value in headers.get_all(&DEPTH) {
        let invalid = || CodedError {
            code: Code::BadRequest,
            why: format!(
                "{DEPTH}: expected the number that the calling function has got in this header, not {value:?}"
            ),
        };
        depth = depth.max(Some(parse_depth(value.as_bytes()).ok_or_else(invalid)?));
    }
    Ok(depth)
}

/// The depth in the header alone; 0 without a valid one.
pub fn header_depth(headers: &HeaderMap) -> u32 {
    headers.get(&DEPTH).and_then(|value| parse_depth(value.as_bytes())).unwrap_or_default()
}

/// Makes a request name at least this depth.
pub fn raise_depth(headers: &mut HeaderMap, depth: u32) {
    if depth > header_depth(headers) {
        headers.insert(DEPTH, depth.into());
    }
}

/// Refuses a call that would make its chain too long.
///
/// # Errors
/// `bad_request`.
pub fn check_depth(depth: u32) -> Result<(), CodedError> {
    if depth < MAX_DEPTH {
        return Ok(());
    }
    let why = format!(
        "the call follows from a chain of {depth} calls ({DEPTH}), and a chain ends after {MAX_DEPTH}: does a \
         function start itself?"
    );
    Err(CodedError { code: Code::BadRequest, why })
}

/// The header for the function of a synchronous call; none for a call that is not part of a chain.
///
/// # Errors
/// `bad_request` if the chain is too long.
pub fn next_depth(headers: &HeaderMap) -> Result<Option<HeaderValue>, InvokeError> {
    let depth = header_depth(headers);
    check_depth(depth).map_err(|refusal| InvokeError::refused(refusal.code, refusal.why))?;
    Ok((depth > 0).then(|| HeaderValue::from(depth + 1)))
}

/// A trace id in the format of X-Ray with this depth, instead of the one that it may have.
pub fn trace_with_depth(trace: &str, depth: u32) -> String {
    let others = trace.split(';').filter(|field| !field.is_empty() && !field.trim().starts_with(TRACE_FIELD));
    let own = format!("{TRACE_FIELD}{depth}");
    others.chain([own.as_str()]).collect::<Vec<_>>().join(";")
}

/// Numbers that are too large count as the largest one.
fn parse_depth(text: &[u8]) -> Option<u32> {
    let digits = std::str::from_utf8(text.trim_ascii()).ok()?;
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(HeaderName, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), value.parse().unwrap())).collect()
    }

    #[test]
    fn the_largest_depth_of_a_request_counts() {
        let trace = trace_with_depth("Root=1-a-b;OnrushDepth=2;Sampled=0", 5);
        assert_eq!(trace, "Root=1-a-b;Sampled=0;OnrushDepth=5");
        for (pairs, expected) in [
            (vec![], None),
            (vec![(DEPTH, "3")], Some(3)),
            (vec![(DEPTH, "0"), (DEPTH, "7")], Some(7)),
            (vec![(DEPTH, "99999999999999999999999")], Some(u32::MAX)),
            (vec![(DEPTH, "3"), (TRACE_ID, trace.as_str())], Some(5)),
            (vec![(TRACE_ID, "Root=1-a-b")], None),
        ] {
            assert_eq!(requested_depth(&headers(&pairs)), Ok(expected), "{pairs:?}");
        }
        for invalid in ["", "-1", "None", "1.5"] {
            assert!(requested_depth(&headers(&[(DEPTH, invalid)])).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_synchronous_call_continues_a_chain_up_to_its_end() {
        assert_eq!(next_depth(&headers(&[])).unwrap(), None);
        assert_eq!(next_depth(&headers(&[(DEPTH, "15")])).unwrap(), Some(HeaderValue::from(16)));
        assert_eq!(next_depth(&headers(&[(DEPTH, "16")])).unwrap_err().code, Code::BadRequest);
    }
}
