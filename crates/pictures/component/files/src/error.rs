//! Why a file cannot be read or written.

use image::ImageError;
use libjpeg_turbo_rs::JpegError;

/// Its text is for the person who sent the file.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The file is in no known format.
    #[error("the file is not a picture that can be read: expected JPEG, PNG, WebP or GIF")]
    NotAPicture,
    /// The decoders lack this format, or this part of it.
    #[error("this kind of picture cannot be read ({0}): open it in a photo app and export it as JPEG or PNG")]
    Unsupported(String),
    /// The file begins like a picture, but cannot be decoded.
    #[error("the picture is incomplete or damaged ({0}): upload it again")]
    Damaged(String),
    /// The picture exceeds a limit.
    #[error("{0}")]
    TooLarge(String),
    /// A fault of this code.
    #[error("internal error: {0}")]
    Internal(String),
}

impl Error {
    /// Wraps the error of a decoder.
    pub fn damaged(cause: impl ToString) -> Self {
        Self::Damaged(cause.to_string().trim().to_owned())
    }

    /// Wraps an error that valid input cannot cause.
    pub fn internal(cause: impl ToString) -> Self {
        Self::Internal(cause.to_string())
    }

    pub(crate) fn truncated() -> Self {
        Self::damaged("the file ends before the last pixel")
    }

    fn too_large_to_decode(cause: impl ToString) -> Self {
        Self::TooLarge(format!("the picture is too large to decode: {}", cause.to_string()))
    }
}

impl From<ImageError> for Error {
    fn from(error: ImageError) -> Self {
        match error {
            ImageError::Limits(limit) => Self::too_large_to_decode(limit),
            ImageError::Unsupported(feature) => Self::Unsupported(feature.to_string()),
            other => Self::damaged(other),
        }
    }
}

impl From<JpegError> for Error {
    fn from(error: JpegError) -> Self {
        match error {
            JpegError::LimitExceeded { .. } | JpegError::AllocationFailed { .. } => Self::too_large_to_decode(error),
            JpegError::Unsupported(feature) => Self::Unsupported(format!("JPEG: {feature}")),
            JpegError::UnexpectedEof => Self::truncated(),
            other => Self::damaged(other),
        }
    }
}

/// The result of everything that can fail here.
pub type Result<T, E = Error> = std::result::Result<T, E>;
