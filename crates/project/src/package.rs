//! Packages of programs: zips with their files.

pub mod adapters; // what a package gets for the server of a framework
pub mod assets; // which files of a folder are published, and their archive
mod bytecode; // keeps Python's bytecode valid
mod entries; // what a directory contributes to its package
mod file_stamp; // whether a file has changed
pub mod framework_site; // the static files of a framework's build
mod ignore_rules; // .gitignore, .onrushignore and .git
pub mod ignored_output; // files of a build that Git ignores
pub mod inspection; // what zips, bundles and build contexts contain
pub(crate) mod next_build; // where a build of Next.js has its parts
pub mod node_modules; // whether they match the project and its lock
pub mod node_version; // what a project asks for
pub(crate) mod package_zip; // zips, and the digests of earlier ones
pub mod python; // the dependencies of a project, as a zip of their own
mod split; // the parts of a large package

use std::{
    collections::HashSet,
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::SystemTime,
};

pub use self::ignore_rules::{Exclusion, IgnoreRules};
use self::{
    entries::PackageEntries,
    package_zip::{FileSource, PackageFile, PackageZip, ZipContext},
};
use crate::{
    ProjectError, Report,
    artifact::{ArtifactContent, LocalArtifact, check_size, identify},
    local_cache::LocalCache,
};

const BOOTSTRAP: &str = "bootstrap";
const ZIP_MAGIC: &[u8] = b"PK";

/// The limit of the cache with the digests of zips, which is enough for 4,096 of them.
const CACHE_BYTES: u64 = 16 << 20;

/// The files of a directory that is deployed, before they are compressed.
#[derive(Debug)]
pub struct PackageFiles {
    directory: PathBuf,
    files: Vec<PackageFile>,
    /// When the listing started.
    listed_at: SystemTime,
}

/// Reads a zip, which is deployed as it is.
///
/// # Errors
/// The path does not exist, or is not a zip. The message says what is expected.
pub fn read_zip(path: &Path, report: Report<'_>) -> Result<LocalArtifact, ProjectError> {
    let shown = path.display();
    let convert_error = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound => {
            ProjectError::bad_request(format!("{shown} does not exist; expected a directory or a zip"))
        }
        _ => ProjectError::internal(format!("{shown}: {error}")),
    };
    let metadata = fs::metadata(path).map_err(convert_error)?;
    let mut magic = Vec::new();
    let open = || File::open(path).map_err(convert_error);
    if metadata.is_file() {
        open()?.take(ZIP_MAGIC.len() as u64).read_to_end(&mut magic).map_err(convert_error)?;
    }
    if magic != ZIP_MAGIC {
        let why = format!("{shown} is not a zip; expected a zip or a directory with the program {BOOTSTRAP:?}");
        return Err(ProjectError::bad_request(why));
    }

    check_size(path, metadata.len())?;
    let id = identify(open()?.take(metadata.len())).map_err(convert_error)?;
    let zip = LocalArtifact::with_content(id, ArtifactContent::File(path.to_owned()));
    inspection::warn_of_credentials(
        &shown,
        &inspection::find_credentials_in_zip(&zip),
        onrush_assets::credentials::ZIP_REMEDY,
        report,
    );
    Ok(zip)
}

impl PackageFiles {
    /// Lists what a directory contributes to its package.
    ///
    /// # Errors
    /// It cannot be read, or has no program.
    pub fn list(path: &Path, needs_bootstrap: bool, report: Report<'_>) -> Result<Self, ProjectError> {
        if needs_bootstrap && !path.join(BOOTSTRAP).is_file() {
            return Err(ProjectError::bad_request(format!(
                "{} has no file {BOOTSTRAP:?}, the program that nodes start, as on AWS Lambda. Add it, or set \
                 `command`; `onrush init` does that for usual projects",
                path.display()
            )));
        }
        Self::combine(path, &[(PathBuf::new(), path.to_owned())], Vec::new(), report)
    }

