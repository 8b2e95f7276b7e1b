//! Why an image cannot be read.

use onrush_types::Code;

/// Why an image cannot be read. The text says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    /// The image does not exist, is damaged, or is not permitted. Another attempt has the same result.
    #[error("{0}")]
    Invalid(String),
    /// A registry or the disk failed.
    #[error("{0}")]
    Unavailable(String),
}

impl ImageError {
    /// The error code for clients.
    pub const fn code(&self) -> Code {
        match self {
            Self::Invalid(_) => Code::BadRequest,
            Self::Unavailable(_) => Code::Unavailable,
        }
    }

    /// The same error, with what it is about in front of it.
    #[must_use]
    pub fn about(self, subject: impl std::fmt::Display) -> Self {
        match self {
            Self::Invalid(why) => Self::Invalid(format!("{subject}: {why}")),
            Self::Unavailable(why) => Self::Unavailable(format!("{subject}: {why}")),
        }
    }
}
