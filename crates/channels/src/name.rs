//! Names of channels.

use std::{fmt, sync::Arc};

use onrush_types::{Code, CodedError, Label};
use percent_encoding::percent_decode_str;

const MAX_NAME_BYTES: usize = 256;

/// A channel in a namespace: `live`, or a path below it such as `live/score`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ChannelName {
    namespace: Label,
    path: Arc<str>,
}

impl ChannelName {
    /// Checks a path that is not percent-encoded.
    ///
    /// # Errors
    /// `bad_request`, with what is wrong.
    pub fn new(namespace: Label, path: &str) -> Result<Self, CodedError> {
        if path.len() > MAX_NAME_BYTES {
            return Err(invalid(path, format!("expected up to {MAX_NAME_BYTES} bytes")));
        }
        let root = path.split('/').next().unwrap_or_default();
        root.parse::<Label>().map_err(|error| invalid(path, error))?;
        // URL parsers remove dot segments, so a publisher could not address such a channel.
        if path.split('/').any(|segment| matches!(segment, "" | "." | "..")) || path.contains(char::is_control) {
            return Err(invalid(path, "expected no control characters, and no segment that is empty, . or .."));
        }
        Ok(Self { namespace, path: path.into() })
    }

    /// Reads a percent-encoded path from a function, whose manifest must list the first segment.
    ///
    /// # Errors
    /// `bad_request` for an invalid name, `forbidden` for one that is not listed.
    pub fn from_function(namespace: &Label, listed: &[String], encoded: &str) -> Result<Self, CodedError> {
        let path = percent_decode_str(encoded).decode_utf8().map_err(|_| invalid(encoded, "expected UTF-8"))?;
        let name = Self::new(namespace.clone(), &path)?;
        let root = path.split('/').next().unwrap_or_default();
        if listed.iter().any(|listed| listed == root) {
            return Ok(name);
        }
        let why = format!("the function may not use channel {path:?}: add {root:?} to the function's `channels`");
        Err(CodedError { code: Code::Forbidden, why })
    }

    /// The namespace of the functions that may use it.
    pub const fn namespace(&self) -> &Label {
        &self.namespace
    }

    /// The name within the namespace.
    pub fn path(&self) -> &str {
        &self.path
    }
}

impl fmt::Display for ChannelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.path)
    }
}

fn invalid(path: &str, reason: impl fmt::Display) -> CodedError {
    let shown: String = path.chars().take(64).collect();
    CodedError { code: Code::BadRequest, why: format!("invalid channel {shown:?}: {reason}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_uses_only_valid_names_below_those_that_it_lists() {
        let long = format!("live/{}", "x".repeat(MAX_NAME_BYTES));
        for (encoded, expected) in [
            ("live", Ok("live")),
            ("live/K%C3%B6ln%2C%201/b", Ok("live/Köln, 1/b")),
            ("lively", Err(Code::Forbidden)),
            ("other/live", Err(Code::Forbidden)),
            ("live.shop/score", Err(Code::BadRequest)),
            ("live/", Err(Code::BadRequest)),
            ("live/%2e%2e/other", Err(Code::BadRequest)),
            ("live/a%0Ab", Err(Code::BadRequest)),
            ("live/%ff", Err(Code::BadRequest)),
            ("", Err(Code::BadRequest)),
            (long.as_str(), Err(Code::BadRequest)),
        ] {
            let name = ChannelName::from_function(&Label::default_namespace(), &["live".to_owned()], encoded);
            assert_eq!(name.as_ref().map(ChannelName::path).map_err(|error| error.code), expected, "{encoded}");
        }
    }
}
