//! Version specifiers in the notations of PEP 440 and of Poetry, and the version of Python that a project asks for.

use std::cmp::Ordering;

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
        let minor = match (implementation.trim_end_matches(['-', '@']), &release(version)[..]) {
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
pub(super) fn find_lowest_patch(specifier: &str, minor: u8) -> Option<u8> {
    let alternatives: Vec<_> = specifier.split('|').filter(|part| !part.is_empty()).map(parse_clauses).collect();
    (0..=MAX_PATCH).find(|patch| {
        let version = [3, minor.into(), (*patch).into()];
        let allows = |clauses: &Vec<Clause>| clauses.iter().all(|clause| clause.allows(&version));
        alternatives.is_empty() || alternatives.iter().any(allows)
    })
}

/// The error for a specifier that excludes the function's Python.
pub(super) fn refuse_range(file: &str, specifier: &str, minor: u8) -> ProjectError {
    ProjectError::bad_request(format!(
        "{file} requires Python {specifier}, but the function would run on 3.{minor}. Set `runtime` to a version that \
         fits and that the nodes have ([tune.api] base-images), or allow 3.{minor} in {file}"
    ))
}

/// A specifier of Poetry in the notation of PEP 440. None if it has alternatives, which PEP 440 lacks.
pub(super) fn translate(specifier: &str) -> Option<String> {
    let clauses = parse_clauses(specifier).into_iter().map(|Clause { operator, version }| operator + &version);
    (!specifier.contains('|')).then(|| clauses.collect::<Vec<_>>().join(","))
}

/// A comparison of PEP 440.
struct Clause {
    operator: String,
    version: String,
}

impl Clause {
    fn new(operator: &str, version: &str) -> Self {
        Self { operator: operator.to_owned(), version: version.to_owned() }
    }

    fn allows(&self, version: &[u64; 3]) -> bool {
        let mut own = release(&self.version);
        let length = own.len();
        own.resize(3, 0);
        let has_prefix = |length: usize| version.iter().zip(&own).take(length).all(|(left, right)| left == right);
        let order = version[..].cmp(&own[..]);
        let is_equal = if self.version.ends_with('*') { has_prefix(length) } else { order == Ordering::Equal };
        match self.operator.as_str() {
            "==" | "===" => is_equal,
            "!=" => !is_equal,
            "~=" => order.is_ge() && has_prefix(length.saturating_sub(1)),
            ">=" => order.is_ge(),
            ">" => order.is_gt(),
            "<=" => order.is_le(),
            "<" => order.is_lt(),
            _ => false,
        }
    }
}

fn parse_clauses(specifier: &str) -> Vec<Clause> {
    let mut clauses = Vec::new();
    let mut operator = String::new();
    for word in specifier.split([',', ' ']) {
        let version = word.trim_start_matches(['<', '>', '=', '!', '~', '^']);
        operator.push_str(&word[..word.len() - version.len()]);
        if version.is_empty() {
            continue;
        }

        let numbers = release(version);
        let last = numbers.len().saturating_sub(1);
        match std::mem::take(&mut operator).as_str() {
            _ if version == "*" => {}
            "" | "=" => clauses.push(Clause::new("==", &version.replace(".x", ".*"))),
            "^" => clauses.extend(range(version, numbers.iter().position(|number| *number != 0).unwrap_or(last))),
            "~" => clauses.extend(range(version, last.min(1))),
            other => clauses.push(Clause::new(other, version)),
        }
    }
    clauses
}

/// From a version until its number at `position` changes.
fn range(version: &str, position: usize) -> [Clause; 2] {
    let mut end = release(version);
    end.resize(position + 1, 0);
    end[position] = end[position].saturating_add(1);
    let end: Vec<_> = end.iter().map(u64::to_string).collect();
    [Clause::new(">=", version), Clause::new("<", &end.join("."))]
}

/// The leading numbers of a version: 3 and 13 for `3.13rc1`.
fn release(version: &str) -> Vec<u64> {
    let mut parts = version.trim_start_matches('v').split(|char: char| !char.is_ascii_digit() && char != '.');
    parts.next().unwrap_or_default().split('.').map_while(|number| number.parse().ok()).collect()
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
            (">= 1.2, < 1.5 !=1.3", ">=1.2,<1.5,!=1.3"),
            ("*", ""),
        ] {
            assert_eq!(translate(specifier).as_deref(), Some(expected), "{specifier}");
        }
        assert_eq!(translate("^1 || ^3"), None);
    }

    #[test]
    fn the_lowest_patch_of_python_3_11_is_found() {
        for specifier in ["", "*", ">=3.9", "^3.8", "~3.11", "~=3.9", "==3.11.*", "3.11", "~2.7 || ^3.6", "<4,!=3.9.*"]
        {
            assert_eq!(find_lowest_patch(specifier, 11), Some(0), "{specifier}");
        }
        for specifier in [">=3.12", "<3.11", "~3.10", "~=3.10.2", "!=3.11.*", "3.9 || 3.12"] {
            assert_eq!(find_lowest_patch(specifier, 11), None, "{specifier}");
        }
        assert_eq!(find_lowest_patch(">= 3.11.4, <3.13", 11), Some(4));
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
