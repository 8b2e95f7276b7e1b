//! Packages: zips with a program.
//!
//! A package is checked before a file is written. A package that names files outside of its folder, contains links that
//! lead there, or devices, or exceeds a limit is refused.

mod bytecode; // keeps Python's bytecode valid
mod links; // symbolic links
mod parts; // joins the parts of a large package

use std::{
    collections::HashMap,
    ffi::OsString,
    fs::{self, File},
    io::{self, BufReader, Read},
    os::unix::{
        ffi::OsStringExt,
        fs::{PermissionsExt, chown},
    },
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use onrush_runtime::PrepareError;
use onrush_system::DiskSpace;
use tempfile::TempDir;
use zip::{ZipArchive, read::ZipFile, result::ZipError};

pub(crate) use self::parts::PackageJoin;
use self::{bytecode::PythonFiles, links::PackageLinks};
use crate::{Config, version_files::delete_in_background};

/// The program that is started.
pub(crate) const BOOTSTRAP: &str = "bootstrap";

/// The folder with external extensions, which are started before the program.
pub(crate) const EXTENSIONS_FOLDER: &str = "extensions";

/// Maximum depth of a path. With thousands of levels a small zip would become millions of folders on every node.
const MAX_DEPTH: usize = 64;

/// The file type in a Unix mode.
const TYPE_MASK: u32 = 0o170_000;
const REGULAR_FILE: u32 = 0o100_000;
const FOLDER: u32 = 0o040_000;
const LINK: u32 = 0o120_000;

/// Maximum length of a link's target, in bytes. The rest would be missing, so a longer one leads nowhere.
const MAX_TARGET_BYTES: u64 = 4 << 10;

/// How many bytes of a file the kernel reads to find the interpreter of a script.
const MAX_SHEBANG_BYTES: u64 = 256;

/// What programs may do with the files of a package.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PackageAccess {
    ReadOnly,
    /// Change them in an overlay, as far as the mounts allow. On a node that runs as root, programs have the group of
    /// `owner`.
    Writable {
        owner: Option<u32>,
    },
}

impl PackageAccess {
    /// Sets the permissions of a new file or folder, from those that it has in a read-only package. They must not
    /// depend on the node's umask, because programs may run as another user.
    fn apply(self, path: &Path, mode: u32) -> io::Result<()> {
        let mode = match self {
            Self::ReadOnly => mode,
            Self::Writable { owner: None } => mode | 0o200,
            Self::Writable { owner } => chown(path, owner, owner).map(|()| mode | 0o220)?,
        };
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
    }
}

/// The files of a package. Dropping it deletes them on a thread for blocking work, because there may be thousands.
#[derive(Debug)]
pub(crate) struct UnpackedPackage {
    folder: Option<TempDir>,
    /// The names of external extensions.
    pub(crate) extensions: Vec<String>,
    pub(crate) has_java: bool,
    /// The size of all files.
    bytes: u64,
    /// How many folders it has, if it is a single zip.
    folders: u64,
    /// From right after the unpacking, if it is a single zip.
    metadata_hash: u64,
    /// What it was joined from, which is kept for the next version.
    parts: Vec<Arc<Self>>,
}

impl UnpackedPackage {
    fn new(folder: TempDir) -> Self {
        Self {
            folder: Some(folder),
            extensions: Vec::new(),
            has_java: false,
            bytes: 0,
            folders: 0,
            metadata_hash: 0,
            parts: Vec::new(),
        }
    }

    /// The folder with the files.
    pub(crate) fn root(&self) -> &Path {
        self.folder.as_ref().map_or(Path::new(""), TempDir::path)
    }
}

impl Drop for UnpackedPackage {
    fn drop(&mut self) {
        delete_in_background(self.folder.take());
    }
}

/// What the check of a package has found.
struct CheckedEntries {
    /// Created after all files.
    links: PackageLinks,
    /// The size of all files, as the zip states it.
    bytes: u64,
    /// Files, links and folders.
    inodes: u64,
    folders: u64,
}

/// An open zip.
pub(crate) struct PackageArchive<'c> {
    zip: ZipArchive<BufReader<File>>,
    config: &'c Config,
    needs_bootstrap: bool,
    access: PackageAccess,
}

