//! One dependency, and its line in a requirements file.

use std::path::Path;

use toml::Value;
use url::Url;

use crate::ProjectError;

/// A dependency that a project declares or locks.
#[derive(Debug, Clone, Default)]
pub(super) struct Requirement {
    /// Normalised.
    pub(super) name: String,
    pub(super) extras: Vec<String>,
    /// In the notation of PEP 440; empty for any version.
    pub(super) specifier: String,
    /// A file, a directory or a repository that takes the place of the index.
    pub(super) url: Option<String>,
    /// All must hold.
    pub(super) markers: Vec<String>,
    pub(super) hashes: Vec<String>,
    /// None for the installer's default.
    pub(super) index: Option<String>,
}

impl Requirement {
    pub(super) fn new(name: &str) -> Self {
        Self { name: normalize(name), ..Self::default() }
    }

    /// Parses a line of PEP 508. The installer reports mistakes in its parts.
    pub(super) fn parse(line: &str) -> Self {
        let (line, marker) = line.trim().split_once(';').unwrap_or((line.trim(), ""));
        let end = line.find(|char: char| !char.is_ascii_alphanumeric() && !"._-".contains(char));
        let (name, rest) = line.split_at(end.unwrap_or(line.len()));
        let extras = rest.trim().strip_prefix('[').and_then(|rest| rest.split_once(']'));
        let (extras, rest) = extras.unwrap_or(("", rest));

        let mut requirement = Self::new(name);
        requirement.extras.extend(extras.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned));
        requirement.markers.extend(Some(marker.trim().to_owned()).filter(|marker| !marker.is_empty()));
        match rest.trim().strip_prefix('@') {
            Some(url) => requirement.url = Some(url.trim().to_owned()),
            None => rest.trim_matches([' ', '(', ')']).clone_into(&mut requirement.specifier),
        }
        requirement
    }

    pub(super) fn to_line(&self) -> String {
        let mut line = self.name.clone();
        if !self.extras.is_empty() {
            line += &format!("[{}]", self.extras.join(","));
        }
        match &self.url {
            Some(url) => line += &format!(" @ {url}"),
            None => line += &self.specifier,
        }
        if !self.markers.is_empty() {
            line += &format!(" ; ({})", self.markers.join(") and ("));
        }
        for hash in self.hashes.iter().filter(|hash| hash.starts_with("sha256:")) {
            line += &format!(" --hash={hash}");
        }
        line
    }
}

/// The form in which names of packages are compared (PEP 503).
pub(super) fn normalize(name: &str) -> String {
    let words: Vec<_> = name.split(['-', '_', '.']).filter(|word| !word.is_empty()).collect();
    words.join("-").to_lowercase()
}

/// The URL of a path in a project's file. A URL stays as it is.
pub(super) fn to_url(directory: &Path, location: &str) -> Result<String, ProjectError> {
    if location.contains("://") {
        return Ok(location.to_owned());
    }
    let path = directory.join(location.trim_start_matches("file:"));
    let url = path.canonicalize().ok().and_then(|path| Url::from_file_path(path).ok());
    url.map(String::from).ok_or_else(|| {
        ProjectError::bad_request(format!("the dependencies refer to {}, which does not exist", path.display()))
    })
}

/// The URL of a Git repository, as installers expect it.
pub(super) fn to_git_url(repository: &str, revision: Option<&str>, subdirectory: Option<&str>) -> String {
    let repository = repository.trim_start_matches("git+");
    let mut url = if repository.contains("://") {
        format!("git+{repository}")
    } else {
        format!("git+ssh://{}", repository.replacen(':', "/", 1))
    };
    if let Some(revision) = revision {
        // The URL may name a branch, which the revision replaces. A user's name comes before the path.
        let path = url.match_indices('/').nth(2).map_or(url.len(), |(at, _)| at);
        url.truncate(url[path..].find('@').map_or(url.len(), |at| path + at));
        url += &format!("@{revision}");
    }
    url.extend(subdirectory.map(|folder| format!("#subdirectory={folder}")));
    url
}

/// None for PyPI, in whose place the machine may have a mirror.
pub(super) fn own_index(url: &str) -> Option<String> {
    let is_pypi = ["://pypi.org/", "://pypi.python.org/"].iter().any(|host| url.contains(host));
    (!is_pypi).then(|| url.to_owned())
}

/// Optional parts of a document.
pub(super) trait Lookup {
    /// The value at a path such as `tool.uv.sources`.
    fn at(&self, path: &str) -> Option<&Value>;

    fn text(&self, path: &str) -> Option<&str> {
        self.at(path)?.as_str()
    }

    fn is_true(&self, path: &str) -> bool {
        self.at(path).and_then(Value::as_bool) == Some(true)
    }

    fn list(&self, path: &str) -> &[Value] {
        self.at(path).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
    }

    fn texts(&self, path: &str) -> Vec<String> {
        self.list(path).iter().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    /// The entries of a table. One with a list of alternatives is repeated for each.
    fn entries(&self, path: &str) -> Vec<(&str, &Value)> {
        let mut entries = Vec::new();
        for (name, value) in self.at(path).and_then(Value::as_table).into_iter().flatten() {
            let alternatives = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            entries.extend(alternatives.iter().map(|value| (name.as_str(), value)));
        }
        entries
    }
}

impl Lookup for Value {
    fn at(&self, path: &str) -> Option<&Value> {
        path.split('.').try_fold(self, |value, key| value.get(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_keeps_its_meaning() {
        for (line, expected) in [
            ("Flask_Login", "flask-login"),
            ("a [b, c] (>=1,<2) ; os_name == 'posix'", "a[b,c]>=1,<2 ; (os_name == 'posix')"),
            ("a@git+ssh://git@example.test/a@v1", "a @ git+ssh://git@example.test/a@v1"),
        ] {
            assert_eq!(Requirement::parse(line).to_line(), expected);
        }
        let url = to_git_url("git@example.test:team/a.git@main", Some("v1"), Some("lib"));
        assert_eq!(url, "git+ssh://git@example.test/team/a.git@v1#subdirectory=lib");
    }
}
