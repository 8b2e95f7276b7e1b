//! Installs the dependencies of a Python project for the nodes' platform, as a zip of their own.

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

use std::{fs, path::Path};

use onrush_proto::v1::Platform;

use self::{c_library::CLibrary, cache::CacheEntry, plan::InstallPlan};
pub(crate) use self::{project::PythonProject, version::VersionPin};
use super::{create_zip, entries::PackageEntries, inspection};
use crate::{artifact::LocalArtifact, error::CliError, output, scratch_directory::ScratchDirectory};

/// Some packages, such as Streamlit, take a path without this name for a checkout of their source.
const SITE_PACKAGES: &str = "site-packages";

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
pub(crate) fn install_for_platform(
    project: &PythonProject,
    minor: u8,
    platform: &Platform,
) -> Result<Option<LocalArtifact>, CliError> {
    let machine = if platform.architecture == "arm64" { "aarch64" } else { "x86_64" };
    let reported_patch = platform.python_version.strip_prefix(&format!("3.{minor}.")).and_then(|it| it.parse().ok());
    let patch = project.choose_patch(minor, reported_patch)?;
    let target = PythonTarget { minor, patch, machine, c_library: CLibrary::parse(&platform.c_library) };
    let mut plan = project.plan(&target)?;
    if plan.steps.is_empty() {
        return Ok(None);
    }

    let entry = CacheEntry::find(&project.directory, &plan, &target);
    let zip = match entry.as_ref().and_then(CacheEntry::read) {
        Some(zip) => zip,
        None => install_plan(project, &mut plan, &target, entry)?,
    };
    let subject = format!("the dependencies of {}", plan.origin);
    let remedy = "They are packaged, because the libraries may need them";
    inspection::warn_of_credentials(subject, &inspection::find_credentials_in_zip(&zip), remedy);
    LocalArtifact::new(&project.directory, zip).map(Some)
}

/// A zip with only the command `python`, which Debian and many images lack. Dependencies bring their own.
pub(crate) fn create_launcher(minor: u8) -> Result<LocalArtifact, CliError> {
    let folder = ScratchDirectory::new("python")?;
    scripts::write_launcher(&folder.path().join(SITE_PACKAGES), minor)?;
    LocalArtifact::new(Path::new("python"), create_zip(&PackageEntries::collect(folder.path())?)?)
}

fn install_plan(
    project: &PythonProject,
    plan: &mut InstallPlan,
    target: &PythonTarget,
    entry: Option<CacheEntry>,
) -> Result<Vec<u8>, CliError> {
    let folder = ScratchDirectory::new("python")?;
    let installed = folder.path().join(SITE_PACKAGES);
    fs::create_dir(&installed)?;
    installer::run(&project.directory, plan, target, &installed)?;
    let distributions = distributions::read(&installed)?;
    distributions::check(&distributions, plan, target)?;
    scripts::adapt_to_nodes(&installed, target.minor)?;

    let package = PackageEntries::collect(folder.path())?;
    if !package.credentials.is_empty() {
        let names = output::join_names(&package.credentials);
        output::print_note(format_args!(
            "note: left out of the dependencies, because it may have credentials: {names}"
        ));
    }
    let zip = create_zip(&package)?;
    if let Some(entry) = entry
        && distributions.iter().all(|distribution| distribution.is_determined_by(plan))
    {
        // Without the cache, the next deploy installs again.
        entry.store(&zip).ok();
    }
    Ok(zip)
}
