//! The file `FORMAT` in a group's directory: which state machine it belongs to, and the version of its layout.

use std::{ffi::OsStr, fs, io, path::Path};

use onrush_system::replace_file;

use super::error::StorageOpenError;
use crate::StateMachine;

/// The version of the directory's layout. Rows have versions of their own.
pub(crate) const LAYOUT_VERSION: u32 = 1;
const MARKER_FILE: &str = "FORMAT";

/// Checks that a directory belongs to this state machine, and marks it where it is empty or missing.
pub(crate) fn claim_directory<S: StateMachine>(dir: &Path) -> Result<(), StorageOpenError> {
    let failed = |cause| StorageOpenError::Io { dir: dir.to_owned(), cause };
    let not_ours = |why: String| StorageOpenError::NotOurs { dir: dir.to_owned(), why };
    let wrong_marker = || not_ours(format!("its file {MARKER_FILE} belongs to another program"));
    match fs::metadata(dir) {
        Ok(found) if !found.is_dir() => return Err(not_ours("it is not a directory".to_owned())),
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::create_dir_all(dir).map_err(failed)?,
        Err(error) => return Err(failed(error)),
    }
    let title = format!("onrush {}, format ", S::NAME);
    match fs::read_to_string(dir.join(MARKER_FILE)) {
        Ok(text) => match text.trim().strip_prefix(&title).and_then(|number| number.parse::<u32>().ok()) {
            Some(LAYOUT_VERSION) => Ok(()),
            Some(found) if found > LAYOUT_VERSION => {
                Err(StorageOpenError::Newer { dir: dir.to_owned(), found, known: LAYOUT_VERSION })
            }
            Some(_) | None => Err(wrong_marker()),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            if let Some(name) = first_foreign_entry(dir).map_err(failed)? {
                return Err(not_ours(format!("it has no file {MARKER_FILE}, but {name}")));
            }
            replace_file(&dir.join(MARKER_FILE), format!("{title}{LAYOUT_VERSION}\n").as_bytes()).map_err(failed)
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(wrong_marker()),
        Err(error) => Err(failed(error)),
    }
}

/// An entry that a first start would not leave behind. A crash may leave a partial marker file.
fn first_foreign_entry(dir: &Path) -> io::Result<Option<String>> {
    let partial_marker = format!("{MARKER_FILE}.new");
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if name != OsStr::new(&partial_marker) {
            return Ok(Some(format!("{name:?}")));
        }
    }
    Ok(None)
}
