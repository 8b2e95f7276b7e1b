//! The files and links that a directory contributes to its package.

use std::{
    fs::{self, DirEntry},
    io,
    path::{Component, Path, PathBuf},
};

use onrush_assets::credentials::{self, CredentialPolicy};

use super::{
    file_stamp::FileStamp,
    ignore_rules::{Exclusion, IgnoreRules, Inclusion, OuterRules},
    inspection::warn_of_credentials,
    package_zip::{FileSource, PackageFile},
};
use crate::{Note, Report, join_names};

/// What is packaged of a directory, and what is not.
#[derive(Default)]
pub(super) struct PackageEntries {
    pub(super) root: PathBuf,
    /// Sorted by name.
    pub(super) entries: Vec<PackageEntry>,
    /// Entries that cannot be packaged, with the reason.
    skipped: Vec<String>,
    /// Entries that `.gitignore` excludes.
    ignored: Vec<String>,
    /// Files that are left out because they may contain credentials.
    pub(super) credentials: Vec<String>,
    /// Files that are packaged although they may contain credentials.
    suspicious: Vec<String>,
    /// Files that are packaged although an ignore file above the directory lists them.
    listed_above: Vec<String>,
}

/// A file, or a link to another entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PackageEntry {
    /// The path in the package.
    pub(super) name: PathBuf,
    /// `None` for files. Relative to the folder of the link.
    pub(super) link_target: Option<String>,
    /// For a link, the stamp of its target.
    stamp: FileStamp,
}

impl PackageEntries {
    pub(super) fn collect(root: &Path) -> io::Result<Self> {
        // `./.` and `.` are the same directory, but not for the rules of `.gitignore`.
        let root: PathBuf = root.components().collect();
        let canonical_root = root.canonicalize()?;
        let package = Self { root, ..Self::default() };
        let (rules, outer_rules) = (IgnoreRules::default(), OuterRules::read(&canonical_root));
        let mut walk = DirectoryWalk { package, canonical_root, parents: Vec::new(), rules, outer_rules };
        walk.add_directory(Path::new(""))?;
        walk.package.remove_dangling_links();
        Ok(walk.package)
    }

    /// The entries with their paths in a package that has the directory at `place`.
    pub(super) fn into_files(self, place: &Path) -> io::Result<Vec<PackageFile>> {
        let Self { root, entries, .. } = self;
        let convert = |PackageEntry { name, link_target, stamp }| -> io::Result<PackageFile> {
            let placed = place.join(&name).into_os_string().into_string();
            let placed = placed.map_err(|_| io::Error::other(format!("the file name {name:?} is not UTF-8")))?;
            let source = link_target.map_or_else(|| FileSource::Disk(root.join(&name), stamp), FileSource::Link);
            Ok(PackageFile { name: placed, source })
        };
        entries.into_iter().map(convert).collect()
    }

    /// Links whose target is left out would lead nowhere, and so would links to them.
    fn remove_dangling_links(&mut self) {
        loop {
            let mut dangling = Vec::new();
            for (position, PackageEntry { name, link_target, .. }) in self.entries.iter().enumerate() {
                let Some(target) = link_target else { continue };
                if !resolve(name, Path::new(target)).is_some_and(|target| self.has_entry(&target)) {
                    self.skipped.push(format!("{} (a link to {target}, which is left out)", name.display()));
                    dangling.push(position);
                }
            }
            if dangling.is_empty() {
                return;
            }
            for position in dangling.into_iter().rev() {
                self.entries.remove(position);
            }
        }
    }

    /// Whether an entry has this path, or is below it.
    fn has_entry(&self, path: &Path) -> bool {
        let next = self.entries.partition_point(|entry| entry.name.as_path() < path);
        self.entries.get(next).is_some_and(|entry| entry.name.starts_with(path))
    }

