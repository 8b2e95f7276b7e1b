//! Why a request failed.

use onrush_picture_files::Error as FileError;

/// An error for the client. Its text is the `message` of the reply.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request or one of its parameters is invalid.
    #[error("{0}")]
    BadRequest(String),
    /// There is no such file or path.
    #[error("{0}")]
    NotFound(String),
    /// The file is in none of the formats that can be read.
    #[error("the file is not a picture that can be read: expected JPEG, PNG, WebP, HEIC, AVIF, GIF or BMP")]
    NotAPicture,
    /// The file is valid, but uses a part of its format that the decoder lacks.
    #[error("this kind of picture cannot be read ({0}): open it in a photo app and export it as JPEG or PNG")]
    Unsupported(String),
    /// The file begins like a picture, but cannot be decoded.
    #[error("the picture is incomplete or damaged ({0}): upload it again")]
    Damaged(String),
    /// The file has several frames.
    #[error("the file is an animation: expected a still picture")]
    Animation,
    /// A file, a picture or a request exceeds a limit.
    #[error("{0}")]
    TooLarge(String),
    /// The picture has too few pixels for the operation.
    #[error("{0}")]
    TooSmall(String),
    /// The font lacks these characters of a watermark.
    #[error("the font lacks {0}: use Latin, Greek, Cyrillic or common Chinese characters")]
    MissingCharacters(String),
    /// The picture of a watermark cannot be used.
    #[error("watermark: {0}")]
    Patch(Box<Self>),
    /// The stores of the namespace are full.
    #[error("the storage is full ({0})")]
    QuotaExceeded(String),
    /// The cluster's state did not answer as expected; a later attempt may succeed.
    #[error("the storage is not available ({0}): try again")]
    Unavailable(String),
    /// A fault of this service.
    #[error("internal error: {0}")]
    Internal(String),
}

impl Error {
    /// The HTTP status and the `code` of the reply.
    pub fn status_and_code(&self) -> (u16, &'static str) {
        match self {
            Self::Patch(cause) => cause.status_and_code(),
            Self::BadRequest(_) => (400, "bad_request"),
            Self::NotFound(_) => (404, "not_found"),
            Self::TooLarge(_) => (413, "too_large"),
            Self::QuotaExceeded(_) => (413, "quota_exceeded"),
            Self::NotAPicture | Self::Unsupported(_) => (415, "not_a_picture"),
            Self::Animation => (415, "animation"),
            Self::Damaged(_) => (422, "damaged"),
            Self::TooSmall(_) => (422, "too_small"),
            Self::MissingCharacters(_) => (422, "missing_characters"),
            Self::Internal(_) => (500, "internal"),
            Self::Unavailable(_) => (503, "unavailable"),
        }
    }

    /// Wraps the error of a decoder.
    pub fn damaged(cause: impl ToString) -> Self {
        Self::Damaged(cause.to_string().trim().to_owned())
    }

    /// Wraps an error that valid input cannot cause.
    pub fn internal(cause: impl ToString) -> Self {
        Self::Internal(cause.to_string())
    }
}

impl From<FileError> for Error {
    fn from(error: FileError) -> Self {
        match error {
            FileError::NotAPicture => Self::NotAPicture,
            FileError::Unsupported(what) => Self::Unsupported(what),
            FileError::Damaged(cause) => Self::Damaged(cause),
            FileError::TooLarge(message) => Self::TooLarge(message),
            FileError::Internal(cause) => Self::Internal(cause),
        }
    }
}

/// The result of everything that can fail here.
pub type Result<T, E = Error> = std::result::Result<T, E>;
