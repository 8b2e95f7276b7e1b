//! One dependency, and its line in a requirements file.

use std::{convert::Infallible, fmt, path::Path};

use pep440_rs::{Operator, Version, VersionSpecifier, VersionSpecifiers};
use pep508_rs::{MarkerTree, PackageName, Pep508Url, VersionOrUrl};
use toml::Value;
use url::Url;

use crate::ProjectError;

const LINUX: &str = "sys_platform == 'linux' and platform_system == 'Linux' and os_name == 'posix'";

/// A dependency that a project declares or locks.
#[derive(Debug, Clone, Default)]
pub(crate) struct Requirement {
    /// Normalised.
    pub(crate) name: String,
    pub(crate) extras: Vec<String>,
    /// Empty for any version.
    pub(super) specifier: VersionSpecifiers,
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

    /// A package of a lock.
    pub(super) fn pinned(name: &str, version: &str) -> Result<Self, ProjectError> {
        let version = version.parse().map_err(|error| {
            ProjectError::bad_request(format!("the lock has the invalid version {version:?} of {name}: {error}"))
        })?;
        Ok(Self { specifier: VersionSpecifier::equals_version(version).into(), ..Self::new(name) })
    }

    /// Parses a line of PEP 508.
    pub(super) fn parse(line: &str) -> Result<Self, ProjectError> {
        let refuse = |why: &dyn fmt::Display| ProjectError::bad_request(format!("invalid dependency {line:?}: {why}"));
        if has_unfinished_name(line) {
            return Err(refuse(&"a name must end with a letter or a digit"));
        }
        let parsed = line.parse::<pep508_rs::Requirement<Location>>().map_err(|error| refuse(&error.message))?;
        let mut requirement = Self::new(parsed.name.as_ref());
        requirement.extras.extend(parsed.extras.iter().map(ToString::to_string));
        requirement.markers.extend(parsed.marker.try_to_string());
        match parsed.version_or_url {
            Some(VersionOrUrl::VersionSpecifier(specifier)) => requirement.specifier = specifier,
            Some(VersionOrUrl::Url(Location(url))) => requirement.url = Some(url),
            None => {}
        }
        Ok(requirement)
    }

    /// As much as is known of a line that the installer reads itself, and that may have options or variables. One with
    /// only an option or a path has no name.
    pub(super) fn read_known_parts(line: &str) -> Self {
        let line = line.split(" --").next().unwrap_or_default();
        let name = line.split(['<', '>', '=', '!', '~', ';']).next().unwrap_or_default();
        Self::parse(line).or_else(|_| Self::parse(name)).unwrap_or_default()
    }

    pub(crate) fn may_apply_on_linux(&self) -> bool {
        let is_impossible =
            |marker| format!("({marker}) and {LINUX}").parse().is_ok_and(|it: MarkerTree| it.is_false());
        !self.markers.iter().any(is_impossible)
    }

    /// The version after `==`.
    pub(crate) fn pinned_version(&self) -> Option<&Version> {
        let is_pin = |clause: &&VersionSpecifier| matches!(clause.operator(), Operator::Equal | Operator::ExactEqual);
        self.specifier.iter().find(is_pin).map(VersionSpecifier::version)
    }

    pub(super) fn to_line(&self) -> String {
        let mut line = self.name.clone();
        if !self.extras.is_empty() {
            line += &format!("[{}]", self.extras.join(","));
        }
        match &self.url {
            Some(url) => line += &format!(" @ {url}"),
            None => line += &self.specifier.to_string().replace(", ", ","),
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

/// A URL as it is written, since it may be relative or have placeholders.
#[derive(Debug)]
struct Location(String);

impl Pep508Url for Location {
    type Err = Infallible;

    fn parse_url(url: &str, _: Option<&Path>) -> Result<Self, Infallible> {
        Ok(Self(url.to_owned()))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// pep508_rs 0.9 panics if the name or an extra ends with punctuation, as in `flask-==3`.
fn has_unfinished_name(line: &str) -> bool {
    let names = line.split(['@', ';', '<', '>', '=', '!', '~']).next().unwrap_or_default();
    names
        .split(|char: char| !char.is_ascii_alphanumeric() && !"._-".contains(char))
        .any(|name| name.ends_with(['.', '_', '-']))
}

/// The form in which names of packages are compared. An invalid name stays as it is.
pub(super) fn normalize(name: &str) -> String {
    name.parse::<PackageName>().map_or_else(|_| name.to_owned(), |name| name.to_string())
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
            (
                "a @ https://example.test/a;b.whl ; os_name == 'nt'",
                "a @ https://example.test/a;b.whl ; (os_name == 'nt')",
            ),
            ("a @ {root:uri}/a", "a @ {root:uri}/a"),
        ] {
            assert_eq!(Requirement::parse(line).unwrap().to_line(), expected);
        }
        let url = to_git_url("git@example.test:team/a.git@main", Some("v1"), Some("lib"));
        assert_eq!(url, "git+ssh://git@example.test/team/a.git@v1#subdirectory=lib");
    }

    #[test]
    fn a_mistake_in_a_line_is_named() {
        for line in ["", "a-==1", "a[b.]", "a_ ", "a=1", "a>=é", "a; os_name", "./a"] {
            assert!(Requirement::parse(line).unwrap_err().to_string().contains(&format!("{line:?}")), "{line}");
        }
        let names = ["A==${VERSION}", "a==1 --hash=sha256:0", "--pre", "./a"].map(Requirement::read_known_parts);
        assert_eq!(names.map(|requirement| requirement.name), ["a", "a", "", ""]);
    }
}
