//! Installs the dependencies of a Python project for the nodes' platform, as a zip of their own.

mod build_environment; // the dependencies for a build on this machine
mod c_library; // which wheels fit the nodes
mod cache; // finished zips, by the content of their inputs
mod distributions; // checks what was installed
mod installer; // runs uv or pip
mod pdm; // pdm.lock
mod pipenv; // Pipfile and Pipfile.lock
mod plan; // what is to be installed
mod poetry; // Poetry's table and poetry.lock
mod project; // which of a project's files decide
mod requirement; // one dependency
mod requirements_file; // requirements.txt and what it includes
mod scripts; // adapts scripts and bytecode to the nodes
mod unused_lock; // compares requirements.txt with a lock beside it
mod uv; // uv.lock, pylock.toml, sources and workspaces
mod version; // version specifiers, and the version of Python

use std::fs;

pub(crate) use self::requirement::Requirement;
pub use self::{build_environment::BuildEnvironment, project::PythonProject, version::VersionPin};
use self::{c_library::CLibrary, cache::CacheEntry, plan::InstallPlan};
use super::{create_zip, entries::PackageEntries, inspection};
use crate::{Note, ProjectError, Report, ScratchDirectory, artifact::LocalArtifact, join_names};

/// Some packages, such as Streamlit, take a path without this name for a checkout of their source.
const SITE_PACKAGES: &str = "site-packages";

/// What the nodes report about their Python.
#[derive(Debug, Clone, Copy)]
pub struct PythonPlatform<'a> {
    /// The processor, as images name it: `amd64` or `arm64`.
    pub architecture: &'a str,
    /// Such as `3.11.2`; empty if it is not known.
    pub version: &'a str,
    /// `musl`, or such as `glibc 2.36`; empty if it is not known.
    pub c_library: &'a str,
}

/// The interpreter for which dependencies are installed.
#[derive(Debug)]
struct PythonTarget {
    /// The minor version of Python 3.
    minor: u8,
    /// If the nodes do not report it, the lowest that the project allows: older ones need more backports.
    patch: u8,
    /// The processor, as Linux names it.
    machine: &'static str,
    c_library: CLibrary,
}

/// The zip with the project's dependencies for Python 3.`minor`; none if it has none.
///
/// # Errors
/// The project has a file or a setting that cannot be honoured, or the installer fails.
pub fn install_for_platform(
    project: &PythonProject,
    minor: u8,
    platform: PythonPlatform<'_>,
    report: Report<'_>,
) -> Result<Option<LocalArtifact>, ProjectError> {
    let machine = if platform.architecture == "arm64" { "aarch64" } else { "x86_64" };
    let reported_patch = platform.version.strip_prefix(&format!("3.{minor}.")).and_then(|it| it.parse().ok());
    let patch = project.choose_patch(minor, reported_patch, report)?;
    let target = PythonTarget { minor, patch, machine, c_library: CLibrary::parse(platform.c_library) };
    let mut plan = project.plan(&target, report)?;
    if plan.steps.is_empty() {
        return Ok(None);
    }

    let entry = CacheEntry::find(&project.directory, &plan, &target);
    let zip = match entry.as_ref().and_then(CacheEntry::read) {
        Some(zip) => zip,
        None => install_plan(project, &mut plan, &target, entry, report)?,
    };
    let subject = format!("the dependencies of {}", plan.origin);
    let remedy = "They are packaged, because the libraries may need them";
    inspection::warn_of_credentials(subject, &inspection::find_credentials_in_zip(&zip), remedy, report);
    Ok(Some(zip))
}

/// A zip with only the command `python`, which Debian and many images lack. Dependencies bring their own.
pub fn create_launcher(minor: u8) -> Result<LocalArtifact, ProjectError> {
    let folder = ScratchDirectory::new("python")?;
    scripts::write_launcher(&folder.path().join(SITE_PACKAGES), minor)?;
    Ok(create_zip(PackageEntries::collect(folder.path())?)?)
}

fn install_plan(
    project: &PythonProject,
    plan: &mut InstallPlan,
    target: &PythonTarget,
    entry: Option<CacheEntry>,
    report: Report<'_>,
) -> Result<LocalArtifact, ProjectError> {
    let folder = ScratchDirectory::new("python")?;
    let installed = folder.path().join(SITE_PACKAGES);
    fs::create_dir(&installed)?;
    installer::run(&project.directory, plan, target, &installed, report)?;
    let distributions = distributions::read(&installed)?;
    distributions::check(&distributions, plan, target, report)?;
    scripts::adapt_to_nodes(&installed, target.minor)?;
    scripts::hide_packages_of_nodes(&installed)?;

    let package = PackageEntries::collect(folder.path())?;
    if !package.credentials.is_empty() {
        let names = join_names(&package.credentials);
        report(Note::Info(format!("left out of the dependencies, because it may have credentials: {names}")));
    }
    let zip = create_zip(package)?;
    if let Some(entry) = entry
        && distributions.iter().all(|distribution| distribution.is_determined_by(plan))
    {
        // Without the cache, the next deploy installs again.
        entry.store(&zip).ok();
    }
    Ok(zip)
}
