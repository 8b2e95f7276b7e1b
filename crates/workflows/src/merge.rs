//! Adds the body of a signal to the input of its step. Pure.

use std::collections::BTreeMap;

use onrush_async_calls::record::CallEnd;
use serde_json::value::{RawValue, to_raw_value};

use crate::run::StepFailure;

/// JSON without the byte order mark that some editors write.
pub(crate) fn strip_byte_order_mark(json: &[u8]) -> &[u8] {
    json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json)
}

/// The JSON object `input` with `signal` as its member `into`. A signal that `is_text` or is not JSON becomes a
/// string, and an empty one `null`. The other members keep their text, so large numbers are not rounded.
pub(crate) fn merge_signal(input: &[u8], signal: &[u8], is_text: bool, into: &str) -> Result<Vec<u8>, StepFailure> {
    let refuse = |error: serde_json::Error| {
        let why = format!("a signal with `into` needs a JSON object from the step before it: {error}");
        StepFailure::new(CallEnd::Permanent, &why)
    };
    let input = if input.is_empty() { b"{}" } else { strip_byte_order_mark(input) };
    let mut members: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(input).map_err(refuse)?;

    let is_text = is_text && !signal.is_empty();
    let signal = if signal.is_empty() { b"null" } else { strip_byte_order_mark(signal) };
    let value = match serde_json::from_slice(signal) {
        Ok(json) if !is_text => Ok(json),
        Ok(_) | Err(_) => to_raw_value(&String::from_utf8_lossy(signal)),
    };
    members.insert(into.to_owned(), value.map_err(refuse)?);
    serde_json::to_vec(&members).map_err(refuse)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_joins_the_input_as_json_or_text() {
        for (input, signal, expected) in [
            (
                r#"{"id":12345678901234567890123}"#,
                r#"{"by":"card"}"#,
                r#"{"id":12345678901234567890123,"paid":{"by":"card"}}"#,
            ),
            ("\u{feff}{}", "yes \"sir\"", r#"{"paid":"yes \"sir\""}"#),
            ("", "", r#"{"paid":null}"#),
        ] {
            assert_eq!(merge_signal(input.as_bytes(), signal.as_bytes(), false, "paid").unwrap(), expected.as_bytes());
        }
        assert_eq!(merge_signal(b"{}", b"12345", true, "code").unwrap(), br#"{"code":"12345"}"#);
        assert!(merge_signal(b"[1]", b"{}", false, "paid").unwrap_err().why.contains("needs a JSON object"));
    }
}
