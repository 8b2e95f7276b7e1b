//! Checks what an installer has installed, by the records that it leaves.

use std::{fs, io, path::Path};

use serde_json::Value;

use super::{
    PythonTarget,
    c_library::CLibrary,
    pdm,
    plan::{InstallPlan, LockTool, find_local_path},
    requirement::normalize,
};
use crate::{Note, ProjectError, Report};

/// Old releases of Poetry never lock these.
const PACKAGING_TOOLS: [&str; 3] = ["pip", "setuptools", "wheel"];

/// An installed package.
pub(super) struct Distribution {
    name: String,
    version: String,
    /// `direct_url.json` (PEP 610); none for a package of an index.
    origin: Option<Value>,
    /// Those of its wheel, such as `py3-none-any`.
    tags: Vec<String>,
}

pub(super) fn read(installed: &Path) -> io::Result<Vec<Distribution>> {
    let mut distributions = Vec::new();
    for entry in fs::read_dir(installed)? {
        let path = entry?.path();
        let folder = path.file_name().unwrap_or_default().to_string_lossy();
        let Some((name, version)) = folder.strip_suffix(".dist-info").and_then(|it| it.rsplit_once('-')) else {
            continue;
        };
        let origin = fs::read(path.join("direct_url.json")).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let wheel = fs::read_to_string(path.join("WHEEL")).unwrap_or_default();
        let tags = wheel.lines().filter_map(|line| Some(line.strip_prefix("Tag:")?.trim().to_owned())).collect();
        distributions.push(Distribution { name: normalize(name), version: version.to_owned(), origin, tags });
    }
    Ok(distributions)
}

/// Refuses what would not be, on the nodes, the package that the project means.
pub(super) fn check(
    distributions: &[Distribution],
    plan: &InstallPlan,
    target: &PythonTarget,
    report: Report<'_>,
) -> Result<(), ProjectError> {
    for distribution in distributions {
        distribution.check_origin(plan)?;
        if plan.builds_sources {
            distribution.check_platform(target, report)?;
        }
    }
    Ok(())
}

impl Distribution {
    /// Whether the same plan with the same inputs gives this package again. A branch of a repository moves.
    pub(super) fn is_determined_by(&self, plan: &InstallPlan) -> bool {
        let Some(origin) = &self.origin else { return true };
        if let Some(commit) = origin["vcs_info"]["commit_id"].as_str() {
            return origin["vcs_info"]["requested_revision"] == commit || format!("{:?}", plan.steps).contains(commit);
        }
        let path = origin["url"].as_str().and_then(|url| find_local_path(Path::new("/"), url));
        path.is_none_or(|path| plan.inputs.contains(&path))
    }

    fn check_origin(&self, plan: &InstallPlan) -> Result<(), ProjectError> {
        let (name, file) = (&self.name, plan.origin);
        if let Some(setting) = plan.own_sources.get(name)
            && self.origin.is_none()
            && !self.is_local_wheel(plan)
        {
            return Err(ProjectError::bad_request(format!(
                "{setting} has a source for {name}, but {file} leads to the package of an index. Bring {file} up to \
                 date, so that it has the path or URL, or install from the project's lock"
            )));
        }
        if self.origin.as_ref().is_some_and(|origin| origin["dir_info"]["editable"] == true) {
            return Err(ProjectError::bad_request(format!(
                "{name} was installed as a link to this machine; make it not editable in {file}, or upgrade uv"
            )));
        }
        if plan.locked_names.as_ref().is_some_and(|names| !names.contains(name)) && !PACKAGING_TOOLS.contains(&&**name)
        {
            let remedy = match plan.lock_tool {
                Some(LockTool::Pdm) => pdm::EXPORT_REMEDY,
                _ => "run `poetry lock` with Poetry 2 or newer",
            };
            return Err(ProjectError::bad_request(format!(
                "{file} does not say which version of {name} the nodes need; {remedy}"
            )));
        }
        Ok(())
    }

    /// Whether a folder of `--find-links` has this release.
    fn is_local_wheel(&self, plan: &InstallPlan) -> bool {
        plan.inputs
            .iter()
            .filter_map(|path| path.file_name()?.to_str()?.split_once('-'))
            .any(|(name, rest)| normalize(name) == self.name && rest.split('-').next() == Some(self.version.as_str()))
    }

    /// A wheel that was compiled here is for this machine, and pip installs it anyway.
    fn check_platform(&self, target: &PythonTarget, report: Report<'_>) -> Result<(), ProjectError> {
        let PythonTarget { minor, machine, c_library, .. } = target;
        let family = if *c_library == CLibrary::Musl { "musllinux" } else { "manylinux" };
        let is_portable = |tag: &String| tag.ends_with("-any") || tag.contains(family);
        if self.tags.is_empty() || self.tags.iter().any(is_portable) {
            return Ok(());
        }
        let abis = ["none".to_owned(), "abi3".to_owned(), format!("cp3{minor}")];
        let fits = |tag: &String| abis.iter().any(|abi| tag.ends_with(&format!("-{abi}-linux_{machine}")));
        let name = &self.name;
        if !self.tags.iter().any(fits) {
            return Err(ProjectError::bad_request(format!(
                "{name} was compiled for {}, but the nodes have Python 3.{minor} on Linux ({machine}). Depend on a \
                 wheel for them, or build an image from a Dockerfile",
                self.tags.join(", ")
            )));
        }
        report(Note::Warning(format!("{name} was compiled here, so the nodes need the same libraries")));
        Ok(())
    }
}
