//! The rules by which a version has left files out, in the syntax of `.gitignore`. Pure.

use std::path::{Path, PathBuf};

use ignore::{
    Match,
    gitignore::{Gitignore, GitignoreBuilder, Glob},
};
use serde::{Deserialize, Serialize};

/// Maximum number of rules of a site, which each gateway compiles.
const MAX_RULES: usize = 5_000;

/// A file such as `.assetsignore`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IgnoreFile {
    /// Its folder in the site, which starts with a slash.
    pub folder: String,
    /// Its lines, without comments.
    pub rules: Vec<String>,
}

/// The compiled rules of several files.
#[derive(Debug)]
pub struct IgnoreList(Vec<(PathBuf, Gitignore)>);

impl IgnoreList {
    /// Later files override earlier ones. Like Git, it skips invalid rules.
    ///
    /// # Errors
    /// The rules are too many or too complex.
    pub fn new(files: &[IgnoreFile]) -> Result<Self, String> {
        if files.iter().map(|file| file.rules.len().max(1)).sum::<usize>() > MAX_RULES {
            return Err(format!("the ignore files have more than {MAX_RULES} rules"));
        }
        let mut compiled = Vec::new();
        for IgnoreFile { folder, rules } in files {
            let mut builder = GitignoreBuilder::new(".");
            for rule in rules {
                builder.add_line(None, rule).ok();
            }
            compiled.push((PathBuf::from(folder), builder.build().map_err(|error| error.to_string())?));
        }
        Ok(Self(compiled))
    }

    /// Whether the file with this path in the site is left out, itself or with a folder.
    pub(crate) fn ignores(&self, path: &str) -> bool {
        let mut ancestors = Path::new(path).ancestors().enumerate();
        ancestors.any(|(height, path)| self.find_rule(path, height > 0).is_ignore())
    }

    /// Whether a rule with `!` has the file's own name. One with a wildcard may not have been meant for it.
    pub fn includes_by_name(&self, path: &str) -> bool {
        let Match::Whitelist(rule) = self.find_rule(Path::new(path), false) else { return false };
        rule.original().rsplit('/').next().is_some_and(|name| !name.contains('*'))
    }

    fn find_rule(&self, path: &Path, is_folder: bool) -> Match<&Glob> {
        for (folder, rules) in self.0.iter().rev() {
            let relative = path.strip_prefix(folder).ok().filter(|relative| !relative.as_os_str().is_empty());
            let found = relative.map_or(Match::None, |relative| rules.matched(relative, is_folder));
            if !found.is_none() {
                return found;
            }
        }
        Match::None
    }
}
