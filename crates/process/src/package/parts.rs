//! Joins the unpacked parts of a package. Its files are hard links to theirs, so programs see one ordinary folder,
//! and a new version costs no copy of what has not changed.

use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use onrush_runtime::PrepareError;
use onrush_system::DiskSpace;

use super::{
    BOOTSTRAP, EXTENSIONS_FOLDER, FolderCounter, PackageAccess, PackageLimits, UnpackedPackage, cannot_unpack,
    extension_name, links::PackageLinks, missing_bootstrap, refuse,
};
use crate::Config;

/// How a package is put together.
pub(crate) struct PackageJoin<'a> {
    pub(crate) config: &'a Config,
    pub(crate) access: PackageAccess,
    pub(crate) needs_bootstrap: bool,
    /// Where its folder is created.
    pub(crate) parent: &'a Path,
}

impl PackageJoin<'_> {
    /// Applies the limits and the rules for links to the package as a whole. Takes no further part after a refusal,
    /// and leaves nothing. Blocks.
    pub(crate) fn run(
        &self,
        parts: impl Iterator<Item = Result<Arc<UnpackedPackage>, PrepareError>>,
    ) -> Result<UnpackedPackage, PrepareError> {
        let limits = PackageLimits(self.config);
        let folder = tempfile::Builder::new().prefix("program-").tempdir_in(self.parent).map_err(cannot_unpack)?;
        let mut package = UnpackedPackage::new(folder);
        let mut tree = JoinedTree {
            root: package.root().to_owned(),
            access: self.access,
            files: 0,
            folders: FolderCounter::default(),
            links: PackageLinks::default(),
        };
        for part in parts {
            let part = part?;
            package.bytes = package.bytes.saturating_add(part.bytes);
            limits.check_size(package.bytes)?;
            limits.check_disk(DiskSpace::of(self.parent), 0, part.folders)?;
            tree.add_folder(part.root(), Path::new(""))?;
            limits.check_count(tree.files + tree.folders.count())?;
            package.has_java |= part.has_java;
            package.parts.push(part);
        }

        let JoinedTree { root, links, folders, .. } = tree;
        links.check(&folders)?;
        links.create(&root, self.access).map_err(cannot_unpack)?;
        if self.needs_bootstrap && !root.join(BOOTSTRAP).is_file() {
            return Err(missing_bootstrap());
        }
        let extensions = fs::read_dir(root.join(EXTENSIONS_FOLDER)).into_iter().flatten().flatten();
        let extensions = extensions.map(|entry| Path::new(EXTENSIONS_FOLDER).join(entry.file_name()));
        package.extensions =
            extensions.filter(|path| root.join(path).is_file()).filter_map(|path| extension_name(&path)).collect();
        Ok(package)
    }
}

/// What has been added so far. Links are created last, so that nothing is written through one.
struct JoinedTree {
    root: PathBuf,
    access: PackageAccess,
    /// Files and links.
    files: usize,
    folders: FolderCounter,
    links: PackageLinks,
}

impl JoinedTree {
    /// Adds the entries of a folder of the part in `source`. Their depth was checked when it was unpacked.
    fn add_folder(&mut self, source: &Path, folder: &Path) -> Result<(), PrepareError> {
        for entry in fs::read_dir(source.join(folder)).map_err(cannot_unpack)? {
            let entry = entry.map_err(cannot_unpack)?;
            let kind = entry.file_type().map_err(cannot_unpack)?;
            let name = folder.join(entry.file_name());
            let convert_error = |error: io::Error| match error.kind() {
                io::ErrorKind::AlreadyExists => refuse(&name.to_string_lossy(), "is in several of its parts"),
                _ => cannot_unpack(error),
            };

            if kind.is_dir() {
                self.create_folder(&name).map_err(convert_error)?;
                self.add_folder(source, &name)?;
                continue;
            }
            self.files += 1;
            if kind.is_symlink() {
                self.links.add(name, fs::read_link(entry.path()).map_err(cannot_unpack)?);
            } else {
                self.link_file(&entry.path(), &name).map_err(convert_error)?;
            }
        }
        Ok(())
    }

    fn create_folder(&mut self, name: &Path) -> io::Result<()> {
        if self.folders.contains(name) {
            return Ok(());
        }
        self.folders.add(Some(name));
        let path = self.root.join(name);
        fs::create_dir(&path)?;
        self.access.apply(&path, 0o755)
    }

    /// Copies the file if the file system has no hard links, or no more for this file.
    fn link_file(&self, source: &Path, name: &Path) -> io::Result<()> {
        let path = self.root.join(name);
        match fs::hard_link(source, &path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                fs::copy(source, &path)?;
                self.access.apply(&path, fs::metadata(source)?.mode() & 0o555)
            }
            linked => linked,
        }
    }
}

impl UnpackedPackage {
    /// Whether a file of a zip was written, added or deleted after the unpacking. Blocks.
    pub(crate) fn is_modified(&self) -> bool {
        hash_metadata(self.root()).ok() != Some(self.metadata_hash)
    }
}

/// Covers the names, sizes and times of all that is below a folder, in any order. It reads no file.
pub(super) fn hash_metadata(folder: &Path) -> io::Result<u64> {
    let mut sum = 0_u64;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let below = if metadata.is_dir() { hash_metadata(&entry.path())? } else { 0 };
        let mut hasher = DefaultHasher::new();
        (entry.file_name(), metadata.len(), metadata.modified()?, below).hash(&mut hasher);
        sum = sum.wrapping_add(hasher.finish());
    }
    Ok(sum)
}
