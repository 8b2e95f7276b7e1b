//! The version of Node.js that a project asks for.

use std::{fs, path::Path};

use onrush_types::decode_text;
use serde_json::Value;

use crate::ProjectError;

/// What a project's own files say about Node.js.
pub struct NodeRequirement {
    file: &'static str,
    /// A version or a range, as the file has it.
    pub(crate) text: String,
}

impl NodeRequirement {
    /// The requirement of one directory.
    pub(crate) fn read(directory: &Path) -> Option<Self> {
        let read = |name: &str| fs::read(directory.join(name)).and_then(decode_text).unwrap_or_default();
        let package: Value = serde_json::from_str(&read("package.json")).unwrap_or_default();
        let engine = package["engines"]["node"].as_str().unwrap_or_default().to_owned();
        let all = [(".node-version", read(".node-version")), (".nvmrc", read(".nvmrc")), ("package.json", engine)];
        let (file, text) = all.into_iter().find(|(_, text)| !text.trim().is_empty())?;
        Some(Self { file, text: text.trim().to_owned() })
    }

    /// The requirement for a function's source, which may be a folder that the build of a project has written.
    pub fn find(source: &Path) -> Option<Self> {
        let source = source.canonicalize().ok()?;
        let depth = source.ancestors().position(|folder| folder.join("onrush.toml").is_file()).unwrap_or(0);
        source.ancestors().take(depth + 1).find_map(Self::read)
    }

    /// Checks the major version that will run the function.
    ///
    /// # Errors
    /// It is older than all that the project allows.
    pub fn check(&self, served: u8) -> Result<(), ProjectError> {
        let Some(problem) = self.describe_lack(served) else { return Ok(()) };
        Err(ProjectError::bad_request(format!(
            "{problem}. Give the nodes a base image for a newer one ([tune.api] base-images), or set runtime = \
             \"nodejs{served}.x\" to use this one"
        )))
    }

    /// None if the project allows this major version, or an older one.
    pub fn describe_lack(&self, served: u8) -> Option<String> {
        let Self { file, text } = self;
        let lowest_major = |range: &str| {
            let version = range.trim_start_matches([' ', '=', '>', '^', '~', 'v']);
            version.split(|sign: char| !sign.is_ascii_digit()).next().and_then(|major| major.parse().ok()).unwrap_or(0)
        };
        let is_too_old = text.split("||").map(lowest_major).all(|lowest: u8| served < lowest);
        is_too_old.then(|| format!("{file} asks for Node.js {text}, but the function gets version {served}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_files::write_file;

    #[test]
    fn only_an_older_version_than_the_project_allows_is_refused() {
        let home = tempfile::tempdir().unwrap();
        write_file(home.path(), "onrush.toml", "");
        write_file(home.path(), ".output/a.js", "");
        let allows_20 = |text: &str| {
            write_file(home.path(), ".nvmrc", text);
            NodeRequirement::find(&home.path().join(".output")).unwrap().check(20).is_ok()
        };
        for text in ["v20.19.0\n", "18", ">=18 <23", "^22 || ^20.5", "<22", "lts/*", "*"] {
            assert!(allows_20(text), "{text}");
        }
        for text in ["22", ">= 22.12.0", "^22 || >=24"] {
            assert!(!allows_20(text), "{text}");
        }
    }
}
