//! Compares `requirements.txt` with a lock beside it. The first is installed, but the project may be tested with the
//! second.

use std::path::Path;

use pep440_rs::Version;

use super::{
    pipenv,
    project::{read_text, read_toml},
    requirement::{Lookup as _, Requirement, normalize},
    requirements_file::{REQUIREMENTS, RequirementsFile},
};
use crate::ProjectError;

/// Refuses a line that allows another version of a package than the lock has.
pub(super) fn check_versions(file: &RequirementsFile, lock: &Path) -> Result<(), ProjectError> {
    let locked = read_versions(lock)?;
    for wanted in file.lines.iter().map(|line| Requirement::read_known_parts(line)) {
        let versions: Vec<_> = locked.iter().filter(|(name, _)| *name == wanted.name).map(|(_, it)| it).collect();
        let Some(first) = versions.first().filter(|_| wanted.url.is_none()) else { continue };
        let is_locked = |pinned: &Version| versions.iter().any(|version| version.parse().as_ref() == Ok(pinned));
        if !wanted.pinned_version().is_some_and(is_locked) {
            let Requirement { name, specifier, .. } = &wanted;
            let lock = lock.file_name().unwrap_or_default().display();
            return Err(ProjectError::bad_request(format!(
                "{REQUIREMENTS} has {name}{specifier}, but {lock} has {name}=={first}. Export {REQUIREMENTS} from the \
                 lock, or delete the file that is not in use"
            )));
        }
    }
    Ok(())
}

/// Names and versions. A lock may have several versions of a package, for different platforms.
fn read_versions(lock: &Path) -> Result<Vec<(String, String)>, ProjectError> {
    if lock.ends_with(pipenv::LOCK) {
        let document: serde_json::Value = serde_json::from_str(&read_text(lock)?.unwrap_or_default())
            .map_err(|error| ProjectError::bad_request(format!("{} is invalid: {error}", lock.display())))?;
        let packages = document.get("default").and_then(serde_json::Value::as_object).into_iter().flatten();
        let versions = packages.filter_map(|(name, package)| {
            Some((normalize(name), package.get("version")?.as_str()?.trim_start_matches('=').to_owned()))
        });
        return Ok(versions.collect());
    }

    let document = read_toml(lock)?;
    let packages = document.list("package").iter().chain(document.list("packages"));
    let versions =
        packages.filter_map(|package| Some((normalize(package.text("name")?), package.text("version")?.to_owned())));
    Ok(versions.collect())
}
