//! Poetry's notation of version specifiers, and the version of Python that a project asks for.

use std::error::Error;

use pep440_rs::{Version, VersionSpecifier, VersionSpecifiers};

use crate::ProjectError;

/// No release of Python 3 has had as many patch versions.
const MAX_PATCH: u8 = 40;

/// The one version of Python that a project names.
pub struct VersionPin {
    /// The file that names it.
    pub file: &'static str,
    /// As the file has it.
    pub text: String,
    /// None unless it is CPython 3.
    pub minor: Option<u8>,
}

impl VersionPin {
    /// None if the text leaves the minor version open, as `system`, `3` and the name of a virtual environment do.
    pub(super) fn parse(file: &'static str, text: &str) -> Option<Self> {
        let text = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'))?;
        let lowercase = text.to_lowercase();
        let (implementation, version) = lowercase.split_at(lowercase.find(|char: char| char.is_ascii_digit())?);
        // What follows the numbers names a build, as in `3.13t` or `3.12.1-linux`.
        let numbers = version.split(|char: char| !char.is_ascii_digit() && char != '.').next()?;
        let version: Version = numbers.trim_end_matches('.').parse().ok()?;
        let minor = match (implementation.trim_end_matches(['-', '@']), version.release()) {
            ("" | "python" | "cpython", [3, minor, ..]) => u8::try_from(*minor).ok(),
            ("" | "python" | "cpython", [2, ..]) | ("pypy" | "graalpy", _) => None,
            _ => return None,
        };
        Some(Self { file, text: text.to_owned(), minor })
    }

    /// The error for nodes that do not have this version. `available` is their default runtime.
    pub fn refuse(&self, available: &str) -> ProjectError {
        let Self { file, text, .. } = self;
        ProjectError::bad_request(format!(
            "{file} asks for Python {text}, but the nodes have {available}. Give them a base image for that version \
             ([tune.api] base-images), change {file}, or set runtime = \"{available}\" to use theirs"
        ))
    }
}

/// The lowest patch version of Python 3.`minor` that a specifier allows.
pub(super) fn find_lowest_patch(specifier: &str, minor: u8) -> Result<Option<u8>, ProjectError> {
    let alternatives = parse_alternatives(specifier)?;
    Ok((0..=MAX_PATCH).find(|patch| {
        let version = Version::new([3, minor, *patch].map(u64::from));
        alternatives.iter().any(|allowed| allowed.contains(&version))
    }))
}

/// The error for a specifier that excludes the function's Python.
pub(super) fn refuse_range(file: &str, specifier: &str, minor: u8) -> ProjectError {
    ProjectError::bad_request(format!(
        "{file} requires Python {specifier}, but the function would run on 3.{minor}. Set `runtime` to a version that \
         fits and that the nodes have ([tune.api] base-images), or allow 3.{minor} in {file}"
    ))
}

/// Reads a specifier of PEP 440 or of Poetry. None if it has alternatives, which PEP 440 lacks.
pub(super) fn translate(specifier: &str) -> Result<Option<VersionSpecifiers>, ProjectError> {
    let mut alternatives = parse_alternatives(specifier)?;
    Ok(alternatives.pop().filter(|_| alternatives.is_empty()))
}

fn parse_alternatives(specifier: &str) -> Result<Vec<VersionSpecifiers>, ProjectError> {
    let alternatives: Result<_, _> = specifier.replace("||", "|").split('|').map(parse_clauses).collect();
    alternatives.map_err(|error| {
        ProjectError::bad_request(format!("the project has the invalid version specifier {specifier:?}: {error}"))
    })
}