    /// Each of `folders` has its place in the package and its path, and each of `texts` its name. Of entries with the
    /// same name, the first counts.
    fn combine(
        directory: &Path,
        folders: &[(PathBuf, PathBuf)],
        texts: Vec<(String, String)>,
        report: Report<'_>,
    ) -> Result<Self, ProjectError> {
        let listed_at = SystemTime::now();
        let convert_error = |error: io::Error| ProjectError::internal(format!("{}: {error}", directory.display()));
        let texts = texts.into_iter().map(|(name, text)| PackageFile { name, source: FileSource::Text(text) });
        let mut files: Vec<_> = texts.collect();
        for (place, source) in folders {
            let entries = PackageEntries::collect(source).map_err(convert_error)?;
            entries.report(report);
            let mut added = entries.into_files(place).map_err(convert_error)?;
            let names: HashSet<_> = files.iter().map(|file| file.name.as_str()).collect();
            added.retain(|file| !names.contains(file.name.as_str()));
            files.append(&mut added);
        }
        check_size(directory, files.iter().map(PackageFile::size).fold(0, u64::saturating_add))?;
        Ok(Self { directory: directory.to_owned(), files, listed_at })
    }

    /// Whether [`Self::pack_in_parts`] is of use.
    pub fn is_large(&self) -> bool {
        split::is_large(&self.files)
    }

    /// One zip.
    ///
    /// # Errors
    /// A file cannot be read, or the zip cannot be written.
    pub fn pack(self) -> Result<LocalArtifact, ProjectError> {
        self.pack_with(LocalCache::of_user("packages", CACHE_BYTES), |files| vec![files])
    }

    /// Several zips and their index.
    ///
    /// # Errors
    /// As [`Self::pack`].
    pub fn pack_in_parts(self) -> Result<LocalArtifact, ProjectError> {
        self.pack_with(LocalCache::of_user("packages", CACHE_BYTES), split::split)
    }

    fn pack_with(
        self,
        cache: LocalCache,
        divide: fn(Vec<PackageFile>) -> Vec<Vec<PackageFile>>,
    ) -> Result<LocalArtifact, ProjectError> {
        let Self { directory, files, listed_at } = self;
        let context = ZipContext::new(cache, listed_at);
        let zips = divide(files).into_iter().map(|files| PackageZip::new(files, &context).map(LocalArtifact::of_zip));
        let zips: io::Result<Vec<_>> = zips.collect();
        context.cache.trim();

        let mut zips = zips.map_err(|error| ProjectError::internal(format!("{}: {error}", directory.display())))?;
        Ok(if zips.len() == 1 { zips.remove(0) } else { LocalArtifact::of_parts(zips) })
    }
}

/// One zip of files that are deleted afterwards.
fn create_zip(package: PackageEntries) -> io::Result<LocalArtifact> {
    PackageZip::write(package.into_files(Path::new(""))?).map(LocalArtifact::of_zip)
}

#[cfg(test)]
mod tests {
    use std::{
        ffi::OsStr,
        os::unix::{ffi::OsStrExt as _, fs::symlink},
    };

    use super::*;

    fn read(path: &Path) -> Result<LocalArtifact, ProjectError> {
        if !path.is_dir() {
            return read_zip(path, &drop);
        }
        PackageFiles::list(path, true, &drop)?.pack_with(LocalCache::new(None, 0), split::split)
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
        let mut zip = zip::ZipArchive::new(artifact.open().unwrap()).unwrap();
        let names: Vec<_> = (0..zip.len()).map(|at| zip.by_index(at).unwrap().name().unwrap().into_owned()).collect();
        assert_eq!(names, [BOOTSTRAP, "lib/a.txt"]);
    }

    #[test]
    fn links_inside_the_package_are_kept() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join(BOOTSTRAP), "#!/bin/sh").unwrap();
        fs::create_dir(home.path().join("bin")).unwrap();
        symlink("../bootstrap", home.path().join("bin/start")).unwrap();
        let mut zip = zip::ZipArchive::new(read(home.path()).unwrap().open().unwrap()).unwrap();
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
