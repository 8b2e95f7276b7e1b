//! Bytes that cannot be decoded.

use onrush_types::Code;
use tonic::Status;

use crate::code_status;

/// A message from the network or the disk that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// Not protobuf, or truncated.
    #[error("{what} cannot be decoded: {why}")]
    Malformed {
        /// Which message.
        what: &'static str,
        /// The decoder's error.
        why: String,
    },
    /// A required field is missing, or a field has a value that no encoder writes.
    #[error("{what}.{field} is missing or invalid")]
    Field {
        /// Which message.
        what: &'static str,
        /// Which field.
        field: &'static str,
    },
    /// Written in a newer format than this build reads.
    #[error("{what} has format {found}; this onrush reads formats up to {known}: start a newer onrush")]
    Newer {
        /// Which message.
        what: &'static str,
        /// Its format.
        found: u32,
        /// The newest format that this build reads.
        known: u32,
    },
}

impl From<FormatError> for Status {
    fn from(error: FormatError) -> Self {
        code_status(Code::BadRequest, error.to_string())
    }
}
