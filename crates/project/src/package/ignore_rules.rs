//! Which files of a directory are left out of its package.

use std::{
    io,
    path::{Path, PathBuf},
};

use ignore::{
    Match,
    gitignore::{Gitignore, Glob},
};
use onrush_assets::credentials::{self, CredentialPolicy, DEPENDENCIES};

use super::BOOTSTRAP;

/// The history of version control is never packaged.
const HISTORY: [&str; 4] = [".git", ".hg", ".jj", ".svn"];

/// Why an entry is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exclusion {
    /// It belongs to version control, or `.onrushignore` lists it.
    Intended,
    /// `.gitignore` lists it.
    Gitignore,
    /// It is named like a file with credentials.
    Credentials,
}

/// The kind of line with `!` that matches a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Inclusion {
    ByName,
    /// The line may not have been meant for this file.
    ByWildcard,
}

/// The rules of the package's directory and of those from there to the current one.
#[derive(Default)]
pub struct IgnoreRules(Vec<DirectoryRules>);

struct DirectoryRules {
    onrushignore: Gitignore,
    gitignore: Gitignore,
    /// Whether the directory belongs to installed dependencies, to which `.gitignore` does not apply.
    is_installed: bool,
    /// Set for a dependency that is a link to a folder with its sources, as after `npm link`.
    linked: Option<LinkedModule>,
}

/// Git's rules for a linked module are its own and those of its repository, not those of the package.
struct LinkedModule {
    link: PathBuf,
    target: PathBuf,
    outer_rules: OuterRules,
}

impl LinkedModule {
    /// `None` for a folder, and for a link into the store of a package manager.
    fn read(link: &Path) -> Option<Self> {
        let target = link.is_symlink().then(|| link.canonicalize().ok())??;
        if has_name(link, &DEPENDENCIES) || target.ancestors().any(|folder| has_name(folder, &DEPENDENCIES)) {
            return None;
        }
        Some(Self { link: link.to_owned(), outer_rules: OuterRules::read(&target), target })
    }

    fn is_listed_above(&self, path: &Path, is_directory: bool) -> bool {
        let Ok(name) = path.strip_prefix(&self.link) else { return false };
        let mut matches = self.outer_rules.0.iter().map(|rules| rules.matched(self.target.join(name), is_directory));
        matches.find(|found| !found.is_none()).is_some_and(|found| found.is_ignore())
    }
}

impl IgnoreRules {
    /// Adds the rules of a directory in the current one.
    ///
    /// # Errors
    /// Its `.onrushignore` has an invalid line.
    pub fn enter(&mut self, directory: &Path) -> io::Result<()> {
        let (onrushignore, error) = Gitignore::new(directory.join(".onrushignore"));
        if let Some(error) = error {
            return Err(io::Error::other(error));
        }
        // Git ignores invalid lines too.
        let (gitignore, _) = Gitignore::new(directory.join(".gitignore"));
        let is_installed = match self.0.last() {
            Some(parent) => parent.is_installed || has_name(directory, &DEPENDENCIES),
            None => false,
        };
        let linked = if is_installed { LinkedModule::read(directory) } else { None };
        let is_installed = is_installed && linked.is_none();
        self.0.push(DirectoryRules { onrushignore, gitignore, is_installed, linked });
        Ok(())
    }

    /// Removes the rules of the current directory.
    pub fn leave(&mut self) {
        self.0.pop();
    }

    /// Why an entry of the current directory is left out; `None` if it is packaged.
    pub fn exclusion(&self, path: &Path, is_directory: bool) -> Option<Exclusion> {
        if has_name(path, &HISTORY) {
            return Some(Exclusion::Intended);
        }
        match self.find_own_rule(path, is_directory) {
            Match::Ignore(_) => return Some(Exclusion::Intended),
            Match::Whitelist(_) => return None,
            Match::None => {}
        }
        if !is_directory && credentials::classify_name(&self.name_in_package(path)) == Some(CredentialPolicy::LeaveOut)
        {
            return Some(Exclusion::Credentials);
        }
        let is_installed = self.0.last().is_some_and(|directory| directory.is_installed);
        let is_program = self.0.len() == 1 && has_name(path, &[BOOTSTRAP]);
        if is_installed || is_program || (is_directory && has_name(path, &DEPENDENCIES)) {
            return None;
        }
        self.is_ignored_by_git(path, is_directory).then_some(Exclusion::Gitignore)
    }

    fn is_ignored_by_git(&self, path: &Path, is_directory: bool) -> bool {
        for directory in self.0.iter().rev() {
            let found = directory.gitignore.matched(path, is_directory);
            if !found.is_none() {
                return found.is_ignore();
            }
            if let Some(module) = &directory.linked {
                return module.is_listed_above(path, is_directory);
            }
        }
        false
    }

