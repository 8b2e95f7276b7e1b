//! Symbolic links in packages, such as those of `node_modules/.bin`. They are kept if they stay inside of the package.

use std::{
    collections::HashMap,
    io,
    os::unix::{ffi::OsStrExt as _, fs::symlink},
    path::{Component, Path, PathBuf},
};

use onrush_runtime::PrepareError;

use super::{FolderCounter, MAX_DEPTH, PackageAccess, create_folders, refuse};

/// Maximum number of links on the way to a file.
const MAX_STEPS: usize = 16;

/// The links of a package. Each has its path and, as it was written, its target.
#[derive(Debug, Default)]
pub(super) struct PackageLinks(HashMap<PathBuf, PathBuf>);

impl PackageLinks {
    pub(super) fn add(&mut self, path: PathBuf, target: PathBuf) {
        self.0.insert(path, target);
    }

    /// Checks that each link stays inside of the package, and that no other entry is below one: all files are written
    /// to folders.
    pub(super) fn check(&self, folders: &FolderCounter) -> Result<(), PrepareError> {
        for (path, target) in &self.0 {
            let name = path.to_string_lossy();
            if folders.contains(path) {
                return Err(refuse(&name, "is both a link and a folder"));
            }
            let is_valid = !target.as_os_str().is_empty() && !target.as_os_str().as_bytes().contains(&0);
            if !is_valid || target.components().count() > MAX_DEPTH || self.resolve(path).is_none() {
                let why = format!("is a link to {target:?}, which is not inside of the package");
                return Err(refuse(&name, &why));
            }
        }
        Ok(())
    }

    /// The path to which a link leads, whether it exists or not. `None` if it is outside, or after too many links.
    fn resolve<'a>(&'a self, link: &'a Path) -> Option<PathBuf> {
        let mut found = PathBuf::new();
        let mut steps = 0;
        // The components that remain, the next one at the end.
        let mut rest: Vec<Component<'a>> = link.components().rev().collect();
        while let Some(component) = rest.pop() {
            match component {
                Component::CurDir => {}
                Component::ParentDir if found.pop() => {}
                Component::ParentDir | Component::RootDir | Component::Prefix(_) => return None,
                Component::Normal(name) => {
                    found.push(name);
                    if let Some(target) = self.0.get(&found) {
                        found.pop();
                        rest.extend(target.components().rev());
                        steps += 1;
                    }
                }
            }
            if steps > MAX_STEPS {
                return None;
            }
        }
        Some(found)
    }

    /// Creates the links below `root`, after all files: so no file is written through a link. Returns their paths.
    pub(super) fn create(self, root: &Path, access: PackageAccess) -> io::Result<Vec<PathBuf>> {
        for (path, target) in &self.0 {
            if let Some(folder) = path.parent() {
                create_folders(root, folder, access)?;
            }
            symlink(target, root.join(path))?;
        }
        Ok(self.0.into_keys().collect())
    }
}
