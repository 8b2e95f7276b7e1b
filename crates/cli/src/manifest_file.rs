//! Finds and reads the project's manifest, and prints its notes.

use std::path::{Path, PathBuf};

use onrush_project::manifest::Manifest;

use crate::{error::CliError, output};

/// `file`, or else the manifest of the current directory or of the nearest one above it.
pub(crate) fn find(file: Option<&Path>) -> Result<PathBuf, CliError> {
    Ok(Manifest::find(file, &output::print_note)?)
}

/// Reads a manifest with the overrides of an environment, and says what is not deployed.
pub(crate) fn read(path: &Path, environment: Option<&str>) -> Result<Manifest, CliError> {
    let manifest = Manifest::read(path, environment)?;
    manifest.notes.iter().for_each(|note| output::print_note(format_args!("note: {note}")));
    Ok(manifest)
}

/// The nearest manifest, for commands that also work without one. `None` if it is invalid.
pub(crate) fn read_if_present() -> Option<Manifest> {
    Manifest::read(&find(None).ok()?, None).ok()
}
