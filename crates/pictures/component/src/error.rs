//! Why a source or an output is refused.

use onrush_picture_files::Error as FileError;
use serde::Serialize;

/// The node passes it on to the user.
#[derive(Debug, Clone, Serialize)]
pub struct Error {
    pub status: u16,
    pub code: &'static str,
    pub message: String,
}

impl Error {
    pub fn invalid_option(message: impl ToString) -> Self {
        Self::new(400, "invalid_option", message)
    }

    pub fn needs_source() -> Self {
        Self::new(409, "needs_source", "the master has too few pixels for this output: send the original")
    }

    pub fn needs_fonts() -> Self {
        Self::new(409, "needs_fonts", "this instance does not have these fonts: send them")
    }

    pub fn too_large(message: impl ToString) -> Self {
        Self::new(413, "too_large", message)
    }

    pub fn damaged(cause: impl ToString) -> Self {
        FileError::damaged(cause).into()
    }

    pub fn external_reference(target: &str) -> Self {
        let target: String = target.chars().take(100).collect();
        let advice = "embed pictures as data: URLs, and list fonts in pictures.fonts";
        Self::new(422, "external_reference", format!("the SVG refers to {target:?}, which is not loaded: {advice}"))
    }

    pub fn foreign_object() -> Self {
        Self::new(415, "unsupported_format", "the SVG has a <foreignObject>, whose HTML is not drawn: use <text>")
    }

    pub fn unsupported_css(what: &str) -> Self {
        Self::new(415, "unsupported_format", format!("the SVG has \"{what:.120}\", which is not drawn"))
    }

    pub fn unsupported_text(what: &str) -> Self {
        Self::new(415, "unsupported_format", format!("the SVG has text with {what}, which is not drawn"))
    }

    pub fn unsupported_value(property: &str, value: &str) -> Self {
        Self::unsupported_text(&format!("\"{property}: {value:.100}\""))
    }

    pub fn missing_font(cause: &str) -> Self {
        Self::new(422, "missing_font", format!("{cause}: list TTF, OTF or TTC files in pictures.fonts"))
    }

    fn new(status: u16, code: &'static str, message: impl ToString) -> Self {
        Self { status, code, message: message.to_string() }
    }
}

impl From<FileError> for Error {
    fn from(error: FileError) -> Self {
        let (status, code) = match error {
            FileError::TooLarge(_) => (413, "too_large"),
            FileError::NotAPicture => (415, "not_a_picture"),
            FileError::Unsupported(_) => (415, "unsupported_format"),
            FileError::Damaged(_) => (422, "damaged"),
            FileError::Internal(_) => (500, "internal"),
        };
        Self::new(status, code, error)
    }
}

pub type Result<T, E = Error> = std::result::Result<T, E>;