impl<'c> PackageArchive<'c> {
    pub(crate) fn open(path: &Path, config: &'c Config) -> Result<Self, PrepareError> {
        let file = File::open(path)
            .map_err(|error| PrepareError::Failed(format!("cannot open the package {}: {error}", path.display())))?;
        let zip = ZipArchive::new(BufReader::new(file)).map_err(|error| {
            let expected = format!("expected a zip with an executable file {BOOTSTRAP:?}");
            PrepareError::Unfit(format!("the package is not a zip ({error}); {expected}"))
        })?;
        Ok(Self { zip, config, needs_bootstrap: true, access: PackageAccess::ReadOnly })
    }

    /// Sets whether the package is refused without a file `bootstrap`, as it is by default.
    pub(crate) fn needing_bootstrap(self, needs_bootstrap: bool) -> Self {
        Self { needs_bootstrap, ..self }
    }

    pub(crate) fn with_access(self, access: PackageAccess) -> Self {
        Self { access, ..self }
    }

    /// Checks that the package can be unpacked and contains a program.
    pub(crate) fn check(&mut self) -> Result<(), PrepareError> {
        self.check_entries().map(drop)
    }

    fn check_entries(&mut self) -> Result<CheckedEntries, PrepareError> {
        let limits = PackageLimits(self.config);
        let mut bytes = 0_u64;
        let mut files = 0;
        let mut folders = FolderCounter::default();
        let mut links = PackageLinks::default();
        let mut has_bootstrap = false;
        for index in 0..self.zip.len() {
            let mut entry = self.zip.by_index(index).map_err(damaged)?;
            let PackageEntry { path, kind } = PackageEntry::new(&entry)?;
            files += usize::from(kind != EntryKind::Folder);
            folders.add(if kind == EntryKind::Folder { Some(path.as_path()) } else { path.parent() });
            limits.check_count(files + folders.count())?;
            bytes = bytes.saturating_add(entry.size());
            has_bootstrap |= path == Path::new(BOOTSTRAP) && kind != EntryKind::Folder;
            match kind {
                EntryKind::Link => {
                    let target = read_beginning(&mut entry, MAX_TARGET_BYTES)?;
                    links.add(path, OsString::from_vec(target).into());
                }
                EntryKind::File if is_started(&path) => {
                    check_line_ends(&path, &read_beginning(&mut entry, MAX_SHEBANG_BYTES)?)?;
                }
                EntryKind::File | EntryKind::Folder => {}
            }
        }
        limits.check_size(bytes)?;
        links.check(&folders)?;
        if self.needs_bootstrap && !has_bootstrap {
            return Err(missing_bootstrap());
        }
        let folders = folders.count() as u64;
        Ok(CheckedEntries { links, bytes, inodes: files as u64 + folders, folders })
    }

    /// Unpacks the package into a new folder below `parent`. After an error nothing is left of it.
    pub(crate) fn unpack(mut self, parent: &Path) -> Result<UnpackedPackage, PrepareError> {
        let limits = PackageLimits(self.config);
        let CheckedEntries { links, bytes, inodes, folders } = self.check_entries()?;
        limits.check_disk(DiskSpace::of(parent), bytes, inodes)?;
        let root = tempfile::Builder::new().prefix("program-").tempdir_in(parent).map_err(cannot_unpack)?;
        let mut written = 0;
        let mut extensions = Vec::new();
        let mut has_java = false;
        let mut python = PythonFiles::default();
        for index in 0..self.zip.len() {
            let bytes_left = self.config.unpacked_bytes - written;
            let mut entry = self.zip.by_index(index).map_err(damaged)?;
            let PackageEntry { path, kind } = PackageEntry::new(&entry)?;
            match kind {
                EntryKind::Link => continue,
                EntryKind::Folder => {
                    create_folders(root.path(), &path, self.access).map_err(cannot_unpack)?;
                    continue;
                }
                EntryKind::File => {}
            }
            if let Some(folder) = path.parent() {
                create_folders(root.path(), folder, self.access).map_err(cannot_unpack)?;
            }
            extensions.extend(extension_name(&path));
            has_java |= path.extension().is_some_and(|it| ["class", "jar", "war"].iter().any(|known| it == *known));
            python.add(&path, &entry);
            let is_executable = is_started(&path) || entry.unix_mode().unwrap_or(0) & 0o111 != 0;
            let mut file = File::create(root.path().join(&path)).map_err(cannot_unpack)?;
            written +=
                io::copy(&mut (&mut entry).take(bytes_left + 1), &mut file).map_err(|error| damaged(error.into()))?;
            drop(entry);
            limits.check_size(written)?;
            let mode = if is_executable { 0o555 } else { 0o444 };
            self.access.apply(&root.path().join(&path), mode).map_err(cannot_unpack)?;
        }
        python.restore_times(root.path()).map_err(cannot_unpack)?;
        let links = links.create(root.path(), self.access).map_err(cannot_unpack)?;
        let linked_files = links.iter().filter(|path| root.path().join(path).is_file());
        extensions.extend(linked_files.filter_map(|path| extension_name(path)));
        let metadata_hash = parts::hash_metadata(root.path()).map_err(cannot_unpack)?;
        Ok(UnpackedPackage {
            folder: Some(root),
            extensions,
            has_java,
            bytes: written,
            folders,
            metadata_hash,
            parts: Vec::new(),
        })
    }
}

