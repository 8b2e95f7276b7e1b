//! Why a project cannot be read or packaged.

use std::io;

use onrush_types::Code;

/// A failure, with a message that says what is wrong and what to do.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ProjectError {
    code: Code,
    message: String,
}

impl ProjectError {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The project's author has to change something.
    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(Code::BadRequest, message)
    }

    /// A failure of this machine.
    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(Code::Internal, message)
    }

    /// The error code, as in the API.
    pub fn code(&self) -> Code {
        self.code
    }
}

impl From<io::Error> for ProjectError {
    fn from(error: io::Error) -> Self {
        Self::internal(error.to_string())
    }
}