    /// Says what is missing in the package and how to include it, and what may not belong there.
    pub(super) fn report(&self, report: Report<'_>) {
        let Self { root, skipped, ignored, credentials, suspicious, listed_above, .. } = self;
        let root = root.display();
        if !skipped.is_empty() {
            report(Note::Warning(format!("{root}: skipped {}", join_names(skipped))));
        }
        if let Some(first) = ignored.first() {
            report(Note::Info(format!(
                "{root}: left out by .gitignore: {}. To include one, add a line such as !{first} to \
                 {root}/.onrushignore",
                join_names(ignored)
            )));
        }
        if let Some(first) = credentials.first() {
            report(Note::Info(format!(
                "{root}: left out, because it may have credentials: {}. Functions get them by `environment` or \
                 `onrush secret import`. To include the file, add the line !{first} to {root}/.onrushignore",
                join_names(credentials)
            )));
        }
        if let Some(first) = listed_above.first() {
            report(Note::Warning(format!(
                "{root}: packaged, although an ignore file above this directory lists it: {}. Add the line \
                 {first} to {root}/.onrushignore to leave the file out, or !{first} to package it without this warning",
                join_names(listed_above)
            )));
        }
        if let Some(first) = suspicious.first() {
            let remedy = format!(
                "Add the line {first} to {root}/.onrushignore to leave the file out, or !{first} to package it without \
                 this warning"
            );
            warn_of_credentials(&root, suspicious, &remedy, report);
        }
    }
}

/// Collects entries, directory by directory.
struct DirectoryWalk {
    package: PackageEntries,
    canonical_root: PathBuf,
    /// The canonical paths of the current directory and those above it, to detect links that form a cycle.
    parents: Vec<PathBuf>,
    rules: IgnoreRules,
    outer_rules: OuterRules,
}

impl DirectoryWalk {
    /// Adds a directory by its path in the package.
    fn add_directory(&mut self, directory: &Path) -> io::Result<()> {
        let path = self.package.root.join(directory);
        let canonical = path.canonicalize()?;
        if self.parents.iter().any(|parent| parent.starts_with(&canonical)) {
            self.skip(directory, "a link to a directory that contains it");
            return Ok(());
        }
        self.parents.push(canonical);
        self.rules.enter(&path)?;
        let mut entries = fs::read_dir(&path)?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_cached_key(DirEntry::file_name);
        for entry in entries {
            self.add_entry(&entry, directory.join(entry.file_name()))?;
        }
        self.rules.leave();
        self.parents.pop();
        Ok(())
    }

