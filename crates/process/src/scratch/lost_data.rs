//! Refuses a version that has data where it would vanish: databases and volumes that `scratch` does not cover.

use std::{
    collections::BTreeSet,
    fs::File,
    os::fd::AsFd as _,
    path::{Path, PathBuf},
};

use onrush_sandbox::{ProgramHandle, Sandbox, TASK_ROOT, is_disposable, is_of_tools};
use onrush_types::FunctionSpec;

use super::{ScratchEntry, covers_all, database_files, find_directory, format_line, join_lexically};
use crate::{
    instance::ProcessTemplate,
    version_files::{UnpackedImage, VersionFiles},
};

/// Where an image has the databases of its operating system and tools, such as RPM's.
const SYSTEM_FOLDERS: [&str; 10] =
    ["/etc", "/go/pkg", "/lib", "/lib64", "/nix", "/opt/conda", "/usr", "/var/cache", "/var/db", "/var/lib"];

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

/// Explains why an image cannot become read-only: these files of it are open for writing.
pub(crate) fn describe_open_files(spec: &FunctionSpec, files: &[PathBuf]) -> String {
    // The folder also covers files that were deleted, or that are rotated.
    let paths = files.iter().map(|file| match file.parent() {
        Some(folder) if is_disposable(folder) || file.to_string_lossy().ends_with(" (deleted)") => folder,
        Some(_) | None => file.as_path(),
    });
    let paths = Vec::from_iter(paths.collect::<BTreeSet<_>>());
    format!(
        "its start keeps files open for writing, whose changes would be lost whenever a process ends: {:?}. Keep data \
         in a database server or a store. If the changes may vanish, set {} for the function (--scratch)",
        &files[..files.len().min(MAX_NAMES)],
        format_line(spec.process.scratch.as_deref().unwrap_or_default(), &paths),
    )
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
        Some(Self { spec, files, scratch, directory: find_directory(spec, files.image.as_ref()) })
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
            let mut listed =
                self.scratch.iter().map(|it| join_lexically(&self.directory, ScratchEntry::parse(it).path));
            listed.any(|listed| self.directory.join(path).starts_with(listed))
        };
        let lost: Vec<_> = paths.iter().filter(|path| !is_covered(path)).collect();
        if lost.is_empty() {
            return Ok(());
        }

        let named = &lost[..lost.len().min(MAX_NAMES)];
        let more = if lost.len() > MAX_NAMES { " and more" } else { "" };
        let names: Vec<_> = named.iter().map(|path| format!("{path:?}")).collect();
        Err(format!(
            "{finding}, whose changes would be lost whenever a process ends: {}{more}. Keep data in a database server \
             or a store{}. If the changes may vanish, set {} for the function (--scratch)",
            names.join(", "),
            other_remedy.map(|remedy| format!(", and {remedy}")).unwrap_or_default(),
            format_line(self.scratch, named),
        ))
    }
}
