//! Projects of uv, and the standard files that only uv installs. uv reads them itself.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use ignore::gitignore::GitignoreBuilder;
use toml::Value;

use super::{
    PythonTarget, installer,
    plan::{InstallPlan, InstallStep, RequirementList},
    project::{PYPROJECT, PythonProject, read_toml},
    requirement::{Lookup as _, normalize},
    version,
};
use crate::{ProjectError, Report, tool::report_output};

pub(super) const LOCK: &str = "uv.lock";
pub(super) const PYLOCK: &str = "pylock.toml";

/// Keys of `[tool.uv]` that change which packages are installed.
const RESOLVER_SETTINGS: [&str; 12] = [
    "constraint-dependencies",
    "exclude-dependencies",
    "exclude-newer",
    "extra-index-url",
    "find-links",
    "index",
    "index-url",
    "no-index",
    "override-dependencies",
    "pip",
    "prerelease",
    "resolution",
];

/// The root of the workspace of which a project is a member.
pub(super) fn find_workspace(project: &Path) -> Option<PathBuf> {
    let root = project.ancestors().skip(1).find(|folder| folder.join(PYPROJECT).is_file())?;
    let pyproject = read_toml(&root.join(PYPROJECT)).ok()?;
    let is_listed = |key: &str| {
        let mut globs = GitignoreBuilder::new(root);
        for glob in pyproject.texts(key) {
            globs.add_line(None, &format!("/{}", glob.trim_start_matches("./"))).ok();
        }
        globs.build().is_ok_and(|globs| globs.matched(project, true).is_ignore())
    };
    (is_listed("tool.uv.workspace.members") && !is_listed("tool.uv.workspace.exclude")).then(|| root.to_owned())
}

pub(super) fn plan_locked(
    project: &PythonProject,
    target: &PythonTarget,
    report: Report<'_>,
) -> Result<InstallPlan, ProjectError> {
    installer::require_uv(LOCK)?;
    let mut export = Command::new("uv");
    export.args(["export", "--quiet", "--locked", "--format=pylock.toml", "--no-default-groups", "--no-emit-project"]);
    export.arg("--no-editable").arg("--project").arg(&project.directory).env_remove("UV_FROZEN");
    // Any interpreter of the project can check the lock, also if this machine lacks the pinned one.
    export.args(project.pyproject.text("project.requires-python").map(|versions| format!("--python={versions}")));
    let exported = export.current_dir(project.root()).stdin(Stdio::null()).output()?;
    report_output(&exported.stderr, report);
    if !exported.status.success() {
        return Err(ProjectError::bad_request(format!(
            "uv cannot export {LOCK}; see its output above. If the lock is out of date, run `uv lock`; if an option is \
             unknown, upgrade uv"
        )));
    }
    let lock = toml::from_str(&String::from_utf8_lossy(&exported.stdout))
        .map_err(|error| ProjectError::internal(format!("uv has exported an invalid lock: {error}")))?;
    plan_pylock(LOCK, lock, project.root(), target)
}

/// A lock in the format of PEP 751, whose paths start at `directory`.
pub(super) fn plan_pylock(
    origin: &'static str,
    mut lock: Value,
    directory: &Path,
    target: &PythonTarget,
) -> Result<InstallPlan, ProjectError> {
    let mut plan = InstallPlan { needs_uv: Some(origin.to_owned()), ..InstallPlan::new(origin) };
    // uv would compare it with the interpreter of this machine.
    if let Some(Value::String(versions)) = lock.as_table_mut().and_then(|lock| lock.remove("requires-python"))
        && version::find_lowest_patch(&versions, target.minor)?.is_none()
    {
        return Err(version::refuse_range(origin, &versions, target.minor));
    }
    if lock.list("packages").is_empty() {
        return Ok(plan);
    }

    make_absolute(&mut lock, directory);
    for package in lock.list("packages") {
        let sources = ["directory.path", "archive.path", "archive.url"].into_iter().filter_map(|key| package.text(key));
        sources.for_each(|location| plan.add_source(directory, location));
        plan.builds_sources |= package.at("vcs").is_some();
    }
    let text = toml::to_string(&lock).map_err(|error| ProjectError::internal(format!("{origin}: {error}")))?;
    plan.steps.push(InstallStep::new(RequirementList::Pylock(text)));
    Ok(plan)
}

fn make_absolute(value: &mut Value, directory: &Path) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| make_absolute(item, directory)),
        Value::Table(table) => {
            for (key, value) in table.iter_mut() {
                match value {
                    Value::String(path) if key == "path" => *path = directory.join(&*path).display().to_string(),
                    _ => make_absolute(value, directory),
                }
            }
        }
        _ => {}
    }
}

/// `[project] dependencies` without a lock. pip gets them only if it would install the same as uv.
pub(super) fn plan_unlocked(project: &PythonProject) -> Result<InstallPlan, ProjectError> {
    let mut plan = InstallPlan::new(PYPROJECT);
    let declared = project.read_standard_dependencies()?;
    let root = read_toml(&project.root().join(PYPROJECT))?;
    for (directory, pyproject) in [(project.root(), &root), (project.directory.as_path(), &project.pyproject)] {
        let setting = RESOLVER_SETTINGS.iter().find(|key| pyproject.at(&format!("tool.uv.{key}")).is_some());
        if let Some(key) = setting {
            plan.needs_uv = Some(format!("{key} of [tool.uv] in {PYPROJECT}"));
        } else if directory.join("uv.toml").is_file() {
            plan.needs_uv = Some("uv.toml".to_owned());
        }

        for (name, source) in pyproject.entries("tool.uv.sources") {
            if declared.iter().any(|requirement| requirement.name == normalize(name)) {
                plan.needs_uv = Some(format!("[tool.uv.sources] in {PYPROJECT}"));
                plan.builds_sources |= source.at("git").is_some() || source.is_true("workspace");
                if let Some(location) = source.text("path").or(source.text("url")) {
                    plan.add_source(directory, location);
                }
            }
        }
    }

    plan.add_unlocked(&declared, &[], None);
    if let Some(step) = plan.steps.first_mut().filter(|_| plan.needs_uv.is_some()) {
        step.list = RequirementList::File(PYPROJECT);
    }
    Ok(plan)
}

/// Dependencies that only the project's build backend knows. It may read any of the project's files.
pub(super) fn plan_dynamic(project: &PythonProject, origin: &'static str) -> InstallPlan {
    InstallPlan {
        steps: vec![InstallStep::new(RequirementList::File(origin))],
        inputs: vec![project.directory.clone()],
        builds_sources: true,
        needs_uv: Some(format!("the dependencies that {origin} computes")),
        ..InstallPlan::new(origin)
    }
}