    fn add_entry(&mut self, entry: &DirEntry, name: PathBuf) -> io::Result<()> {
        let path = entry.path();
        let is_link = entry.file_type()?.is_symlink();
        let metadata = fs::metadata(&path);
        let is_directory = metadata.as_ref().is_ok_and(fs::Metadata::is_dir);
        if let Some(exclusion) = self.rules.exclusion(&path, is_directory) {
            let name = name.display().to_string();
            match exclusion {
                Exclusion::Intended => {}
                Exclusion::Gitignore => self.package.ignored.push(name),
                Exclusion::Credentials => self.package.credentials.push(name),
            }
            return Ok(());
        }
        if is_link
            && let Ok(metadata) = &metadata
            && let Some(target) = self.target_in_package(&path, &name)
        {
            self.package.entries.push(PackageEntry { name, link_target: Some(target), stamp: FileStamp::of(metadata) });
            return Ok(());
        }
        match metadata {
            Ok(_) if is_directory => self.add_directory(&name)?,
            Ok(metadata) if metadata.is_file() => self.add_file(entry, name, FileStamp::of(&metadata)),
            Ok(_) => self.skip(&name, "neither a file nor a directory"),
            Err(error) if is_link => self.skip(&name, &format!("a broken link: {error}")),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn add_file(&mut self, entry: &DirEntry, name: PathBuf, stamp: FileStamp) {
        let path = &entry.path();
        let mut policy = credentials::classify_file(&name, path);
        if policy.is_none() && entry.file_type().is_ok_and(|kind| kind.is_symlink()) {
            // The copy hides the name of the link's target.
            let target = path.canonicalize().ok();
            policy = target.and_then(|target| credentials::classify_name(&target)).map(|_| CredentialPolicy::Warn);
        }
        match (policy, self.rules.inclusion(path)) {
            (None, _) | (_, Some(Inclusion::ByName)) => {}
            (Some(CredentialPolicy::LeaveOut), None) => {
                self.package.credentials.push(name.display().to_string());
                return;
            }
            (Some(_), _) => self.package.suspicious.push(name.display().to_string()),
        }
        if self.outer_rules.lists(&self.canonical_root, &name) && self.rules.inclusion(path).is_none() {
            self.package.listed_above.push(name.display().to_string());
        }
        self.package.entries.push(PackageEntry { name, link_target: None, stamp });
    }

    /// The target of a link that can be kept, because it leads to another entry of the package. Other links are
    /// replaced by a copy of their target.
    fn target_in_package(&self, path: &Path, name: &Path) -> Option<String> {
        let target = fs::read_link(path).ok()?;
        let resolved = resolve(name, &target)?;
        // Both folders must be part of the package itself: not copies of others, and not reached through links.
        let link_folder = self.canonical_root.join(name.parent()?);
        let target_folder = self.canonical_root.join(resolved.parent()?);
        let is_kept = !name.starts_with(&resolved)
            && self.parents.last() == Some(&link_folder)
            && target_folder.canonicalize().ok()? == target_folder;
        is_kept.then(|| target.to_str().map(str::to_owned))?
    }

    fn skip(&mut self, name: &Path, reason: &str) {
        self.package.skipped.push(format!("{} ({reason})", name.display()));
    }
}

/// The path in the package to which a link leads; `None` if that is outside of the package. Does not access the disk.
fn resolve(link: &Path, target: &Path) -> Option<PathBuf> {
    let mut path = link.parent()?.to_owned();
    for component in target.components() {
        match component {
            Component::Normal(name) => path.push(name),
            Component::CurDir => {}
            Component::ParentDir if path.pop() => {}
            Component::ParentDir | Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::test_files::write_file;

    fn names(package: &PackageEntries) -> Vec<String> {
        package.entries.iter().map(|entry| entry.name.display().to_string()).collect()
    }

    #[test]
    fn links_that_leave_the_package_are_replaced_by_their_targets() {
        let home = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        fs::create_dir(other.path().join("deep")).unwrap();
        let file = other.path().join("deep/a.txt");
        fs::write(&file, "a").unwrap();
        for (target, name) in [
            (other.path(), "modules"),
            (file.as_path(), "b.txt"),
            (home.path(), "self"),
            (Path::new(".."), "up"),
            (Path::new("nowhere"), "broken"),
        ] {
            symlink(target, home.path().join(name)).unwrap();
        }
        symlink(home.path(), other.path().join("round")).unwrap();
        symlink("deep/a.txt", other.path().join("inner")).unwrap();
        let package = PackageEntries::collect(home.path()).unwrap();
        assert_eq!(names(&package), ["b.txt", "modules/deep/a.txt", "modules/inner"]);
        assert!(package.entries.iter().all(|entry| entry.link_target.is_none()));
        let skipped: Vec<_> = package.skipped.iter().map(|entry| entry.split(' ').next().unwrap()).collect();
        assert_eq!(skipped, ["broken", "modules/round", "self", "up"]);
    }

    #[test]
    fn links_within_the_package_are_kept_unless_their_target_is_left_out() {
        let home = tempfile::tempdir().unwrap();
        let modules = home.path().join("node_modules");
        fs::create_dir_all(modules.join("tool/bin")).unwrap();
        fs::create_dir(modules.join(".bin")).unwrap();
        fs::write(modules.join("tool/bin/run.js"), "").unwrap();
        fs::write(home.path().join(".env"), "").unwrap();
        for (target, name) in [
            ("../tool/bin/run.js", "node_modules/.bin/run"),
            ("node_modules/tool", "tool"),
            ("tool", "chain"),
            (".env", "settings"),
            ("..", "node_modules/up"),
        ] {
            symlink(target, home.path().join(name)).unwrap();
        }
        let package = PackageEntries::collect(home.path()).unwrap();
        let links =
            package.entries.iter().filter_map(|entry| Some((entry.name.to_str()?, entry.link_target.as_deref()?)));
        let links: Vec<_> = links.collect();
        let expected =
            [("chain", "tool"), ("node_modules/.bin/run", "../tool/bin/run.js"), ("tool", "node_modules/tool")];
        assert_eq!(links, expected);
        assert_eq!(package.credentials, [".env"]);
        assert_eq!(package.skipped.len(), 2, "{:?}", package.skipped);
    }

    #[test]
    fn credentials_are_left_out_or_named_unless_a_rule_has_their_name() {
        let home = tempfile::tempdir().unwrap();
        // The folders above the package do not count.
        let root = home.path().join(".azure/shop");
        for directory in ["config", ".aws"] {
            fs::create_dir_all(root.join(directory)).unwrap();
        }
        for name in ["app.py", "Production.ENV", "wanted.env", "a.key", "wanted.key", "config/b.env", ".aws/config"] {
            fs::write(root.join(name), "").unwrap();
        }
        fs::write(root.join("ci"), format!("onrush-token.ci.{}\n", "a".repeat(80))).unwrap();
        fs::write(home.path().join("outer.env"), "").unwrap();
        symlink(home.path().join("outer.env"), root.join("settings")).unwrap();
        fs::write(root.join(".onrushignore"), "!wanted.env\n!/wanted.key\n!config/*\n").unwrap();

        let package = PackageEntries::collect(&root).unwrap();
        assert_eq!(package.credentials, [".aws/config", "Production.ENV", "ci"]);
        assert_eq!(package.suspicious, ["a.key", "config/b.env", "settings"]);
        let packaged = [".onrushignore", "a.key", "app.py", "config/b.env", "settings", "wanted.env", "wanted.key"];
        assert_eq!(names(&package), packaged);
    }

    #[test]
    fn git_ignores_files_of_a_linked_module_but_not_of_an_installed_one() {
        let home = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("app/.gitignore", "lib\n"),
            ("app/.onrushignore", "!node_modules/@a/linked/dist\n"),
            ("app/node_modules/@a/plain.js", ""),
            ("repository/.git/HEAD", ""),
            ("repository/.gitignore", "*.log\n"),
            ("repository/module/.gitignore", "customers.csv\ndist\n"),
            ("repository/module/customers.csv", ""),
            ("repository/module/debug.log", ""),
            ("repository/module/dist/a.js", ""),
            ("repository/module/lib/a.js", ""),
            ("store/node_modules/stored/.gitignore", "*\n"),
        ] {
            write_file(home.path(), name, text);
        }
        for (target, name) in [("repository/module", "@a/linked"), ("store/node_modules/stored", "stored")] {
            symlink(home.path().join(target), home.path().join("app/node_modules").join(name)).unwrap();
        }
        let package = PackageEntries::collect(&home.path().join("app")).unwrap();
        assert_eq!(package.ignored, ["node_modules/@a/linked/customers.csv", "node_modules/@a/linked/debug.log"]);
        assert!(names(&package).contains(&"node_modules/stored/.gitignore".to_owned()));
    }

    #[test]
    fn ignored_files_are_left_out_and_listed() {
        let home = tempfile::tempdir().unwrap();
        for directory in [".git", ".venv", "lib"] {
            fs::create_dir(home.path().join(directory)).unwrap();
            fs::write(home.path().join(directory).join("x.py"), "").unwrap();
        }
        fs::write(home.path().join(".gitignore"), ".venv/\n").unwrap();
        let package = PackageEntries::collect(home.path()).unwrap();
        assert_eq!(names(&package), [".gitignore", "lib/x.py"]);
        assert_eq!(package.ignored, [".venv"]);
    }
}
