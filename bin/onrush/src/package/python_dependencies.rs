//! Installs the requirements of a Python project for the nodes' platform, as a zip of their own.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use onrush_types::{Digest, decode_text};
use sha2::{Digest as _, Sha256};

use super::{create_zip, entries::PackageEntries};
use crate::{artifact::LocalArtifact, error::CliError, image::succeeds, output};

const REQUIREMENTS: &str = "requirements.txt";

/// Wheels may need glibc 2.28, which Debian has since version 10, and RHEL since version 8.
const GLIBC_MINOR: u8 = 28;

/// The interpreter for which dependencies are installed.
pub(crate) struct PythonTarget<'a> {
    /// The minor version of Python 3.
    pub(crate) minor: u8,
    /// The processor, as images name it.
    pub(crate) architecture: &'a str,
}

/// The requirements of a project, one in each line: those of `requirements.txt`, or else of `pyproject.toml`.
pub(crate) fn read_requirements(project: &Path) -> Result<Vec<String>, CliError> {
    let read = |name: &str| {
        let path = project.join(name);
        let text = path.is_file().then(|| fs::read(&path).and_then(decode_text)).transpose();
        text.map_err(|error| CliError::bad_request(format!("{}: {error}", path.display())))
    };
    if let Some(text) = read(REQUIREMENTS)? {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        return Ok(lines.map(str::to_owned).collect());
    }

    let document: toml::Table = toml::from_str(&read("pyproject.toml")?.unwrap_or_default())
        .map_err(|error| CliError::bad_request(format!("pyproject.toml is invalid: {error}")))?;
    let listed = document.get("project").and_then(|project| project.get("dependencies")?.as_array());
    Ok(listed.into_iter().flatten().filter_map(|entry| entry.as_str().map(str::to_owned)).collect())
}

/// The zip with the project's dependencies; none if it has none.
pub(crate) fn install(project: &Path, target: &PythonTarget<'_>) -> Result<Option<LocalArtifact>, CliError> {
    let requirements = read_requirements(project)?;
    if requirements.is_empty() {
        return Ok(None);
    }
    let cached = cache_path(&requirements, target);
    if let Some(zip) = cached.as_ref().and_then(|path| fs::read(path).ok()) {
        return LocalArtifact::new(project, zip).map(Some);
    }

    let folder = tempfile::tempdir()?;
    let mut list = project.join(REQUIREMENTS);
    if !list.is_file() {
        list = folder.path().join(REQUIREMENTS);
        fs::write(&list, requirements.join("\n"))?;
    }
    let root = folder.path().join("installed");
    // Some packages, such as Streamlit, take a path without this name for a checkout of their source.
    let installed = root.join("site-packages");
    run_installer(project, &list.canonicalize()?, &installed, target)?;
    adapt_to_nodes(&installed, target)?;

    let zip = create_zip(&PackageEntries::collect(&root)?)?;
    if let Some(path) = cached {
        // Without the cache, the next deploy installs again.
        store(&path, &zip).ok();
    }
    LocalArtifact::new(project, zip).map(Some)
}

/// None if the requirements refer to other files, which may have changed.
fn cache_path(requirements: &[String], target: &PythonTarget<'_>) -> Option<PathBuf> {
    let refers_to_file = |line: &String| {
        (line.starts_with(['-', '.', '/']) && !line.starts_with("--hash"))
            || line.contains("file:")
            || line.contains(".whl")
    };
    if requirements.iter().any(refers_to_file) {
        return None;
    }
    let of_home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(of_home)?;
    let digest = Digest(Sha256::digest(requirements.join("\n")).into());
    Some(cache.join(format!("onrush/dependencies/python3.{}-{}-{digest}.2.zip", target.minor, target.architecture)))
}

fn store(path: &Path, zip: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder)?;
    let file = tempfile::NamedTempFile::new_in(folder)?;
    fs::write(&file, zip)?;
    file.persist(path).map(drop).map_err(Into::into)
}

fn run_installer(project: &Path, list: &Path, installed: &Path, target: &PythonTarget<'_>) -> Result<(), CliError> {
    let machine = if target.architecture == "arm64" { "aarch64" } else { "x86_64" };
    let mut command;
    if succeeds(Command::new("uv").arg("--version")) {
        command = Command::new("uv");
        command.args(["pip", "install", "--compile-bytecode"]);
        command.arg(format!("--python-platform={machine}-manylinux_2_{GLIBC_MINOR}"));
    } else if succeeds(Command::new("python3").args(["-m", "pip", "--version"])) {
        command = Command::new("python3");
        command.args([
            "-m",
            "pip",
            "install",
            "--disable-pip-version-check",
            "--no-warn-conflicts",
            "--implementation=cp",
        ]);
        command.env("PIP_ROOT_USER_ACTION", "ignore").arg(format!("--platform=manylinux2014_{machine}"));
        command.args((5..=GLIBC_MINOR).map(|minor| format!("--platform=manylinux_2_{minor}_{machine}")));
    } else {
        return Err(CliError::bad_request(
            "installing the project's requirements needs uv or pip; install one of them",
        ));
    }

    let version = format!("3.{}", target.minor);
    output::print_note(format_args!("installing the requirements for Python {version} on {machine}"));
    command.args(["--quiet", "--only-binary=:all:", "--python-version", &version]);
    command.arg("--target").arg(installed).arg("--requirement").arg(list).current_dir(project);
    if command.stdin(Stdio::null()).stdout(io::stderr()).status()?.success() {
        return Ok(());
    }
    Err(CliError::bad_request(format!(
        "the requirements cannot be installed; the output above names the package. Each needs a wheel for Python \
         {version} on Linux ({machine}): choose a release that has one, or build an image from a Dockerfile"
    )))
}

/// The installer has written scripts and bytecode for the interpreter of this machine.
fn adapt_to_nodes(installed: &Path, target: &PythonTarget<'_>) -> io::Result<()> {
    let interpreter = format!("python3.{}", target.minor);
    let scripts = installed.join("bin");
    fs::create_dir_all(&scripts)?;
    for entry in fs::read_dir(&scripts)? {
        let path = entry?.path();
        if let Some(body) = fs::read_to_string(&path).ok().as_deref().and_then(python_script_body) {
            // The installer may have linked it to its cache.
            fs::remove_file(&path)?;
            write_script(&path, &format!("#!/usr/bin/env {interpreter}\n{body}"))?;
        }
    }
    for name in ["python", "python3"] {
        write_script(&scripts.join(name), &format!("#!/bin/sh\nexec {interpreter} \"$@\"\n"))?;
    }

    let own_tag = format!(".cpython-3{}.", target.minor);
    for entry in ignore::WalkBuilder::new(installed).standard_filters(false).build().flatten() {
        let is_cached = entry.path().parent().is_some_and(|folder| folder.ends_with("__pycache__"));
        if is_cached && !entry.file_name().to_string_lossy().contains(&own_tag) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// A Python script without its first line. For an interpreter with a long path, installers write a shell script whose
/// second line Python reads as a string.
fn python_script_body(script: &str) -> Option<&str> {
    let (first, body) = script.strip_prefix("#!")?.split_once('\n')?;
    (first.contains("python") || body.starts_with("'''exec'")).then_some(body)
}

fn write_script(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
}
