//! The dependencies of a project for its `build` command. They are installed for this machine's Python, which may
//! differ from the nodes'.

use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, SystemTime},
};

use super::{
    PythonProject, PythonTarget, SITE_PACKAGES, c_library::CLibrary, cache::CacheEntry, distributions, installer,
    scripts,
};
use crate::{Note, ProjectError, Report, ScratchDirectory, find_user_folder};

/// An installation that no build has used for this time is deleted by the next one.
const MAX_UNUSED_TIME: Duration = Duration::from_hours(14 * 24);

const DESCRIBE_INTERPRETER: &str =
    "import platform, sys; print(*sys.version_info[1:3], ' '.join(platform.libc_ver()), sys.executable, sep='\\n')";

/// The commands of a build: a `python` that imports the project's dependencies, and their scripts. Tools with their
/// own interpreter, such as Poetry, are not affected.
pub struct BuildEnvironment {
    /// Has the launchers of the interpreter, and a new installation.
    scratch: ScratchDirectory,
    installed: Option<PathBuf>,
}

/// An interpreter of this machine.
struct LocalPython {
    executable: String,
    target: PythonTarget,
}

impl BuildEnvironment {
    /// Prefers Python 3.`minor`, or else the version that the project pins.
    ///
    /// # Errors
    /// This machine has no Python, or the dependencies cannot be installed for it.
    pub fn prepare(directory: &Path, minor: Option<u8>, report: Report<'_>) -> Result<Self, ProjectError> {
        let project = PythonProject::read(directory)?;
        let pinned = project.pinned_version()?.and_then(|pin| pin.minor);
        let python = LocalPython::find(&project.directory, minor.or(pinned))
            .ok_or_else(|| ProjectError::bad_request("this machine has no python3"))?;

        let scratch = ScratchDirectory::new("build")?;
        let installed = install(&project, &python.target, scratch.path(), report)?;
        let environment = Self { scratch, installed };
        environment.write_launchers(&python, &project.directory)?;
        Ok(environment)
    }

    /// The build's `PATH`.
    ///
    /// # Errors
    /// The name of a folder has a colon.
    pub fn search_path(&self) -> io::Result<OsString> {
        let inherited = env::var_os("PATH").unwrap_or_default();
        let mut folders = vec![self.launcher_folder()];
        folders.extend(self.installed.iter().map(|installed| installed.join("bin")));
        folders.extend(env::split_paths(&inherited));
        env::join_paths(folders).map_err(io::Error::other)
    }

    fn launcher_folder(&self) -> PathBuf {
        self.scratch.path().join("bin")
    }

    /// The import path has the nodes' order. Bytecode in the project would become a part of its package.
    fn write_launchers(&self, python: &LocalPython, project: &Path) -> io::Result<()> {
        let folders = [project].into_iter().chain(self.installed.as_deref());
        let import_path: Vec<_> = folders.map(|folder| quote(&folder.to_string_lossy())).collect();
        let script = format!(
            "#!/bin/sh\nexport PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=\"${{PYTHONPATH:+$PYTHONPATH:}}\"{}\n\
             exec {} \"$@\"\n",
            import_path.join(":"),
            quote(&python.executable)
        );

        let folder = self.launcher_folder();
        fs::create_dir(&folder)?;
        for name in ["python", "python3", &format!("python3.{}", python.target.minor)] {
            fs::write(folder.join(name), &script)?;
            fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o755))?;
        }
        Ok(())
    }
}

impl LocalPython {
    fn find(project: &Path, minor: Option<u8>) -> Option<Self> {
        let preferred = minor.and_then(|minor| Self::describe(&format!("python3.{minor}"), project));
        // With pyenv, `python3` fails in a project whose `.python-version` is not installed.
        preferred.or_else(|| Self::describe("python3", project)).or_else(|| Self::describe("python3", Path::new("/")))
    }

