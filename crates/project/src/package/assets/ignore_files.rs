//! Walks a folder of static files by its ignore files. Git's rules count only in a project's own folder, because Git
//! also ignores the output of builds.

use std::{
    collections::HashSet,
    ffi::OsString,
    path::{Path, PathBuf},
    sync::Arc,
};

use ignore::{DirEntry, WalkBuilder};
use onrush_assets::{IgnoreFile, IgnoreList, credentials::DEPENDENCIES, is_code};

use super::{IGNORE_FILE, MANIFESTS, is_published, read_rule_file};

/// Hidden folders that no page loads from.
const TOOL_FOLDERS: [&str; 3] = [".git", ".vite", ".wrangler"];

/// The walk of one folder.
pub(super) struct SiteWalk {
    /// Without links.
    root: PathBuf,
    is_project: bool,
    /// Those of the root's own ignore file, which can name hidden files.
    rules: Arc<IgnoreList>,
}

impl SiteWalk {
    pub(super) fn new(root: &Path, project: &Path) -> Result<Self, String> {
        let has_project = project.canonicalize().is_ok_and(|project| project.starts_with(root));
        let has_marker = MANIFESTS.iter().chain(&[".git"]).any(|name| has_entry(root, name));
        let rules = read_rule_file(root, IGNORE_FILE)?.lines().map(str::to_owned).collect();
        let rules = Arc::new(IgnoreList::new(&[IgnoreFile { folder: "/".to_owned(), rules }])?);
        Ok(Self { root: root.to_owned(), is_project: has_project || has_marker, rules })
    }

    /// The path is relative to the root.
    pub(super) fn is_published(&self, path: &Path) -> bool {
        is_published(path, &self.rules)
    }

    /// The hidden folders, scripts, styles and fonts that are left out of a build's output, sorted.
    pub(super) fn list_hidden(&self, folders: &[PathBuf], visited: &HashSet<OsString>) -> Vec<String> {
        let folders = folders.iter().filter(|_| !self.is_project).filter_map(|path| path.read_dir().ok());
        let hidden = folders.flatten().flatten().filter_map(|entry| {
            let (path, name) = (entry.path(), entry.file_name().into_string().ok()?);
            let may_be_loaded = || is_code(&name) || (path.is_dir() && !TOOL_FOLDERS.contains(&name.as_str()));
            let is_left_out = name.starts_with('.') && !visited.contains(path.as_os_str()) && may_be_loaded();
            is_left_out.then(|| path.trim_prefix(&self.root).display().to_string())
        });
        let mut hidden: Vec<_> = hidden.collect();
        hidden.sort();
        hidden
    }

    /// The files and folders that no rule leaves out, sorted by name.
    pub(super) fn entries(&self) -> impl Iterator<Item = Result<DirEntry, ignore::Error>> {
        let mut walk = self.builder(|_| true);
        if self.is_project {
            let has_repository = self.root.ancestors().any(|folder| has_entry(folder, ".git"));
            walk.git_ignore(true).git_exclude(true).git_global(has_repository);
            walk.parents(has_repository).require_git(has_repository);
        }
        walk.build().skip(1)
    }

    pub(super) const fn uses_git_rules(&self) -> bool {
        self.is_project
    }

    /// Also what Git ignores, except for installed dependencies.
    pub(super) fn entries_without_git_rules(&self) -> impl Iterator<Item = DirEntry> {
        self.builder(|path| !DEPENDENCIES.iter().any(|name| path.ends_with(name))).build().flatten()
    }

    fn builder(&self, is_wanted: impl Fn(&Path) -> bool + Send + Sync + 'static) -> WalkBuilder {
        let (root, rules) = (self.root.clone(), Arc::clone(&self.rules));
        let mut walk = WalkBuilder::new(&root);
        walk.standard_filters(false).add_custom_ignore_filename(IGNORE_FILE).follow_links(true);
        walk.sort_by_file_name(Ord::cmp).filter_entry(move |entry| {
            entry.path().strip_prefix(&root).is_ok_and(|path| is_published(path, &rules)) && is_wanted(entry.path())
        });
        walk
    }

    /// The entries that only Git's rules have left out. `visited` has the root and [`Self::entries`], and
    /// `folders` the folders among them.
    pub(super) fn list_ignored_by_git(&self, folders: Vec<PathBuf>, visited: &HashSet<OsString>) -> Vec<String> {
        if !self.is_project {
            return Vec::new();
        }
        let folders: HashSet<_> = folders.into_iter().map(PathBuf::into_os_string).collect();
        let walk = self.builder(move |path| path.parent().is_some_and(|parent| folders.contains(parent.as_os_str())));
        let ignored = walk.build().flatten().filter(|entry| !visited.contains(entry.path().as_os_str()));
        ignored.filter_map(|entry| Some(entry.path().strip_prefix(&self.root).ok()?.display().to_string())).collect()
    }

    pub(super) fn read_own_rules(&self, folders: &[PathBuf]) -> Result<Vec<IgnoreFile>, String> {
        self.read_rules(IGNORE_FILE, folders)
    }

    pub(super) fn read_git_rules(&self, folders: &[PathBuf]) -> Result<Vec<IgnoreFile>, String> {
        if self.is_project { self.read_rules(".gitignore", folders) } else { Ok(Vec::new()) }
    }

    /// The files with this name, outer ones first.
    fn read_rules(&self, name: &str, folders: &[PathBuf]) -> Result<Vec<IgnoreFile>, String> {
        let mut folders: Vec<_> = folders.iter().filter(|path| path.join(name).is_file()).collect();
        folders.sort();
        let mut files = Vec::new();
        for folder in folders {
            let text = read_rule_file(folder, name)?;
            let rules = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
            let folder = Path::new("/").join(folder.trim_prefix(&self.root));
            files.push(IgnoreFile { folder: folder.display().to_string(), rules: rules.map(str::to_owned).collect() });
        }
        Ok(files)
    }
}

fn has_entry(folder: &Path, name: &str) -> bool {
    folder.join(name).symlink_metadata().is_ok()
}

/// The rule that matches a path in the site.
pub(in crate::package) fn rule_for(path: &str) -> String {
    path.replace('[', "\\[").replace('{', "\\{").replace('}', "\\}")
}
