//! The setting `UPLOAD_TTL`: how long uploads are stored.

use crate::error::{Error, Result};

/// The name of the variable in the manifest's `environment`.
pub const VARIABLE: &str = "UPLOAD_TTL";

/// As long as results, which are found by the content of their upload.
pub const DEFAULT: &str = "30d";

/// The value of the setting.
#[derive(Debug, PartialEq, Eq)]
pub enum UploadTtl {
    /// It is absent: [`DEFAULT`], if the cluster can let uploads expire.
    Default,
    /// A duration such as `12h`, which the cluster parses. It needs no encoding in a URL.
    After(String),
    /// Uploads are permanent.
    Never,
}

impl UploadTtl {
    /// Accepts spaces between the parts of a duration.
    pub fn parse(value: Option<&str>) -> Result<Self> {
        let Some(value) = value else { return Ok(Self::Default) };
        let text: String = value.split_whitespace().collect();
        if text.eq_ignore_ascii_case("never") {
            return Ok(Self::Never);
        }
        // Zero could be meant as "never", but would delete each upload immediately.
        let is_duration = text.contains(|digit| matches!(digit, '1'..='9'))
            && text.ends_with(|unit: char| unit.is_ascii_alphabetic())
            && text.chars().all(|character| character.is_ascii_alphanumeric() || character == '.');
        if is_duration {
            return Ok(Self::After(text));
        }
        Err(Error::Internal(format!("invalid {VARIABLE} {value:?}: expected a duration such as 12h or 30d, or never")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_a_duration_or_never() {
        assert_eq!(UploadTtl::parse(None).unwrap(), UploadTtl::Default);
        assert_eq!(UploadTtl::parse(Some("Never\r\n")).unwrap(), UploadTtl::Never);
        assert_eq!(UploadTtl::parse(Some("1h 30m")).unwrap(), UploadTtl::After("1h30m".to_owned()));
    }

    #[test]
    fn an_invalid_value_names_the_setting() {
        for value in ["", "0s", "30", "soon", "-1d", "1d&max=5GB"] {
            assert!(UploadTtl::parse(Some(value)).unwrap_err().to_string().contains(VARIABLE), "{value}");
        }
    }
}
