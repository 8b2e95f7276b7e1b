//! The files of an image: its layers are merged in memory, and then written as directories and hard links.
//! The rules are in <https://github.com/opencontainers/image-spec/blob/main/layer.md>.

use std::{
    collections::{BTreeMap, HashMap},
    ffi::{OsStr, OsString},
    fs::{self, File, Permissions},
    io::{self, Read as _},
    os::unix::{
        ffi::OsStrExt as _,
        fs::{PermissionsExt as _, lchown, symlink},
    },
    path::{Path, PathBuf},
};

use crate::{
    ImageError, LayerLimits, UnpackedLayer,
    layer::{EntryKind, LayerEntry, checked_path, disk_failed, normalize_path, refuse, too_many_entries},
};

/// An entry with this prefix deletes what lower layers have under the rest of its name.
const WHITEOUT: &[u8] = b".wh.";

/// An entry with this name deletes all that lower layers have in its directory.
const OPAQUE_WHITEOUT: &[u8] = b".wh..wh..opq";

const DIRECTORY_MODE: u32 = 0o755;

/// Maximum number of symbolic links on the way to a file.
const MAX_LINKS: usize = 16;

/// Maximum size of a file that is read, such as `/etc/passwd`.
const MAX_TEXT_BYTES: u64 = 1 << 20;

/// The root file system of an image.
#[derive(Debug)]
pub struct FileTree<'a> {
    root: Directory<'a>,
    limits: LayerLimits,
    /// All entries that were added, including those that were replaced.
    added: usize,
}

type Directory<'a> = BTreeMap<OsString, TreeNode<'a>>;