/// Poetry has further operators, and also separates clauses with spaces.
fn parse_clauses(specifier: &str) -> Result<VersionSpecifiers, Box<dyn Error>> {
    let mut clauses = Vec::new();
    let mut operator = String::new();
    for word in specifier.split([',', ' ']) {
        let pattern = word.trim_start_matches(['<', '>', '=', '!', '~', '^']);
        operator.push_str(&word[..word.len() - pattern.len()]);
        if pattern.is_empty() {
            continue;
        }

        let pattern = pattern.replace(".x", ".*");
        // PEP 440 forbids `>=3.8.*`, but installers accept it.
        let version = pattern.trim_end_matches(".*");
        match std::mem::take(&mut operator).as_str() {
            _ if pattern == "*" => {}
            "" | "=" | "==" => clauses.push(format!("=={pattern}").parse()?),
            "!=" => clauses.push(format!("!={pattern}").parse()?),
            "^" => clauses.extend(range(version.parse()?, |numbers| numbers.iter().position(|number| *number != 0))),
            "~" => clauses.extend(range(version.parse()?, |numbers| (numbers.len() > 1).then_some(1))),
            other => clauses.push(format!("{other}{version}").parse()?),
        }
    }
    Ok(clauses.into_iter().collect())
}

/// From a version until its number at a position changes, or else its last one.
fn range(lowest: Version, find_position: impl Fn(&[u64]) -> Option<usize>) -> [VersionSpecifier; 2] {
    let mut end = lowest.release().to_vec();
    let position = find_position(&end).unwrap_or(end.len() - 1);
    end.truncate(position + 1);
    end[position] = end[position].saturating_add(1);
    [
        VersionSpecifier::greater_than_equal_version(lowest.without_local()),
        VersionSpecifier::less_than_version(Version::new(end)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_specifiers_of_poetry_are_translated() {
        for (specifier, expected) in [
            ("^1.2.3", ">=1.2.3,<2"),
            ("^0.2.3", ">=0.2.3,<0.3"),
            ("^0.0.3", ">=0.0.3,<0.0.4"),
            ("^0.0", ">=0.0,<0.1"),
            ("^2.0b1", ">=2.0b1,<3"),
            ("~1.2.3", ">=1.2.3,<1.3"),
            ("~1", ">=1,<2"),
            ("~=1.2", "~=1.2"),
            ("1.2", "==1.2"),
            ("1.*", "==1.*"),
            ("^2.1+cpu", ">=2.1,<3"),
            (">=3.8.*", ">=3.8"),
            (">= 1.2, < 1.5 !=1.3", ">=1.2,!=1.3,<1.5"),
            ("*", ""),
        ] {
            assert_eq!(translate(specifier).unwrap(), Some(expected.parse().unwrap()), "{specifier}");
        }
        assert_eq!(translate("^1 || ^3").unwrap(), None);
        assert!(translate(">=one").unwrap_err().to_string().contains("invalid version specifier"));
    }

    #[test]
    fn the_lowest_patch_of_python_3_11_is_found() {
        for specifier in ["", "*", ">=3.9", "^3.8", "~3.11", "~=3.9", "==3.11.*", "3.11", "~2.7 || ^3.6", "<4,!=3.9.*"]
        {
            assert_eq!(find_lowest_patch(specifier, 11).unwrap(), Some(0), "{specifier}");
        }
        for specifier in [">=3.12", "<3.11", "~3.10", "~=3.10.2", "!=3.11.*", "3.9 || 3.12"] {
            assert_eq!(find_lowest_patch(specifier, 11).unwrap(), None, "{specifier}");
        }
        assert_eq!(find_lowest_patch(">= 3.11.4, <3.13", 11).unwrap(), Some(4));
    }

    #[test]
    fn a_pin_is_read_in_the_notations_of_pyenv_and_uv() {
        let parse = |text| VersionPin::parse(".python-version", text).map(|pin| pin.minor);
        for text in ["3.12", "# pinned\r\n\r\n3.12.1\r\n3.11", "CPython@3.12", "cpython-3.12.1-linux", "3.12-dev"] {
            assert_eq!(parse(text), Some(Some(12)), "{text}");
        }
        for text in ["", "system", "3", "shop-3.12", ">=3.9"] {
            assert_eq!(parse(text), None, "{text}");
        }
        assert_eq!([parse("2.7.18"), parse("pypy3.10")], [Some(None); 2]);
    }
}