    /// How `.onrushignore` includes a file of the current directory.
    pub(super) fn inclusion(&self, path: &Path) -> Option<Inclusion> {
        let Match::Whitelist(rule) = self.find_own_rule(path, false) else { return None };
        let has_wildcard = rule.original().rsplit('/').next().is_some_and(|name| name.contains('*'));
        Some(if has_wildcard { Inclusion::ByWildcard } else { Inclusion::ByName })
    }

    /// The nearest `.onrushignore` with a matching line decides.
    fn find_own_rule(&self, path: &Path, is_directory: bool) -> Match<&Glob> {
        let mut matches = self.0.iter().rev().map(|directory| directory.onrushignore.matched(path, is_directory));
        matches.find(|found| !found.is_none()).unwrap_or(Match::None)
    }

    fn name_in_package(&self, path: &Path) -> PathBuf {
        path.iter().skip(path.iter().count().saturating_sub(self.0.len())).collect()
    }
}

/// The ignore files above a package, up to the root of its repository or else to its manifest. They do not decide what
/// is packaged, but their author may think so.
pub(super) struct OuterRules(Vec<Gitignore>);

impl OuterRules {
    /// `root` is canonical. No rule counts if one lists `root` itself, as for the output of a build.
    pub(super) fn read(root: &Path) -> Self {
        let depth_of = |name: &str| root.ancestors().position(|folder| folder.join(name).symlink_metadata().is_ok());
        let depth = depth_of(".git").or_else(|| depth_of("onrush.toml")).unwrap_or(0);
        let mut files = Vec::new();
        for folder in root.ancestors().skip(1).take(depth) {
            for name in [".onrushignore", ".gitignore"] {
                let (rules, _) = Gitignore::new(folder.join(name));
                if rules.matched_path_or_any_parents(root, true).is_ignore() {
                    return Self(Vec::new());
                }
                files.push(rules);
            }
        }
        Self(files)
    }

    /// Whether they list the file with this name in the package at `root`, and it would be left out by such a line.
    pub(super) fn lists(&self, root: &Path, name: &Path) -> bool {
        if name == Path::new(BOOTSTRAP) || name.ancestors().any(|folder| has_name(folder, &DEPENDENCIES)) {
            return false;
        }
        for rules in &self.0 {
            let found = rules.matched_path_or_any_parents(root.join(name), false);
            if !found.is_none() {
                return found.is_ignore();
            }
        }
        false
    }
}

fn has_name(path: &Path, names: &[&str]) -> bool {
    path.file_name().is_some_and(|name| names.iter().any(|known| name == *known))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_nearest_rule_decides_and_dependencies_are_kept() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path();
        let modules = root.join("node_modules");
        fs::create_dir(&modules).unwrap();
        fs::write(root.join(".gitignore"), "*.js\nnode_modules/\n.venv\ndist/\nbootstrap\n").unwrap();
        fs::write(root.join(".onrushignore"), "!dist/\n!.env.test\n*.md\n!.git\n").unwrap();
        let mut rules = IgnoreRules::default();
        rules.enter(root).unwrap();
        for (name, is_directory, expected) in [
            ("server.js", false, Some(Exclusion::Gitignore)),
            (".venv", true, Some(Exclusion::Gitignore)),
            ("dist", true, None),
            ("node_modules", true, None),
            (BOOTSTRAP, false, None),
            ("README.md", false, Some(Exclusion::Intended)),
            (".git", true, Some(Exclusion::Intended)),
            (".env", false, Some(Exclusion::Credentials)),
            (".env.test", false, None),
            ("server.py", false, None),
        ] {
            assert_eq!(rules.exclusion(&root.join(name), is_directory), expected, "{name}");
        }
        rules.enter(&modules).unwrap();
        assert_eq!(rules.exclusion(&modules.join("index.js"), false), None, "an installed module");
        rules.leave();
        assert_eq!(rules.exclusion(&root.join("index.js"), false), Some(Exclusion::Gitignore));
    }

    #[test]
    fn files_that_are_listed_above_the_package_are_known_unless_it_is_listed_itself() {
        let home = tempfile::tempdir().unwrap();
        let project = home.path().canonicalize().unwrap();
        fs::create_dir(project.join(".git")).unwrap();
        fs::write(project.join(".gitignore"), "local.py\ndist/\nnode_modules\n").unwrap();
        fs::write(project.join(".onrushignore"), "/server/notes/\n").unwrap();
        for (source, name, expected) in [
            ("server", "local.py", true),
            ("server", "notes/a.txt", true),
            ("server", "app.py", false),
            ("server", "node_modules/a/local.py", false),
            ("dist", "local.py", false),
        ] {
            let root = project.join(source);
            assert_eq!(OuterRules::read(&root).lists(&root, Path::new(name)), expected, "{source}/{name}");
        }
    }

    #[test]
    fn an_invalid_rule_is_an_error() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join(".onrushignore"), "[z-a]\n").unwrap();
        assert!(IgnoreRules::default().enter(home.path()).is_err());
    }
}
