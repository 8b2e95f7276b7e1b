//! An error as clients get it: its code, and the text for people.

use crate::Code;

/// An error that consists of its code and its text. Errors with more to say have a type of their own.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct CodedError {
    /// The error code for clients.
    pub code: Code,
    /// What is wrong, and what to do about it.
    pub why: String,
}

impl CodedError {
    /// An error with this code and text.
    pub fn new(code: Code, why: impl Into<String>) -> Self {
        Self { code, why: why.into() }
    }
}
