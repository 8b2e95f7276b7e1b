//! Projects of Poetry. It exports its lock only with a plugin, so the files are read here, and tested against it.

use std::path::Path;

use toml::Value;

use super::{
    PythonTarget,
    plan::{InstallPlan, LockTool},
    project::{PYPROJECT, PythonProject, read_toml},
    requirement::{Lookup as _, Requirement, normalize, own_index, to_git_url, to_url},
    version,
};
use crate::ProjectError;

pub(super) const LOCK: &str = "poetry.lock";

/// The entries of the main group.
pub(super) fn list_entries(pyproject: &Value) -> Vec<(&str, &Value)> {
    let mut entries = pyproject.entries("tool.poetry.dependencies");
    entries.extend(pyproject.entries("tool.poetry.group.main.dependencies"));
    entries.retain(|(name, entry)| !name.eq_ignore_ascii_case("python") && !entry.is_true("optional"));
    entries
}

pub(super) fn plan_unlocked(project: &PythonProject, target: &PythonTarget) -> Result<InstallPlan, ProjectError> {
    let mut plan = InstallPlan::new(PYPROJECT);
    let declared = read_declared(project, target)?;
    refuse_alternatives(&project.pyproject)?;
    plan.add_unlocked(&declared, &[], find_only_index(&project.pyproject)?);
    Ok(plan)
}

pub(super) fn plan_locked(project: &PythonProject, target: &PythonTarget) -> Result<InstallPlan, ProjectError> {
    let mut plan = InstallPlan { lock_tool: Some(LockTool::Poetry), ..InstallPlan::new(LOCK) };
    let lock = read_toml(&project.directory.join(LOCK))?;
    let declared = read_declared(project, target)?;
    let format = lock.text("metadata.lock-version").unwrap_or("1.0");
    if !format.starts_with("1.") && !format.starts_with("2.") {
        return Err(ProjectError::bad_request(format!(
            "{LOCK} has the unknown format {format}; upgrade onrush, or write a requirements.txt with `poetry export`"
        )));
    }
    if format.starts_with("1.") || format == "2.0" {
        // Before Poetry 2, a lock did not say which packages a group or a platform needs.
        let mut locked = Vec::new();
        for package in lock.list("package") {
            locked.push(read_locked(&project.directory, package)?);
        }
        plan.add_constrained(&declared, &locked, find_only_index(&project.pyproject)?);
        return Ok(plan);
    }

    let main =
        lock.list("package").iter().filter(|package| package.texts("groups").iter().any(|group| group == "main"));
    let mut locked = Vec::new();
    // Optional packages belong to the project's extras.
    for package in main.filter(|package| !package.is_true("optional")) {
        let mut requirement = read_locked(&project.directory, package)?;
        requirement.markers.extend(package.text("markers").or(package.text("markers.main")).map(str::to_owned));
        let hashes = package.list("files").iter().filter_map(|file| file.text("hash"));
        requirement.hashes = hashes.map(str::to_owned).collect();
        locked.push(requirement);
    }
    plan.add_locked(&declared, locked)?;
    Ok(plan)
}

fn read_locked(directory: &Path, package: &Value) -> Result<Requirement, ProjectError> {
    let [name, version] = ["name", "version"].map(|key| package.text(key).unwrap_or_default());
    let mut requirement = Requirement::pinned(name, version)?;
    let url = package.text("source.url").unwrap_or_default();
    let subdirectory = package.text("source.subdirectory");
    match package.text("source.type") {
        None => {}
        Some("legacy") => requirement.index = own_index(url),
        Some("git") => {
            let commit = package.text("source.resolved_reference").or(package.text("source.reference"));
            requirement.url = Some(to_git_url(url, commit, subdirectory));
        }
        Some("directory" | "file" | "url") => requirement.url = Some(to_archive_url(directory, url, subdirectory)?),
        Some(other) => {
            return Err(ProjectError::bad_request(format!(
                "{LOCK}: {} has a source of the unknown type {other:?}; write a requirements.txt with `poetry export`",
                requirement.name
            )));
        }
    }
    Ok(requirement)
}

/// If `[project]` lists the dependencies, Poetry's table only adds sources and limits to them.
fn read_declared(project: &PythonProject, target: &PythonTarget) -> Result<Vec<Requirement>, ProjectError> {
    let standard = project.read_standard_dependencies()?;
    let mut declared = standard.clone();
    for (name, entry) in list_entries(&project.pyproject) {
        let listed = standard.iter().find(|listed| listed.name == normalize(name));
        let is_for_target = version::find_lowest_patch(entry.text("python").unwrap_or("*"), target.minor)?.is_some();
        if is_for_target && (listed.is_some() || standard.is_empty()) {
            let mut requirement = read_entry(&project.directory, name, entry)?;
            requirement.markers.extend(listed.into_iter().flat_map(|listed| listed.markers.clone()));
            declared.push(requirement);
        }
    }
    Ok(declared)
}

fn read_entry(directory: &Path, name: &str, entry: &Value) -> Result<Requirement, ProjectError> {
    let mut requirement = Requirement::new(name);
    requirement.specifier = version::translate(specifier_of(entry))?.unwrap_or_default();
    requirement.extras = entry.texts("extras");
    requirement.markers.extend(entry.text("markers").map(str::to_owned));
    requirement.markers.extend(entry.text("platform").map(|platform| format!("sys_platform == '{platform}'")));

    let subdirectory = entry.text("subdirectory");
    if let Some(repository) = entry.text("git") {
        let revision = ["rev", "tag", "branch"].into_iter().find_map(|key| entry.text(key));
        requirement.url = Some(to_git_url(repository, revision, subdirectory));
    } else if let Some(location) = ["path", "file", "url"].into_iter().find_map(|key| entry.text(key)) {
        requirement.url = Some(to_archive_url(directory, location, subdirectory)?);
    }
    Ok(requirement)
}

fn specifier_of(entry: &Value) -> &str {
    entry.as_str().or(entry.text("version")).unwrap_or_default()
}

fn to_archive_url(directory: &Path, location: &str, subdirectory: Option<&str>) -> Result<String, ProjectError> {
    let mut url = to_url(directory, location)?;
    url.extend(subdirectory.map(|folder| format!("#subdirectory={folder}")));
    Ok(url)
}

fn refuse_alternatives(pyproject: &Value) -> Result<(), ProjectError> {
    match list_entries(pyproject).into_iter().find(|(_, entry)| specifier_of(entry).contains('|')) {
        Some((name, _)) => Err(ProjectError::bad_request(format!(
            "{PYPROJECT}: only Poetry can choose among the alternative versions of {name}; run `poetry lock`"
        ))),
        None => Ok(()),
    }
}

/// The index of all packages. Installers cannot follow Poetry's priorities among several.
fn find_only_index(pyproject: &Value) -> Result<Option<String>, ProjectError> {
    match pyproject.list("tool.poetry.source") {
        [] => Ok(None),
        [source]
            if matches!(source.text("priority"), None | Some("primary" | "default"))
                && !source.is_true("secondary") =>
        {
            Ok(source.text("url").and_then(own_index))
        }
        _ => Err(ProjectError::bad_request(format!(
            "{PYPROJECT}: only Poetry can choose among the indexes of [[tool.poetry.source]]; run `poetry lock` with \
             Poetry 2 or newer"
        ))),
    }
}
