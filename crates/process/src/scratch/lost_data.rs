//! Refuses a version that has data where it would vanish: databases and volumes that `scratch` does not cover.

use std::{
    collections::BTreeSet,
    fs::File,
    os::fd::AsFd as _,
    path::{Path, PathBuf},
};

use onrush_types::FunctionSpec;

use super::{covers_all, database_files, join_lexically};
use crate::{
    confine::{ProgramHandle, Sandbox, TASK_ROOT},
    instance::ProcessTemplate,
    version_files::{UnpackedImage, VersionFiles},
};

/// Folders with libraries, whose databases are lookup tables or test data.
const LIBRARY_FOLDERS: [&str; 9] =
    [".cargo", ".gradle", ".m2", ".pki", "dist-packages", "gems", "node_modules", "site-packages", "vendor"];

/// Where an image has the databases of its operating system and tools, such as RPM's.
const SYSTEM_FOLDERS: [&str; 10] =
    ["/etc", "/go/pkg", "/lib", "/lib64", "/nix", "/opt/conda", "/usr", "/var/cache", "/var/db", "/var/lib"];

/// The usual places for temporary files, caches and logs.
const DISPOSABLE_FOLDERS: [&str; 8] =
    ["/dev/shm", "/run", "/tmp", "/var/cache", "/var/lock", "/var/log", "/var/run", "/var/tmp"];

/// The names of such folders elsewhere.
const DISPOSABLE_NAMES: [&str; 6] = [".cache", "cache", "log", "logs", "temp", "tmp"];

/// Maximum number of paths that a refusal names.
const MAX_NAMES: usize = 5;

/// Checks the files that a version is deployed with. Blocks.
///
/// # Errors
/// What would be lost, and the line that allows it.
pub(crate) fn check_deployed(spec: &FunctionSpec, files: &VersionFiles) -> Result<(), String> {
    let Some(check) = DataCheck::new(spec, files) else { return Ok(()) };
    let unused = "leave it out with .onrushignore if it is not used";
    check.refuse("the package has a database", &check.find_in_package(), Some(unused))?;

    let Some(image) = files.image.as_ref().filter(|_| spec.is_image()) else { return Ok(()) };
    let volumes = image.config.volumes.iter().map(|volume| join_lexically(Path::new("/"), volume));
    let volumes: Vec<_> = volumes.filter(|volume| !is_disposable(volume)).collect();
    check.refuse("the image has a VOLUME", &volumes, None)?;
    let unused = "leave it out with .dockerignore if it is not used";
    check.refuse("the image has a database", &check.find_in_image(image), Some(unused))
}

/// Checks the files that a program has written before it became ready. Blocks.
///
/// # Errors
/// What would be lost, and the line that allows it.
pub(crate) fn check_started(template: &ProcessTemplate, program: &ProgramHandle) -> Result<(), String> {
    let Some(check) = DataCheck::new(&template.spec, &template.files) else { return Ok(()) };
    check.refuse("its start writes a database", &check.find_written(template, program), None)
}

/// Checks the files that a one-off command has written. Returns a warning about those that may vanish, but of which
/// the user may expect that the function sees them. Blocks.
///
/// # Errors
/// What is lost, and the line that allows it.
pub(crate) fn check_command(template: &ProcessTemplate, program: &ProgramHandle) -> Result<Option<String>, String> {
    if let Some(check) = DataCheck::new(&template.spec, &template.files) {
        check.refuse("the command wrote a database", &check.find_written(template, program), None)?;
    }

    let is_cache = |path: &Path| is_of_tools(path) || path.ends_with("__pycache__");
    let mut written = BTreeSet::new();
    for folder in program.written_folders() {
        let (file, path) = (folder.file.as_fd(), Path::new(folder.path));
        written.extend(database_files::find(file, path, &is_cache));
        written.extend(database_files::find_all(file, path, &|path| is_cache(path) || is_disposable(path)));
    }
    let mut finding = "what the command wrote has vanished with it, and the function's processes do not see it";
    let unconfined = template.files.package.as_ref().filter(|_| matches!(template.sandbox, Sandbox::Unconfined));
    if let Some(root) = unconfined.and_then(|package| File::open(package.root()).ok()) {
        written.extend(database_files::find(root.as_fd(), Path::new(""), &is_cache));
        finding = "changes to these databases exist only on this node, and may vanish at any time";
    }

    let names: Vec<_> = written.iter().take(MAX_NAMES).map(|path| format!("{path:?}")).collect();
    let more = if written.len() > MAX_NAMES { " and more" } else { "" };
    let advice = "Keep data in a database server or a store, and create files with `build`";
    Ok((!names.is_empty()).then(|| format!("{finding}: {}{more}. {advice}", names.join(", "))))
}

