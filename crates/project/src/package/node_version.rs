//! The version of Node.js that a project asks for.

use std::{fs, path::Path};

use onrush_types::decode_text;
use serde_json::Value;

use crate::ProjectError;

/// The numbers of a version as far as they are known, the major one first.
pub struct NodeVersion(Vec<u32>);

impl NodeVersion {
    /// `full` is such as `20.19.2`, or empty.
    pub fn new(major: u8, full: &str) -> Self {
        let full = Self::lowest_of(full);
        if full.major() == Some(major.into()) { full } else { Self(vec![major.into()]) }
    }

    /// Has no numbers if the range has no lower bound, or is a name such as `lts/*`.
    fn lowest_of(range: &str) -> Self {
        let version = range.trim_start_matches([' ', '=', '>', '^', '~', 'v']).split([' ', '-']).next();
        Self(version.unwrap_or_default().split('.').map_while(|number| number.parse().ok()).collect())
    }

    fn major(&self) -> Option<u32> {
        self.0.first().copied()
    }

    /// Compares up to `places` of the numbers that both have.
    fn is_older(&self, other: &Self, places: usize) -> bool {
        let first_difference = self.0.iter().zip(&other.0).take(places).find(|(own, other)| own != other);
        first_difference.is_some_and(|(own, other)| own < other)
    }
}

/// What one of a project's own files says about Node.js.
pub struct NodeRequirement {
    file: &'static str,
    /// A version or a range, as the file has it.
    pub(crate) text: String,
}

impl NodeRequirement {
    /// The requirements of one directory, the most exact first.
    pub(crate) fn read(directory: &Path) -> Vec<Self> {
        let read = |name: &str| fs::read(directory.join(name)).and_then(decode_text).unwrap_or_default();
        let package: Value = serde_json::from_str(&read("package.json")).unwrap_or_default();
        let engine = package["engines"]["node"].as_str().unwrap_or_default().to_owned();
        let all = [(".node-version", read(".node-version")), (".nvmrc", read(".nvmrc")), ("package.json", engine)];
        let all = all.into_iter().map(|(file, text)| Self { file, text: text.trim().to_owned() });
        all.filter(|requirement| !requirement.text.is_empty()).collect()
    }

    /// The requirements for a function's source, which may be a folder that the build of a project has written.
    pub fn find(source: &Path) -> Vec<Self> {
        let Ok(source) = source.canonicalize() else { return Vec::new() };
        let depth = source.ancestors().position(|folder| folder.join("onrush.toml").is_file()).unwrap_or(0);
        source.ancestors().take(depth + 1).map(Self::read).find(|found| !found.is_empty()).unwrap_or_default()
    }

    /// Checks the version that will run the function. Returns a warning if its major version is too old, but `runtime`
    /// names that one.
    ///
    /// # Errors
    /// It is older than the project allows.
    pub fn check(&self, served: &NodeVersion, is_major_named: bool) -> Result<Option<String>, ProjectError> {
        let Self { file, text } = self;
        let ranges: Vec<_> = text.split("||").map(|range| (range.trim(), NodeVersion::lowest_of(range))).collect();
        let version = served.0.iter().map(u32::to_string).collect::<Vec<_>>().join(".");
        let problem = format!("{file} asks for Node.js {text}, but the function gets version {version}");
        let refuse = |remedy: &str| {
            Err(ProjectError::bad_request(format!(
                "{problem}. Give the nodes a base image for a newer one ([tune.api] base-images), or {remedy}"
            )))
        };
        if ranges.iter().all(|(_, lowest)| served.is_older(lowest, 1)) {
            let remedy = format!("set runtime = \"nodejs{}.x\" to use this one", served.major().unwrap_or_default());
            return if is_major_named { Ok(Some(problem)) } else { refuse(&remedy) };
        }

        // The other files name the version of a developer's machine, whose patch adds no feature.
        let places = if *file == "package.json" { 3 } else { 2 };
        let is_open = |range: &str| range.starts_with('>') && !range.contains('<');
        let applying = ranges.iter().filter(|(range, lowest)| lowest.major() == served.major() || is_open(range));
        let has_own_range = ranges.iter().any(|(_, lowest)| lowest.major() == served.major());
        if has_own_range && applying.map(|(_, lowest)| lowest).all(|lowest| served.is_older(lowest, places)) {
            return refuse(&format!("allow {version} in {file}"));
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_files::write_file;

    fn check(file: &'static str, text: &str, served: &str, is_major_named: bool) -> Result<Option<String>, String> {
        let requirement = NodeRequirement { file, text: text.to_owned() };
        requirement.check(&NodeVersion::new(20, served), is_major_named).map_err(|error| error.to_string())
    }

    #[test]
    fn only_an_older_version_than_the_project_allows_is_refused() {
        let check = |text| check("package.json", text, "20.11.1", false);
        for text in ["v20.11.1", "18", "20.x", ">=18 <23", "^22 || ^20.5", ">=18 || ^20.19", "<22", "lts/*", "*"] {
            assert_eq!(check(text), Ok(None), "{text}");
        }
        for text in ["22", ">= 22.12.0", "^22 || >=24"] {
            assert!(check(text).unwrap_err().ends_with("set runtime = \"nodejs20.x\" to use this one"), "{text}");
        }
        for text in [">=20.19", "~20.11.2", "^18.18 || ^20.19.0 || >=22.12.0", "20.12 - 22"] {
            assert!(check(text).unwrap_err().ends_with("allow 20.11.1 in package.json"), "{text}");
        }
    }

    #[test]
    fn runtime_overrides_only_the_major_version_and_unknown_numbers_refuse_nothing() {
        assert!(check(".nvmrc", "22", "20.11.1", true).unwrap().is_some());
        check(".nvmrc", "20.19.0", "20.11.1", true).unwrap_err();
        assert_eq!(check(".nvmrc", "20.11.2", "20.11.1", true), Ok(None));
        assert_eq!(check(".nvmrc", "20.19.0", "", false), Ok(None));
    }

    #[test]
    fn all_files_of_the_project_count_for_the_folder_of_its_build() {
        let home = tempfile::tempdir().unwrap();
        let package = r#"{"engines": {"node": ">=22"}}"#;
        for (name, text) in
            [("onrush.toml", ""), (".output/a.js", ""), (".nvmrc", "v18\r\n"), ("package.json", package)]
        {
            write_file(home.path(), name, text);
        }
        let found = NodeRequirement::find(&home.path().join(".output"));
        assert_eq!(found.iter().map(|found| found.text.as_str()).collect::<Vec<_>>(), ["v18", ">=22"]);
    }
}