    fn describe(name: &str, directory: &Path) -> Option<Self> {
        let mut command = Command::new(name);
        command.args(["-I", "-c", DESCRIBE_INTERPRETER]).current_dir(directory).stdin(Stdio::null());
        let printed = String::from_utf8(command.output().ok()?.stdout).ok()?;
        let [minor, patch, c_library, executable] = printed.lines().collect::<Vec<_>>()[..] else { return None };

        let c_library = if c_library.starts_with("glibc") { CLibrary::parse(c_library) } else { CLibrary::Musl };
        let machine = env::consts::ARCH;
        let target = PythonTarget { minor: minor.parse().ok()?, patch: patch.parse().ok()?, machine, c_library };
        Some(Self { executable: executable.to_owned(), target })
    }
}

/// Returns the folder with the packages; none if the project has no dependencies.
fn install(
    project: &PythonProject,
    target: &PythonTarget,
    scratch: &Path,
    report: Report<'_>,
) -> Result<Option<PathBuf>, ProjectError> {
    // The deploy reports the same notes.
    let mut plan = project.plan(target, &drop)?;
    if plan.steps.is_empty() {
        return Ok(None);
    }
    let cache = find_user_folder("XDG_CACHE_HOME", ".cache").map(|folder| folder.join("onrush/build-dependencies"));
    let entry = CacheEntry::find(&project.directory, &plan, target);
    let kept = cache.zip(entry).map(|(cache, entry)| cache.join(entry.key()));
    if let Some(kept) = kept.as_ref().filter(|kept| kept.join(SITE_PACKAGES).is_dir()) {
        File::open(kept).and_then(|folder| folder.set_modified(SystemTime::now())).ok();
        return Ok(Some(kept.join(SITE_PACKAGES)));
    }

    report(Note::Progress("the build needs the dependencies on this machine".to_owned()));
    let installed = scratch.join(SITE_PACKAGES);
    fs::create_dir(&installed)?;
    installer::run(&project.directory, &mut plan, target, &installed, report)?;
    scripts::adapt_to_nodes(&installed, target.minor)?;
    if let Some(kept) = kept
        && distributions::read(&installed)?.iter().all(|distribution| distribution.is_determined_by(&plan))
    {
        // Without the cache, the next build installs again.
        store(&installed, &kept).ok();
    }
    Ok(Some(installed))
}

/// `kept` appears only when it is complete.
fn store(installed: &Path, kept: &Path) -> io::Result<()> {
    let cache = kept.parent().unwrap_or(kept);
    fs::create_dir_all(cache)?;
    delete_unused(cache, SystemTime::now());

    let staging = tempfile::tempdir_in(cache)?;
    copy_folder(installed, &staging.path().join(SITE_PACKAGES))?;
    fs::rename(staging.path(), kept)
}

/// Keeps the times of files, on which the validity of bytecode depends.
fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, copy) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            copy_folder(&source, &copy)?;
        } else if fs::hard_link(&source, &copy).is_err() {
            fs::copy(&source, &copy)?;
            File::open(&copy)?.set_modified(fs::metadata(&source)?.modified()?)?;
        }
    }
    Ok(())
}

/// Also deletes what an interrupted installation has left.
fn delete_unused(cache: &Path, now: SystemTime) {
    for entry in fs::read_dir(cache).into_iter().flatten().flatten() {
        let last_use = entry.metadata().and_then(|metadata| metadata.modified());
        if last_use.is_ok_and(|time| time + MAX_UNUSED_TIME < now) {
            // Renamed first, so that a partly deleted installation is never used.
            let deleted = entry.path().with_extension("deleted");
            fs::rename(entry.path(), &deleted).and_then(|()| fs::remove_dir_all(&deleted)).ok();
        }
    }
}

/// A word for `sh`.
fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unused_installations_are_deleted() {
        let cache = tempfile::tempdir().unwrap();
        fs::create_dir_all(cache.path().join("python3.12-a").join(SITE_PACKAGES)).unwrap();
        for (unused_time, left) in [(MAX_UNUSED_TIME / 2, 1), (MAX_UNUSED_TIME * 2, 0)] {
            delete_unused(cache.path(), SystemTime::now() + unused_time);
            assert_eq!(fs::read_dir(cache.path()).unwrap().count(), left);
        }
    }
}
