//! Keeps Python's bytecode valid. A `.pyc` file names the time and the size of its source, and is ignored if the source
//! has others. Packages are read-only, so each start would compile the source again.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use zip::{ExtraField, read::ZipFile};

/// The times in a zip have a resolution of two seconds.
const TOLERANCE_SECONDS: u64 = 1;

/// The sources and the bytecode of a package.
#[derive(Default)]
pub(super) struct PythonFiles {
    /// The time of each source in the zip, in seconds since the epoch.
    sources: HashMap<PathBuf, u64>,
    bytecode: Vec<PathBuf>,
}

impl PythonFiles {
    pub(super) fn add<R: Read>(&mut self, path: &Path, entry: &ZipFile<'_, R>) {
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("py") => self.sources.extend(modified_seconds(entry).map(|time| (path.to_owned(), time))),
            Some("pyc") => self.bytecode.push(path.to_owned()),
            Some(_) | None => {}
        }
    }

    /// Gives each source the time that its bytecode names, if the zip has that time too. Other files keep the time of
    /// unpacking, so that web servers do not take a changed file for an old one.
    pub(super) fn restore_times(&self, root: &Path) -> io::Result<()> {
        for path in &self.bytecode {
            let Some((source, time)) = source_of(path).and_then(|source| self.sources.get_key_value(&source)) else {
                continue;
            };
            let mut header = [0; 12];
            if File::open(root.join(path))?.read_exact(&mut header).is_err() {
                continue;
            }
            let [_, _, _, _, 0, 0, 0, 0, named @ ..] = header else { continue };
            let named = u64::from(u32::from_le_bytes(named));
            if named.abs_diff(*time) <= TOLERANCE_SECONDS {
                File::open(root.join(source))?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(named))?;
            }
        }
        Ok(())
    }
}

/// `a/b.py` for `a/__pycache__/b.cpython-312.pyc`.
fn source_of(bytecode: &Path) -> Option<PathBuf> {
    let folder = bytecode.parent().filter(|folder| folder.ends_with("__pycache__"))?.parent()?;
    Some(folder.join(format!("{}.py", bytecode.file_name()?.to_str()?.split('.').next()?)))
}

/// The extended timestamp or else the local time, taken as UTC.
fn modified_seconds<R: Read>(entry: &ZipFile<'_, R>) -> Option<u64> {
    let extended = entry.extra_data_fields().find_map(|field| match field {
        ExtraField::ExtendedTimestamp(times) => times.mod_time(),
        _ => None,
    });
    extended.map(u64::from).or_else(|| {
        let local = entry.last_modified()?;
        let date = format!("{:04}-{:02}-{:02}", local.year(), local.month(), local.day());
        let text = format!("{date}T{:02}:{:02}:{:02}Z", local.hour(), local.minute(), local.second());
        Some(humantime::parse_rfc3339(&text).ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs())
    })
}
