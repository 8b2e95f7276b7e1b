//! Generates the reference of settings, metrics and error codes from the sources of all crates.
//!
//! The texts are read with `syn`, so that the product needs no macro or dependency for its documentation.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod error_codes; // docs/reference/errors.md
mod metric_descriptions; // docs/reference/metrics.md
mod settings; // docs/reference/settings.md and `onrush settings`
mod sources; // parsed source files, and their doc comments
