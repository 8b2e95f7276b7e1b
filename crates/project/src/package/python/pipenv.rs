//! Projects of Pipenv. An entry has the same keys in `Pipfile` and in its lock.

use std::path::Path;

use toml::Value;

use super::{
    plan::{InstallPlan, LockTool},
    project::{PythonProject, read_text},
    requirement::{Lookup as _, Requirement, own_index, to_git_url, to_url},
    version,
};
use crate::ProjectError;

pub(super) const PIPFILE: &str = "Pipfile";
pub(super) const LOCK: &str = "Pipfile.lock";

/// Markers that an entry may have as keys of their own.
const MARKER_KEYS: [&str; 8] = [
    "implementation_name",
    "os_name",
    "platform_machine",
    "platform_python_implementation",
    "platform_system",
    "python_full_version",
    "python_version",
    "sys_platform",
];

pub(super) fn plan_unlocked(project: &PythonProject) -> Result<InstallPlan, ProjectError> {
    let declared = read_entries(&project.directory, &project.pipfile, "packages", "source")?;
    let default = project.pipfile.list("source").first().and_then(|source| own_index(source.text("url")?));
    if let Some(other) = declared.iter().find(|it| it.url.is_none() && it.index != default) {
        return Err(ProjectError::bad_request(format!(
            "{PIPFILE}: only Pipenv can resolve {} from an index of its own; run `pipenv lock`",
            other.name
        )));
    }
    let mut plan = InstallPlan::new(PIPFILE);
    plan.add_unlocked(&declared, &[], default);
    Ok(plan)
}

pub(super) fn plan_locked(project: &PythonProject) -> Result<InstallPlan, ProjectError> {
    let text = read_text(&project.directory.join(LOCK))?.unwrap_or_default();
    let lock: Value = serde_json::from_str(&text)
        .map_err(|error| ProjectError::bad_request(format!("{LOCK} is invalid: {error}. Run `pipenv lock`")))?;
    let locked = read_entries(&project.directory, &lock, "default", "_meta.sources")?;
    let mut declared = read_entries(&project.directory, &project.pipfile, "packages", "source")?;
    declared.extend(project.read_standard_dependencies()?);

    let mut plan = InstallPlan { lock_tool: Some(LockTool::Pipenv), ..InstallPlan::new(LOCK) };
    plan.add_locked(&declared, locked)?;
    Ok(plan)
}

fn read_entries(
    directory: &Path,
    file: &Value,
    packages: &str,
    sources: &str,
) -> Result<Vec<Requirement>, ProjectError> {
    let entries = file.entries(packages).into_iter();
    entries.map(|(name, entry)| read_entry(directory, name, entry, file.list(sources))).collect()
}

fn read_entry(directory: &Path, name: &str, entry: &Value, sources: &[Value]) -> Result<Requirement, ProjectError> {
    let mut requirement = Requirement::parse(name)?;
    requirement.extras.extend(entry.texts("extras"));
    requirement.hashes = entry.texts("hashes");
    requirement.markers.extend(entry.text("markers").map(str::to_owned));
    requirement.markers.extend(MARKER_KEYS.iter().filter_map(|key| Some(format!("{key} {}", entry.text(key)?))));

    if let Some(system) = ["hg", "svn", "bzr"].into_iter().find(|system| entry.at(system).is_some()) {
        return Err(ProjectError::bad_request(format!(
            "{PIPFILE}: {name} comes from {system}, and only Git is supported; write a requirements.txt with `pipenv \
             requirements`"
        )));
    }
    if let Some(repository) = entry.text("git") {
        requirement.url = Some(to_git_url(repository, entry.text("ref"), entry.text("subdirectory")));
    } else if let Some(location) = entry.text("path").or(entry.text("file")) {
        requirement.url = Some(to_url(directory, location)?);
    } else {
        let specifier = entry.as_str().or(entry.text("version")).unwrap_or("*");
        requirement.specifier = version::translate(specifier)?.ok_or_else(|| {
            ProjectError::bad_request(format!("{PIPFILE}: {name} has alternative versions; choose one"))
        })?;
        requirement.index = find_index(name, entry, sources)?;
    }
    Ok(requirement)
}

/// The first source, unless the entry names another.
fn find_index(name: &str, entry: &Value, sources: &[Value]) -> Result<Option<String>, ProjectError> {
    let wanted = entry.text("index");
    match (sources.iter().find(|source| wanted.is_none() || source.text("name") == wanted), wanted) {
        (Some(source), _) => Ok(source.text("url").and_then(own_index)),
        (None, None | Some("pypi")) => Ok(None),
        (None, Some(index)) => Err(ProjectError::bad_request(format!(
            "{PIPFILE}: {name} comes from the index {index:?}, but no [[source]] has that name; add one"
        ))),
    }
}
