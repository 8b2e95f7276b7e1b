//! Which files of a project are watched, and their state at one time.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use onrush_project::{manifest::ManifestFunction, package::IgnoreRules};
use onrush_types::RuntimeKind;

/// The most files and folders that a scan looks at.
pub(super) const MAX_ENTRIES: usize = 50_000;

/// Folders of build outputs and installed dependencies.
const GENERATED_FOLDERS: [&str; 5] = ["target", "node_modules", "vendor", "__pycache__", ".venv"];

/// Endings of editors' temporary files, and of logs, to which the command's own output may go.
const TEMPORARY_ENDINGS: [&str; 9] =
    ["~", ".swp", ".swo", ".swx", ".kate-swp", "___jb_tmp___", "___jb_old___", ".tmp", ".log"];

/// Where to look for changes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct WatchScope {
    /// An absolute path. Its directory is watched.
    manifest: PathBuf,
    /// Sources that no command builds, and what scripts import. They are watched even if they are ignored or outside of
    /// the directory.
    sources: Vec<PathBuf>,
    /// Sources that a command builds. Files are not watched; a directory may have handwritten files as well.
    built: Vec<PathBuf>,
}

impl WatchScope {
    /// The scope of a manifest that has not been read.
    pub(super) fn new(manifest: PathBuf) -> Self {
        Self { manifest, sources: Vec::new(), built: Vec::new() }
    }

    /// The scope of the same manifest with these functions.
    pub(super) fn with_functions<'a>(&self, functions: impl Iterator<Item = &'a ManifestFunction>) -> Self {
        let mut scope = Self::new(self.manifest.clone());
        for function in functions {
            let source: PathBuf = self.directory().join(&function.source).components().collect();
            let assets = function.assets.as_ref().map(|assets| self.directory().join(&assets.directory));
            let assets = assets.map(|assets| assets.components().collect::<PathBuf>());
            if function.build.is_some() {
                scope.built.push(source);
                scope.built.extend(assets);
            } else {
                if function.runtime().kind() == RuntimeKind::Js {
                    scope.sources.extend(self.find_imported_files(&source, function));
                }
                scope.sources.push(source);
                scope.sources.extend(assets);
            }
        }
        scope.sources.sort();
        scope.sources.dedup();
        scope
    }

    /// What a script imports, without packages. While it has an error, the files that were known stay watched.
    fn find_imported_files(&self, script: &Path, function: &ManifestFunction) -> Vec<PathBuf> {
        let options = onrush_project::artifact::bundle_options(function.engine, &function.bundle, self.directory());
        let Ok(mut bundle) = onrush_js_bundle::bundle(script, &options) else { return self.sources.clone() };
        bundle.files.retain(|file| !file.iter().any(|name| name == "node_modules"));
        bundle.files
    }

    /// The directory of the manifest.
    pub(super) fn directory(&self) -> &Path {
        self.manifest.parent().unwrap_or(Path::new("/"))
    }
}

/// The state of the watched files.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Snapshot {
    files: BTreeMap<PathBuf, FileStamp>,
    /// Whether the scan stopped at [`MAX_ENTRIES`].
    pub(super) is_truncated: bool,
}

/// What changes when a file is written, replaced or made executable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FileStamp {
    modified_seconds: i64,
    modified_nanos: i64,
    size: u64,
    inode: u64,
    mode: u32,
}

impl Snapshot {
    /// Reads the state from disk. What cannot be read counts as missing; the deploy reports it if it matters.
    pub(super) fn scan(scope: &WatchScope) -> Self {
        Self::scan_at_most(scope, MAX_ENTRIES)
    }

    fn scan_at_most(scope: &WatchScope, entries_left: usize) -> Self {
        let mut scan = DirectoryScan {
            scope,
            snapshot: Self::default(),
            rules: IgnoreRules::default(),
            visited: BTreeSet::new(),
            entries_left,
        };
        scan.add_root(&scope.manifest);
        // These come first: as in their packages, the rules of the directories above do not apply to them.
        for source in &scope.sources {
            scan.add_root(source);
        }
        scan.add_root(scope.directory());
        scan.snapshot
    }

    /// A snapshot of another scope. Known files keep their state, so that no change since this snapshot is lost.
    pub(super) fn rescope(&self, scope: &WatchScope) -> Self {
        let mut snapshot = Self::scan(scope);
        for (path, stamp) in &mut snapshot.files {
            if let Some(known) = self.files.get(path) {
                *stamp = *known;
            }
        }
        snapshot
    }

    /// The files that were changed or created, then those that were removed.
    pub(super) fn changes_since(&self, earlier: &Self) -> Vec<PathBuf> {
        let written = self.files.keys().filter(|path| earlier.files.get(*path) != self.files.get(*path));
        let removed = earlier.files.keys().filter(|path| !self.files.contains_key(*path));
        written.chain(removed).cloned().collect()
    }
}

/// Collects a snapshot, directory by directory.
struct DirectoryScan<'a> {
    scope: &'a WatchScope,
    snapshot: Snapshot,
    rules: IgnoreRules,
    /// Device and inode of the directories so far, because links may form a cycle.
    visited: BTreeSet<(u64, u64)>,
    entries_left: usize,
}