/// The limits of a node for one package.
#[derive(Clone, Copy)]
struct PackageLimits<'c>(&'c Config);

impl PackageLimits<'_> {
    /// `count` includes links and folders.
    fn check_count(self, count: usize) -> Result<(), PrepareError> {
        let max_files = self.0.unpacked_files;
        if count <= max_files {
            return Ok(());
        }
        let why = format!("the package has too many files and folders; the limit is {max_files} (unpacked-files)");
        Err(PrepareError::Unfit(why))
    }

    /// Called again with the real size while unpacking, because sizes in a zip may be wrong.
    fn check_size(self, bytes: u64) -> Result<(), PrepareError> {
        let max_bytes = self.0.unpacked_bytes;
        if bytes <= max_bytes {
            return Ok(());
        }
        let why = format!(
            "the package is too large; the limit is {} MiB unpacked, which follows [tune.artifacts] max-artifact \
             unless unpacked-bytes is set",
            max_bytes >> 20
        );
        Err(PrepareError::Unfit(why))
    }

    /// Refuses to unpack into the space that the catalog needs.
    fn check_disk(self, space: Option<DiskSpace>, bytes: u64, inodes: u64) -> Result<(), PrepareError> {
        if inodes >= self.0.disk_reserve.spare_files(space) {
            return Err(PrepareError::Failed(format!(
                "the package has {inodes} files and folders, and this node's disk has too few inodes: the rest is for \
                 the catalog. Delete objects or functions, or enlarge the disk"
            )));
        }
        if self.0.disk_reserve.allows(space, bytes) {
            return Ok(());
        }
        let why = format!(
            "the package has {} MiB unpacked, and this node's disk is almost full: the rest is for the catalog \
             ([tune.artifacts] reserve)",
            bytes >> 20
        );
        Err(PrepareError::Failed(why))
    }
}

/// The name of an external extension, if this is the path of one.
fn extension_name(path: &Path) -> Option<String> {
    let name = path.strip_prefix(EXTENSIONS_FOLDER).ok()?;
    (name.components().count() == 1).then(|| name.to_string_lossy().into_owned())
}

/// Whether a file is started as a program, and not only read or started by one.
fn is_started(path: &Path) -> bool {
    path == Path::new(BOOTSTRAP) || extension_name(path).is_some()
}

/// Reads up to `limit` bytes of an entry.
fn read_beginning<R: Read + ?Sized>(entry: &mut ZipFile<'_, R>, limit: u64) -> Result<Vec<u8>, PrepareError> {
    let mut bytes = Vec::new();
    entry.take(limit).read_to_end(&mut bytes).map_err(|error| damaged(error.into()))?;
    Ok(bytes)
}

