//! Packages of programs: zips with their files.

pub mod adapters; // what a package gets for the server of a framework
pub mod assets; // which files of a folder are published, and their archive
mod bytecode; // keeps Python's bytecode valid
mod credentials; // files that may hold secrets
mod entries; // what a directory contributes to its package
pub mod framework_site; // the static files of a framework's build
mod ignore_rules; // .gitignore, .onrushignore and .git
pub mod inspection; // what zips, bundles and build contexts contain
pub(crate) mod next_build; // where a build of Next.js has its parts
pub mod node_modules; // whether they match the project and its lock
pub mod python; // the dependencies of a project, as a zip of their own

use std::{
    collections::HashSet,
    fs::{self, File},
    io::{self, Cursor, Read as _, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use zip::{ZipWriter, write::SimpleFileOptions};

use self::entries::{PackageEntries, PackageEntry};
pub use self::ignore_rules::{Exclusion, IgnoreRules};
use crate::{
    ProjectError, Report,
    artifact::{LocalArtifact, MAX_ARTIFACT_BYTES, read_with_magic},
};

const BOOTSTRAP: &str = "bootstrap";
const ZIP_MAGIC: &[u8] = b"PK";

/// Reads a zip, or creates one from a directory. The same files result in the same bytes.
///
/// # Errors
/// The path does not exist, or is not a package. The message says what is expected.
pub fn read(path: &Path, needs_bootstrap: bool, report: Report<'_>) -> Result<LocalArtifact, ProjectError> {
    let shown = path.display();
    let convert_error = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound => {
            ProjectError::bad_request(format!("{shown} does not exist; expected a directory or a zip"))
        }
        _ => ProjectError::internal(format!("{shown}: {error}")),
    };
    if !fs::metadata(path).map_err(convert_error)?.is_dir() {
        let bytes = read_with_magic(path, ZIP_MAGIC).map_err(convert_error)?;
        if !bytes.starts_with(ZIP_MAGIC) {
            let why = format!("{shown} is not a zip; expected a zip or a directory with the program {BOOTSTRAP:?}");
            return Err(ProjectError::bad_request(why));
        }
        let remedy = "A zip is deployed as it is: remove them, and use `secrets`";
        inspection::warn_of_credentials(&shown, &inspection::find_credentials_in_zip(&bytes), remedy, report);
        return LocalArtifact::new(path, bytes);
    }
    if needs_bootstrap && !path.join(BOOTSTRAP).is_file() {
        let why = format!(
            "{shown} has no file {BOOTSTRAP:?}, the program that nodes start, as on AWS Lambda. Add it, or set \
             `command`; `onrush init` does that for usual projects"
        );
        return Err(ProjectError::bad_request(why));
    }
    let package = PackageEntries::collect(path).map_err(convert_error)?;
    package.report(report);
    LocalArtifact::new(path, create_zip(package).map_err(convert_error)?)
}

fn create_zip(package: PackageEntries) -> io::Result<Vec<u8>> {
    combine_in_zip(&[(PathBuf::new(), package)], &[])
}

/// `folders` have their places in the zip, and `texts` their names. Of entries with the same name, the first counts.
fn combine_in_zip(folders: &[(PathBuf, PackageEntries)], texts: &[(String, String)]) -> io::Result<Vec<u8>> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    let mut names = HashSet::new();
    for (name, text) in texts {
        names.insert(PathBuf::from(name));
        zip.start_file(name.as_str(), SimpleFileOptions::default().unix_permissions(0o644))?;
        zip.write_all(text.as_bytes())?;
    }

    let mut bytes_left = MAX_ARTIFACT_BYTES;
    let entries = folders.iter().flat_map(|folder| folder.1.entries.iter().map(move |entry| (folder, entry)));
    for ((place, package), PackageEntry { name, link_target }) in entries {
        let placed = place.join(name);
        if !names.insert(placed.clone()) {
            continue;
        }
        let text = placed.to_str().ok_or_else(|| io::Error::other(format!("the file name {name:?} is not UTF-8")))?;
        if let Some(target) = link_target {
            zip.add_symlink(text, target, SimpleFileOptions::default())?;
            continue;
        }
        let file = package.root.join(name);
        let mode = fs::metadata(&file)?.permissions().mode() & 0o777;
        zip.start_file(text, SimpleFileOptions::default().unix_permissions(mode))?;
        let content: Box<dyn io::Read> = match bytecode::mark_unchecked(&file) {
            Some(marked) => Box::new(Cursor::new(marked)),
            None => Box::new(File::open(&file)?),
        };
        // Bounded, because a file may be endless.
        bytes_left -= io::copy(&mut content.take(bytes_left), &mut zip)?;
        if bytes_left == 0 {
            return Err(io::Error::other("its files are larger than any node accepts"));
        }
    }
    zip.flush()?;
    Ok(zip.finish()?.into_inner())
}

#[cfg(test)]
mod tests {
    use std::{
        ffi::OsStr,
        os::unix::{ffi::OsStrExt as _, fs::symlink},
    };

    use super::*;

    fn read(path: &Path) -> Result<LocalArtifact, ProjectError> {
        super::read(path, true, &drop)
    }

    #[test]
    fn a_directory_results_in_the_same_zip_each_time() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("lib")).unwrap();
        fs::write(home.path().join("lib/a.txt"), "a").unwrap();
        let message = read(home.path()).unwrap_err().to_string();
        assert!(message.contains("no file \"bootstrap\""), "{message}");
        fs::write(home.path().join(BOOTSTRAP), "#!/bin/sh").unwrap();
        let artifact = read(home.path()).unwrap();
        assert_eq!(artifact.id, read(home.path()).unwrap().id);
        let mut zip = zip::ZipArchive::new(Cursor::new(artifact.bytes)).unwrap();
        let names: Vec<_> = (0..zip.len()).map(|at| zip.by_index(at).unwrap().name().unwrap().into_owned()).collect();
        assert_eq!(names, [BOOTSTRAP, "lib/a.txt"]);
    }

    #[test]
    fn links_inside_the_package_are_kept() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join(BOOTSTRAP), "#!/bin/sh").unwrap();
        fs::create_dir(home.path().join("bin")).unwrap();
        symlink("../bootstrap", home.path().join("bin/start")).unwrap();
        let mut zip = zip::ZipArchive::new(Cursor::new(read(home.path()).unwrap().bytes)).unwrap();
        let mut link = zip.by_name("bin/start").unwrap();
        assert!(link.is_symlink());
        assert_eq!(io::read_to_string(&mut link).unwrap(), "../bootstrap");
    }

    #[test]
    fn a_file_name_that_is_not_utf_8_is_refused() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join(BOOTSTRAP), "#!/bin/sh").unwrap();
        fs::write(home.path().join(OsStr::from_bytes(b"\xff")), "").unwrap();
        let message = read(home.path()).unwrap_err().to_string();
        assert!(message.contains("xFF"), "{message}");
    }

    #[test]
    fn errors_say_what_is_expected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (path, word) in [
            (file.path(), "is not a zip"),
            (Path::new("/dev/zero"), "is not a zip"),
            (Path::new("/no/such"), "/no/such does not exist"),
        ] {
            let message = read(path).unwrap_err().to_string();
            assert!(message.contains(word), "{message}");
        }
    }
}