impl DirectoryScan<'_> {
    /// Adds a file or directory, whatever the rules say about it.
    fn add_root(&mut self, path: &Path) {
        if let Ok(metadata) = fs::metadata(path) {
            self.add(path, &metadata);
        }
    }

    fn add(&mut self, path: &Path, metadata: &Metadata) {
        if metadata.is_file() {
            let stamp = FileStamp {
                modified_seconds: metadata.mtime(),
                modified_nanos: metadata.mtime_nsec(),
                size: metadata.size(),
                inode: metadata.ino(),
                mode: metadata.mode(),
            };
            self.snapshot.files.insert(path.to_owned(), stamp);
        } else if metadata.is_dir() && self.visited.insert((metadata.dev(), metadata.ino())) {
            self.add_directory(path);
        }
    }

    fn add_directory(&mut self, directory: &Path) {
        let Ok(entries) = fs::read_dir(directory) else { return };
        if self.rules.enter(directory).is_err() {
            // Its correction must be noticed.
            self.add_root(&directory.join(".onrushignore"));
            return;
        }
        for entry in entries.map_while(Result::ok) {
            if self.entries_left == 0 {
                self.snapshot.is_truncated = true;
                break;
            }
            self.entries_left -= 1;
            let path = entry.path();
            if let Ok(metadata) = fs::metadata(&path)
                && self.is_watched(&path, metadata.is_dir())
            {
                self.add(&path, &metadata);
            }
        }
        self.rules.leave();
    }

    fn is_watched(&self, path: &Path, is_directory: bool) -> bool {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_generated = if is_directory {
            GENERATED_FOLDERS.contains(&name)
        } else {
            is_temporary_file(name) || self.scope.built.iter().any(|built| built.as_path() == path)
        };
        !is_generated && self.rules.exclusion(path, is_directory).is_none()
    }
}

fn is_temporary_file(name: &str) -> bool {
    // Vim creates `4913` to test a directory. Emacs has `.#NAME` as a lock and `#NAME#` for unsaved changes.
    matches!(name, "4913" | "nohup.out" | ".DS_Store")
        || name.starts_with(".#")
        || (name.starts_with('#') && name.ends_with('#'))
        || TEMPORARY_ENDINGS.iter().any(|ending| name.ends_with(*ending))
}

#[cfg(test)]
mod tests {
    use onrush_project::manifest::Manifest;

    use super::*;

    fn write_files(root: &Path, names: &[&str], text: &str) {
        for name in names {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }

    #[test]
    fn sources_are_watched_and_outputs_are_not() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path();
        let text = "[function.a]\nsource = './a.wasm'\nbuild = 'make'\n[function.b]\nsource = 'dist/b.wasm'";
        let manifest = Manifest::parse(text, root.to_owned()).unwrap();
        let scope = WatchScope::new(root.join("onrush.toml")).with_functions(manifest.functions.values());
        write_files(root, &[".gitignore"], "dist/\n*.toml\n");
        std::os::unix::fs::symlink(root, root.join("cycle")).unwrap();
        let before = Snapshot::scan(&scope);
        let watched = ["dist/b.wasm", "onrush.toml", "src/a.c"];
        write_files(root, &watched, "");
        write_files(root, &["a.wasm", "dist/c", "target/a", "src/__pycache__/a.pyc", ".git/index", ".env"], "");
        write_files(root, &["src/.a.c.swp", "src/a.c~", "src/#a.c#", "src/4913", "up.log"], "");
        assert_eq!(Snapshot::scan(&scope).changes_since(&before), watched.map(|name| root.join(name)));
    }

    #[test]
    fn what_a_script_imports_is_watched_also_outside_of_the_project_and_while_it_is_broken() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path().canonicalize().unwrap();
        write_files(&root, &["app/index.ts"], "export { default } from '../shared/handler.ts';");
        write_files(&root, &["shared/handler.ts"], "export default {};");
        let manifest = Manifest::parse("[function.a]\nsource = 'index.ts'", root.join("app")).unwrap();
        let mut scope = WatchScope::new(root.join("app/onrush.toml"));
        for text in ["export default {", "export default { mended: 1 };"] {
            scope = scope.with_functions(manifest.functions.values());
            let before = Snapshot::scan(&scope);
            write_files(&root, &["shared/handler.ts"], text);
            assert_eq!(Snapshot::scan(&scope).changes_since(&before), [root.join("shared/handler.ts")]);
        }
    }

    #[test]
    fn written_and_removed_files_are_changes_also_in_another_scope() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path();
        let scope = WatchScope::new(root.join("onrush.toml"));
        write_files(root, &["kept", "removed", "written"], "");
        let before = Snapshot::scan(&scope);
        write_files(root, &["written"], "new");
        let rescoped = before.rescope(&scope);
        fs::remove_file(root.join("removed")).unwrap();
        assert_eq!(Snapshot::scan(&scope).changes_since(&rescoped), [root.join("written"), root.join("removed")]);
    }

    #[test]
    fn a_scan_is_bounded_and_always_has_the_manifest() {
        let home = tempfile::tempdir().unwrap();
        let manifest = home.path().join("onrush.toml");
        write_files(home.path(), &["a", "b", "c", "d", "onrush.toml"], "");
        let snapshot = Snapshot::scan_at_most(&WatchScope::new(manifest.clone()), 2);
        assert!(snapshot.is_truncated && snapshot.files.len() <= 3, "{snapshot:?}");
        assert!(snapshot.files.contains_key(&manifest));
    }
}
