//! Why an operation on a store failed.

use onrush_table::ReadError;
use onrush_types::Code;

use crate::Key;

/// A condition that did not hold. Nothing was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the condition does not hold: {key:?} {}", describe_revision(*.revision))]
pub struct Conflict {
    /// The key.
    pub key: Key,
    /// Its present revision; none if it does not exist.
    pub revision: Option<u64>,
}

fn describe_revision(revision: Option<u64>) -> String {
    revision.map_or_else(|| "does not exist".to_owned(), |revision| format!("already exists, with revision {revision}"))
}

/// Why an operation on a store failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// A condition did not hold.
    #[error(transparent)]
    Conflict(#[from] Conflict),
    /// Anything else. The code says whether a retry makes sense.
    #[error("{message}")]
    Failed {
        /// The error code for clients.
        code: Code,
        /// What is wrong and what to do.
        message: String,
    },
}

impl From<ReadError> for StoreError {
    /// Another replica may be able to answer.
    fn from(error: ReadError) -> Self {
        Self::new(Code::Unavailable, format!("a replica of the store has failed: {error}"))
    }
}

impl StoreError {
    /// An error that is not a conflict.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self::Failed { code, message: message.into() }
    }

    /// The error code for clients.
    pub const fn code(&self) -> Code {
        match self {
            Self::Conflict(_) => Code::Conflict,
            Self::Failed { code, .. } => *code,
        }
    }
}
