//! Joins the responses of a step's calls into one JSON array. Pure.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, value::RawValue};

/// Builds the array incrementally.
#[derive(Default)]
pub(crate) struct JoinedReplies(Vec<u8>);

impl JoinedReplies {
    /// Appends a response as JSON if it is valid JSON, otherwise as text or base64. Returns the array's size in bytes.
    pub(crate) fn add(&mut self, reply: &[u8]) -> usize {
        self.0.push(if self.0.is_empty() { b'[' } else { b',' });
        match serde_json::from_slice::<&RawValue>(reply) {
            Ok(value) => self.0.extend_from_slice(value.get().as_bytes()),
            Err(_) if reply.is_empty() => self.0.extend_from_slice(b"null"),
            Err(_) => {
                let text = std::str::from_utf8(reply).map_or_else(|_| STANDARD.encode(reply), str::to_owned);
                self.0.extend_from_slice(Value::from(text).to_string().as_bytes());
            }
        }
        self.0.len()
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        if self.0.is_empty() {
            return b"[]".to_vec();
        }
        self.0.push(b']');
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_become_elements_of_an_array() {
        let mut joined = JoinedReplies::default();
        for reply in [&b" {\"a\": 1.0}\n"[..], b"", b"two \"words\"", b"\xff"] {
            joined.add(reply);
        }
        assert_eq!(joined.finish(), br#"[{"a": 1.0},null,"two \"words\"","/w=="]"#);
        assert_eq!(JoinedReplies::default().finish(), b"[]");
    }
}
