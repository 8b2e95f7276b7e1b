//! Projects of PDM whose packages all come from the default index.

use super::{
    plan::{InstallPlan, LockTool},
    project::{PythonProject, read_toml, refuse_unread},
    requirement::{Lookup as _, Requirement},
};
use crate::ProjectError;

pub(super) const LOCK: &str = "pdm.lock";

pub(super) const EXPORT_REMEDY: &str = "write a requirements.txt with `pdm export --prod -o requirements.txt`";

/// Keys of a locked package that does not come from an index.
const SOURCE_KEYS: [&str; 6] = ["path", "url", "git", "hg", "svn", "bzr"];

pub(super) fn plan_locked(project: &PythonProject) -> Result<InstallPlan, ProjectError> {
    refuse_own_indexes(project)?;
    let mut plan = InstallPlan { lock_tool: Some(LockTool::Pdm), ..InstallPlan::new(LOCK) };
    let lock = read_toml(&project.directory.join(LOCK))?;
    let mut locked = Vec::new();
    for package in lock.list("package") {
        let name = package.text("name").unwrap_or_default();
        if SOURCE_KEYS.iter().any(|key| package.at(key).is_some()) {
            return Err(refuse_unread(&format!("the source of {name} in {LOCK}"), EXPORT_REMEDY));
        }
        locked.push(Requirement::pinned(name, package.text("version").unwrap_or_default())?);
    }

    let declared = project.read_standard_dependencies()?;
    plan.refuse_unlocked(&declared, &locked)?;
    // Only newer locks say which packages a group or a platform needs.
    plan.add_constrained(&declared, &locked, None);
    Ok(plan)
}

pub(super) fn refuse_own_indexes(project: &PythonProject) -> Result<(), ProjectError> {
    if project.pyproject.at("tool.pdm.source").is_some() {
        return Err(refuse_unread("[[tool.pdm.source]]", EXPORT_REMEDY));
    }
    Ok(())
}