#[derive(Debug, Clone)]
enum TreeNode<'a> {
    Directory { mode: u32, children: Directory<'a> },
    File { layer: &'a UnpackedLayer, number: usize },
    Symlink(&'a Path),
    Text(String),
}

impl TreeNode<'_> {
    const fn directory(mode: u32) -> Self {
        Self::Directory { mode, children: BTreeMap::new() }
    }
}

impl<'a> FileTree<'a> {
    /// An empty tree.
    pub const fn new(limits: LayerLimits) -> Self {
        Self { root: BTreeMap::new(), limits, added: 0 }
    }

    /// Applies the next layer.
    ///
    /// # Errors
    /// An entry is below a link that leaves the root, a hard link has no target, or the tree has too many entries.
    pub fn apply(&mut self, layer: &'a UnpackedLayer) -> Result<(), ImageError> {
        // Whiteouts affect only lower layers, wherever they are in the archive.
        let (whiteouts, entries): (Vec<_>, Vec<_>) = layer.entries.iter().partition(|entry| is_whiteout(&entry.path));
        whiteouts.into_iter().for_each(|entry| self.apply_whiteout(&entry.path));

        let mut own_links = OwnLinks::new();
        for LayerEntry { path, kind } in entries {
            let path = &follow_links(path, &own_links)?;
            let node = match kind {
                EntryKind::Directory { mode } => TreeNode::directory(*mode),
                EntryKind::File { number } => TreeNode::File { layer, number: *number },
                EntryKind::Symlink { target } => TreeNode::Symlink(target),
                EntryKind::HardLink { target } => {
                    match follow_links(target, &own_links).ok().and_then(|it| self.find(&it)) {
                        Some(node @ (TreeNode::File { .. } | TreeNode::Symlink(_))) => node.clone(),
                        Some(_) | None => {
                            return Err(refuse(
                                path,
                                &format!("is a hard link to {target:?}, which is not a file of the image"),
                            ));
                        }
                    }
                }
            };
            match node {
                TreeNode::Symlink(target) => own_links.insert(path.clone(), target),
                _ => own_links.remove(path),
            };
            self.insert(path, node);
            if self.added > self.limits.entries {
                return Err(too_many_entries(self.limits.entries));
            }
        }
        Ok(())
    }

    fn apply_whiteout(&mut self, path: &Path) {
        let mut directory = &mut self.root;
        for name in path.parent().into_iter().flatten() {
            let Some(TreeNode::Directory { children, .. }) = directory.get_mut(name) else { return };
            directory = children;
        }
        match path.file_name().unwrap_or_default().as_bytes() {
            OPAQUE_WHITEOUT => directory.clear(),
            name => drop(name.strip_prefix(WHITEOUT).and_then(|name| directory.remove(OsStr::from_bytes(name)))),
        }
    }

    /// Whatever is in the way is replaced, as in an overlay mount. A directory keeps the children of the one it
    /// replaces.
    fn insert(&mut self, path: &Path, node: TreeNode<'a>) {
        let Some(file_name) = path.file_name() else { return };
        let mut directory = &mut self.root;
        for name in path.parent().into_iter().flatten() {
            if !matches!(directory.get(name), Some(TreeNode::Directory { .. })) {
                directory.insert(name.to_owned(), TreeNode::directory(DIRECTORY_MODE));
                self.added += 1;
            }
            let Some(TreeNode::Directory { children, .. }) = directory.get_mut(name) else { return };
            directory = children;
        }
        match (directory.get_mut(file_name), node) {
            (Some(TreeNode::Directory { mode, .. }), TreeNode::Directory { mode: new_mode, .. }) => *mode = new_mode,
            (_, node) => {
                directory.insert(file_name.to_owned(), node);
                self.added += 1;
            }
        }
    }

    /// Does not follow symbolic links.
    fn find(&self, path: &Path) -> Option<&TreeNode<'a>> {
        let mut names = path.iter();
        let first = self.root.get(names.next()?)?;
        names.try_fold(first, |node, name| match node {
            TreeNode::Directory { children, .. } => children.get(name),
            TreeNode::File { .. } | TreeNode::Symlink(_) | TreeNode::Text(_) => None,
        })
    }

    /// The relative path to which a path leads, whether it exists or not. None for a loop or a way out of the root.
    pub fn resolve(&self, path: &Path) -> Option<PathBuf> {
        let mut path = normalize_path(path)?;
        for _ in 0..MAX_LINKS {
            let link = path.ancestors().find_map(|above| match self.find(above) {
                Some(TreeNode::Symlink(target)) => Some((above, target)),
                Some(_) | None => None,
            });
            let Some((link, target)) = link else { return Some(path) };
            path = normalize_path(&link.parent()?.join(target).join(path.strip_prefix(link).ok()?))?;
        }
        None
    }

    /// Whether the path leads to a file.
    pub fn has_file(&self, path: &Path) -> bool {
        self.resolve(path).is_some_and(|path| matches!(self.find(&path), Some(TreeNode::File { .. })))
    }

    /// The text of a small file; empty if there is none.
    pub fn read_text(&self, path: &str) -> String {
        let mut bytes = Vec::new();
        match self.resolve(Path::new(path)).and_then(|path| self.find(&path)) {
            Some(TreeNode::Text(text)) => return text.clone(),
            Some(TreeNode::File { layer, number }) => {
                let file = File::open(layer.file_path(*number));
                // If the disk fails, writing the tree reports it.
                file.and_then(|file| file.take(MAX_TEXT_BYTES).read_to_end(&mut bytes)).ok();
            }
            Some(_) | None => {}
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Adds a file, or replaces the file or link with this name.
    pub fn set_text(&mut self, path: &str, text: String) {
        let path = Path::new(path);
        let directory = path.parent().and_then(|parent| self.resolve(parent)).unwrap_or_default();
        self.insert(&directory.join(path.file_name().unwrap_or_default()), TreeNode::Text(text));
    }

    /// Adds a directory, unless the path leads to something.
    pub fn ensure_directory(&mut self, path: &str, mode: u32) {
        if let Some(path) = self.resolve(Path::new(path)).filter(|path| self.find(path).is_none()) {
            self.insert(&path, TreeNode::directory(mode));
        }
    }

    /// Makes the path and all above it real directories, so that no link can redirect a mount.
    pub fn add_mount_point(&mut self, path: &str) {
        self.insert(&normalize_path(Path::new(path)).unwrap_or_default(), TreeNode::directory(DIRECTORY_MODE));
    }

    /// Creates the tree at `path`, which must not exist, on the file system of the layers. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn write(&self, path: &Path) -> Result<(), ImageError> {
        self.write_directory(path, DIRECTORY_MODE, &self.root).map_err(disk_failed)
    }

    /// At most how many inodes [`Self::write`] takes. Hard links count, as they do on tmpfs.
    pub const fn entry_count(&self) -> usize {
        self.added
    }

    /// Every parent was created here as a directory, so no link is followed.
    fn write_directory(&self, path: &Path, mode: u32, children: &Directory<'_>) -> io::Result<()> {
        fs::create_dir(path)?;
        for (name, node) in children {
            let path = path.join(name);
            match node {
                TreeNode::Directory { mode, children } => self.write_directory(&path, *mode, children)?,
                TreeNode::File { layer, number } => fs::hard_link(layer.file_path(*number), &path)?,
                TreeNode::Symlink(target) => symlink(target, &path).and_then(|()| self.set_owner(&path))?,
                TreeNode::Text(text) => {
                    fs::write(&path, text)?;
                    fs::set_permissions(&path, Permissions::from_mode(0o644))?;
                    self.set_owner(&path)?;
                }
            }
        }
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        self.set_owner(path)
    }

    fn set_owner(&self, path: &Path) -> io::Result<()> {
        self.limits.owner.map_or(Ok(()), |id| lchown(path, Some(id), Some(id)))
    }
}

/// The symbolic links that a layer has created so far, with their targets.
type OwnLinks<'a> = HashMap<PathBuf, &'a Path>;

/// Where an entry lands if its layer is unpacked in order, as with `lib -> usr/lib` and then `lib/libc.so`. An absolute
/// target starts at the image's root.
fn follow_links(entry: &Path, links: &OwnLinks<'_>) -> Result<PathBuf, ImageError> {
    let mut path = entry.to_owned();
    for _ in 0..MAX_LINKS {
        let outermost = path.ancestors().skip(1).filter_map(|above| links.get_key_value(above)).last();
        let Some((link, target)) = outermost else { return Ok(path) };
        let followed = link.with_file_name("").join(target).join(path.trim_prefix(link));
        let invalid = |why| refuse(entry, &format!("is below the link {link:?}, so its real path {why}"));
        path = checked_path(&followed).map_err(invalid)?;
    }
    Err(refuse(entry, "is below links that form a loop"))
}

fn is_whiteout(path: &Path) -> bool {
    path.iter().any(|name| name.as_bytes().starts_with(WHITEOUT))
}

#[cfg(test)]
mod tests;
