//! Joins the responses of a step's calls into one JSON array. Pure.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, value::RawValue};

/// Builds the array incrementally.
#[derive(Default)]
pub(crate) struct JoinedResponses {
    json: Vec<u8>,
}

impl JoinedResponses {
    /// Appends a response as JSON if it is valid and may be JSON, otherwise as text or base64. Returns the array's size
    /// in bytes.
    pub(crate) fn add(&mut self, response: &[u8], may_be_json: bool) -> usize {
        self.json.push(if self.json.is_empty() { b'[' } else { b',' });
        match serde_json::from_slice::<&RawValue>(response) {
            Ok(value) if may_be_json => self.json.extend_from_slice(value.get().as_bytes()),
            Err(_) if response.is_empty() => self.json.extend_from_slice(b"null"),
            Ok(_) | Err(_) => {
                let text = std::str::from_utf8(response).map_or_else(|_| STANDARD.encode(response), str::to_owned);
                self.json.extend_from_slice(Value::from(text).to_string().as_bytes());
            }
        }
        self.json.len()
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        if self.json.is_empty() {
            return b"[]".to_vec();
        }
        self.json.push(b']');
        self.json
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_become_elements_of_an_array() {
        let mut joined = JoinedResponses::default();
        for response in [&b" {\"a\": 1.0}\n"[..], b"", b"two \"words\"", b"\xff"] {
            joined.add(response, true);
        }
        joined.add(b"12345", false);
        assert_eq!(joined.finish(), br#"[{"a": 1.0},null,"two \"words\"","/w==","12345"]"#);
        assert_eq!(JoinedResponses::default().finish(), b"[]");
    }
}
