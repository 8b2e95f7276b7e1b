//! The dependencies of a project for its `build` command. They are installed for this machine's Python, which may
//! differ from the nodes'.

use std::{
    env,
    ffi::OsString,
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use super::{
    PythonProject, PythonTarget, SITE_PACKAGES, c_library::CLibrary, cache::CacheEntry, distributions, installer,
    scripts,
};
use crate::{Note, ProjectError, Report, ScratchDirectory};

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

/// Returns the folder with the packages; none if the project has no dependencies. `scratch` is empty.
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
    let entry = CacheEntry::find(&project.directory, &plan, target);
    let kept = entry.as_ref().and_then(CacheEntry::find_folder).map(|folder| folder.join(SITE_PACKAGES));
    if let Some(kept) = kept.filter(|kept| kept.is_dir()) {
        return Ok(Some(kept));
    }

    report(Note::Progress("the build needs the dependencies on this machine".to_owned()));
    let installed = scratch.join(SITE_PACKAGES);
    fs::create_dir(&installed)?;
    installer::run(&project.directory, &mut plan, target, &installed, report)?;
    scripts::adapt_to_nodes(&installed, target.minor)?;
    if let Some(entry) = entry
        && distributions::read(&installed)?.iter().all(|distribution| distribution.is_determined_by(&plan))
    {
        // Without the cache, the next build installs again.
        entry.store_folder(scratch).ok();
    }
    Ok(Some(installed))
}

/// A word for `sh`.
fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