/// Refuses a script with Windows line ends: the carriage return would belong to the name of its interpreter, and the
/// kernel only says that there is no such file.
fn check_line_ends(path: &Path, beginning: &[u8]) -> Result<(), PrepareError> {
    let first_line = beginning.strip_prefix(b"#!").and_then(|rest| rest.split(|byte| *byte == b'\n').next());
    let Some(command) = first_line.and_then(|line| line.strip_suffix(b"\r")) else { return Ok(()) };
    let command = String::from_utf8_lossy(command);
    let words: Vec<_> = command.split_whitespace().collect();
    let is_damaged = match words.as_slice() {
        [_] => true,
        // Some other interpreters, such as Perl, ignore a carriage return after their options.
        [program, _] => program.ends_with("/env") || program.ends_with("sh"),
        _ => false,
    };
    if !is_damaged {
        return Ok(());
    }
    let why = "is a script with Windows line ends (CR LF), which Linux cannot start; save it with Unix line ends (LF)";
    Err(refuse(&path.to_string_lossy(), why))
}

/// Counts the folders of a package, including those without an entry of their own. Keys are the number of the parent
/// and the name, because full paths could take far more memory than the package.
#[derive(Default)]
struct FolderCounter(HashMap<(usize, OsString), usize>);

impl FolderCounter {
    /// Adds a folder and those above it.
    fn add(&mut self, path: Option<&Path>) {
        let mut parent = 0;
        for name in path.into_iter().flatten() {
            let next = self.0.len() + 1;
            parent = *self.0.entry((parent, name.to_owned())).or_insert(next);
        }
    }

    fn count(&self) -> usize {
        self.0.len()
    }

    fn contains(&self, path: &Path) -> bool {
        let mut parent = 0;
        path.iter().all(|name| {
            let folder = self.0.get(&(parent, name.to_owned()));
            parent = folder.copied().unwrap_or_default();
            folder.is_some()
        })
    }
}

/// Creates the folders of a path below `root`.
fn create_folders(root: &Path, relative: &Path, access: PackageAccess) -> io::Result<()> {
    let mut path = root.to_owned();
    for name in relative {
        path.push(name);
        match fs::create_dir(&path) {
            Ok(()) => access.apply(&path, 0o755)?,
            // If it is a file, creating the next entry below it fails.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EntryKind {
    File,
    Folder,
    Link,
}

/// An entry of the zip.
struct PackageEntry {
    /// Below the package's root.
    path: PathBuf,
    kind: EntryKind,
}

impl PackageEntry {
    fn new<R: Read + ?Sized>(entry: &ZipFile<'_, R>) -> Result<Self, PrepareError> {
        // Some programs for Windows write `\` between folders.
        let name = entry.name().map_err(damaged)?.replace('\\', "/");
        let path = Path::new(&name);
        let is_inside = path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        if !is_inside || name.contains('\0') || path.components().next().is_none() {
            return Err(refuse(&name, "is outside of the package"));
        }
        if path.components().count() > MAX_DEPTH {
            return Err(refuse(&name, &format!("is more than {MAX_DEPTH} levels deep")));
        }
        let kind = match entry.unix_mode().map_or(0, |mode| mode & TYPE_MASK) {
            LINK => EntryKind::Link,
            0 | REGULAR_FILE | FOLDER if entry.is_dir() => EntryKind::Folder,
            0 | REGULAR_FILE | FOLDER => EntryKind::File,
            _ => return Err(refuse(&name, "is a device; only files, folders and links are allowed")),
        };
        Ok(Self { path: path.components().filter(|part| matches!(part, Component::Normal(_))).collect(), kind })
    }
}

fn missing_bootstrap() -> PrepareError {
    let why = format!("the package has no file {BOOTSTRAP:?} at its top; add that program, or set `command`");
    PrepareError::Unfit(why)
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
fn cannot_unpack(error: io::Error) -> PrepareError {
    PrepareError::Failed(format!("cannot unpack the package: {error}"))
}

fn refuse(name: &str, why: &str) -> PrepareError {
    PrepareError::Unfit(format!("the package is refused: {name:?} {why}"))
}

/// An error of the operating system, such as a full disk, is this node's, so another node can take the call.
fn damaged(error: ZipError) -> PrepareError {
    match error {
        ZipError::Io(error) if error.raw_os_error().is_some() => cannot_unpack(error),
        error => PrepareError::Unfit(format!("the package's zip is damaged: {error}")),
    }
}

#[cfg(test)]
mod tests;
