//! The name of a function that is named after a file or a directory.

use std::ffi::OsStr;

use onrush_types::Label;

use crate::ProjectError;

/// `My Shop_2` becomes `my-shop-2`. `remedy` says how to choose another name.
pub fn derive_name(file_name: &OsStr, remedy: &str) -> Result<Label, ProjectError> {
    let name = file_name.to_string_lossy().to_lowercase();
    let words: Vec<_> =
        name.split(|sign: char| !sign.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    words.join("-").parse().map_err(|error| {
        ProjectError::bad_request(format!("the name {file_name:?} does not suit a function ({error}); {remedy}"))
    })
}