fn is_disposable(volume: &Path) -> bool {
    DISPOSABLE_FOLDERS.iter().any(|folder| volume.starts_with(folder))
        || DISPOSABLE_NAMES.iter().any(|name| volume.ends_with(name))
}

/// Whether it is a folder of libraries, or a cache such as `.mypy_cache`.
fn is_of_tools(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    LIBRARY_FOLDERS.contains(&&*name) || (name.starts_with('.') && name.ends_with("cache"))
}

/// A version whose files are checked.
struct DataCheck<'a> {
    spec: &'a FunctionSpec,
    files: &'a VersionFiles,
    scratch: &'a [String],
    /// Where relative paths start.
    directory: PathBuf,
}

impl<'a> DataCheck<'a> {
    fn new(spec: &'a FunctionSpec, files: &'a VersionFiles) -> Option<Self> {
        let scratch = spec.process.scratch.as_deref().filter(|scratch| !covers_all(scratch))?;
        let image = files.image.as_ref().filter(|_| spec.is_image());
        let directory = image.map_or(TASK_ROOT, |image| image.config.working_directory.as_str());
        Some(Self { spec, files, scratch, directory: join_lexically(Path::new("/"), directory) })
    }

    /// Programs for Lambda expect its read-only package, so their databases are lookup tables.
    const fn may_write_databases(&self) -> bool {
        self.spec.process.http || self.spec.process.container
    }

    /// The databases that a process has written, except in the writable part of its package.
    fn find_written(&self, template: &ProcessTemplate, program: &ProgramHandle) -> Vec<PathBuf> {
        let mut found = Vec::new();
        for folder in program.written_folders().iter().filter(|folder| folder.path != TASK_ROOT) {
            found.extend(database_files::find(folder.file.as_fd(), Path::new(folder.path), &|_| false));
        }
        if matches!(template.sandbox, Sandbox::Unconfined) {
            found.extend(self.find_in_package());
        }
        found
    }

    /// The databases in the read-only part of the package, with relative paths.
    fn find_in_package(&self) -> Vec<PathBuf> {
        let package = self.files.package.as_ref().filter(|_| self.may_write_databases());
        let Some(root) = package.and_then(|package| File::open(package.root()).ok()) else { return Vec::new() };
        let is_writable = |path: &Path| self.files.writable.as_ref().is_some_and(|writable| writable.contains(path));
        database_files::find(root.as_fd(), Path::new(""), &|path| is_of_tools(path) || is_writable(path))
    }

    fn find_in_image(&self, image: &UnpackedImage) -> Vec<PathBuf> {
        let Some(root) = File::open(&image.root).ok().filter(|_| self.may_write_databases()) else { return Vec::new() };
        let is_of_system = |path: &Path| {
            let is_related = |own: &Path| own != "/" && (path.starts_with(own) || own.starts_with(path));
            SYSTEM_FOLDERS.iter().any(|folder| path.starts_with(folder))
                && !is_related(&self.directory)
                && !is_related(Path::new("/usr/src"))
        };
        database_files::find(root.as_fd(), Path::new("/"), &|path| is_of_tools(path) || is_of_system(path))
    }

    /// Fails unless `scratch` covers all of `paths`.
    fn refuse(&self, finding: &str, paths: &[PathBuf], other_remedy: Option<&str>) -> Result<(), String> {
        let is_covered = |path: &&PathBuf| {
            self.scratch.iter().any(|text| self.directory.join(path).starts_with(join_lexically(&self.directory, text)))
        };
        let lost: Vec<_> = paths.iter().filter(|path| !is_covered(path)).map(|path| format!("{path:?}")).collect();
        if lost.is_empty() {
            return Ok(());
        }

        let named = &lost[..lost.len().min(MAX_NAMES)];
        let more = if lost.len() > MAX_NAMES { " and more" } else { "" };
        let line: Vec<_> = self.scratch.iter().map(|text| format!("{text:?}")).chain(named.iter().cloned()).collect();
        Err(format!(
            "{finding}, whose changes would be lost whenever a process ends: {}{more}. Keep data in a database server \
             or a store{}. If the changes may vanish, set scratch = [{}] for the function (--scratch)",
            named.join(", "),
            other_remedy.map(|remedy| format!(", and {remedy}")).unwrap_or_default(),
            line.join(", "),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_volumes_for_temporary_files_caches_and_logs_are_disposable() {
        let is_accepted = |volume| is_disposable(&join_lexically(Path::new("/"), volume));
        for volume in ["/tmp", "tmp/", "/var/cache/nginx", "/var/log", "/run/php", "/app/logs/"] {
            assert!(is_accepted(volume), "{volume}");
        }
        for volume in ["/data", "/", "/var", "/var/lib/mysql", "/tmp/../data", "/tmpfiles", "/app/blog"] {
            assert!(!is_accepted(volume), "{volume}");
        }
    }
}
