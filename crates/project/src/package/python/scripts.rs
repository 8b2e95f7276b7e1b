//! Adapts what an installer has written for the interpreter of this machine: scripts and bytecode.

use std::{fs, io, os::unix::fs::PermissionsExt as _, path::Path};

/// Also adds the commands `python` and `python3`, for the version that the dependencies need.
pub(super) fn adapt_to_nodes(installed: &Path, minor: u8) -> io::Result<()> {
    let interpreter = format!("python3.{minor}");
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

    let own_tag = format!(".cpython-3{minor}.");
    for entry in ignore::WalkBuilder::new(installed).standard_filters(false).build().flatten() {
        let is_cached = entry.path().parent().is_some_and(|folder| folder.ends_with("__pycache__"));
        if is_cached && !entry.file_name().to_string_lossy().contains(&own_tag) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Libraries import optional packages if they can, and those of a node may not fit the project's versions. Python runs
/// this module at each start, unless the project or a dependency has its own.
pub(super) fn hide_packages_of_nodes(installed: &Path) -> io::Result<()> {
    let path = installed.join("sitecustomize.py");
    if path.is_file() { Ok(()) } else { fs::write(path, include_str!("sitecustomize.py")) }
}

/// Adds the command `python`. Without dependencies, a node with another version can serve the function too.
pub(super) fn write_launcher(installed: &Path, minor: u8) -> io::Result<()> {
    let scripts = installed.join("bin");
    fs::create_dir_all(&scripts)?;
    let script = format!("#!/bin/sh\nexec \"$(command -v python3.{minor} || echo python3)\" \"$@\"\n");
    write_script(&scripts.join("python"), &script)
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
