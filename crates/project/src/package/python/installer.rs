//! Runs uv or pip for another platform than this machine's.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use super::{
    PythonTarget,
    plan::{InstallPlan, InstallStep, LockTool, RequirementList},
};
use crate::{Note, ProjectError, Report, ScratchDirectory, succeeds, tool::report_output};

/// What uv and pip print if an index does not answer.
const NETWORK_ERRORS: [&str; 4] =
    ["Retrying (Retry", "Could not fetch URL", "Failed to fetch", "error sending request"];

/// What uv prints if a release has only a source archive for the target. pip cannot build one for another platform.
const MISSING_WHEEL_ERRORS: [&str; 2] = ["no usable wheels", "`--no-build`"];

/// What uv and pip print if a release needs another Python. pip prints the last one for releases that it has skipped.
const PYTHON_ERRORS: [&str; 4] =
    ["does not satisfy Python", "requires Python", "requires a different Python", "require a different python"];

enum Installer {
    Uv,
    /// With the path of its interpreter.
    Pip(PathBuf),
}

/// Installs into the directory `installed`. If wheels do not suffice, the plan becomes one that builds sources.
pub(super) fn run(
    project: &Path,
    plan: &mut InstallPlan,
    target: &PythonTarget,
    installed: &Path,
    report: Report<'_>,
) -> Result<(), ProjectError> {
    let installer = Installer::find(project, plan)?;
    check_lock(project, plan)?;
    let PythonTarget { minor, machine, c_library, .. } = target;
    report(Note::Progress(format!(
        "installing the requirements of {} for Python 3.{minor} on {machine} with {c_library}",
        plan.origin
    )));

    while let Some(printed) = installer.install(project, plan, target, installed, report)? {
        if plan.builds_sources || !MISSING_WHEEL_ERRORS.iter().any(|error| printed.contains(error)) {
            report_output(printed.as_bytes(), report);
            return Err(explain_failure(&printed, &installer, plan, target));
        }
        report(Note::Progress("a package has no wheel for the nodes, so it is built from its source".to_owned()));
        plan.builds_sources = true;
    }
    installer.compile_bytecode(project, *minor, installed);
    Ok(())
}

/// Fails without uv. `subject` is what pip cannot read.
pub(super) fn require_uv(subject: &str) -> Result<(), ProjectError> {
    if has_uv() {
        return Ok(());
    }
    Err(ProjectError::bad_request(format!(
        "pip cannot honour {subject}; install uv (`pip install uv`), or write a requirements.txt"
    )))
}

fn has_uv() -> bool {
    succeeds(Command::new("uv").arg("--version"))
}

/// The path that a command prints in `directory`, if it succeeds.
fn read_path(command: &mut Command, directory: &Path) -> Option<PathBuf> {
    let output = command.current_dir(directory).stdin(Stdio::null()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim_end().into())
}

impl Installer {
    fn find(project: &Path, plan: &InstallPlan) -> Result<Self, ProjectError> {
        if let Some(subject) = &plan.needs_uv {
            return require_uv(subject).map(|()| Self::Uv);
        }
        if has_uv() {
            return Ok(Self::Uv);
        }
        // With pyenv, `python3` fails in a project whose `.python-version` is not installed.
        for directory in [project, Path::new("/")] {
            let mut probe = Command::new("python3");
            if let Some(python) = read_path(probe.args(["-c", "import pip, sys; print(sys.executable)"]), directory) {
                return Ok(Self::Pip(python));
            }
        }
        Err(ProjectError::bad_request("installing the project's requirements needs uv or pip; install one of them"))
    }

    /// Returns what the installer has printed if a step fails.
    fn install(
        &self,
        project: &Path,
        plan: &InstallPlan,
        target: &PythonTarget,
        installed: &Path,
        report: Report<'_>,
    ) -> io::Result<Option<String>> {
        for step in &plan.steps {
            // pip skips folders that exist, but namespace packages share theirs.
            let folder = ScratchDirectory::new("python")?;
            let output = folder.path().join(super::SITE_PACKAGES);
            fs::create_dir(&output)?;
            let mut command = self.command(plan, target, folder.path())?;
            add_step(&mut command, step, folder.path())?;
            command.arg("--target").arg(&output).current_dir(project).stdin(Stdio::null());

            let result = command.output()?;
            report_output(&result.stdout, report);
            if !result.status.success() {
                return Ok(Some(String::from_utf8_lossy(&result.stderr).into_owned()));
            }
            report_output(&result.stderr, report);
            merge(&output, installed)?;
        }
        Ok(None)
    }

    fn command(&self, plan: &InstallPlan, target: &PythonTarget, scratch: &Path) -> io::Result<Command> {
        let PythonTarget { minor, patch, machine, c_library } = target;
        let mut command;
        match self {
            Self::Uv => {
                command = Command::new("uv");
                command.args(["pip", "install", "--no-compile-bytecode"]).env("UV_NO_EDITABLE", "1");
                command.arg(format!("--python-platform={}", c_library.to_uv_platform(machine)));
                // Unlike pip, uv applies `--only-binary` to directories and repositories too. It would also reuse the
                // wheel of a directory until its pyproject.toml changes.
                command.arg(if plan.builds_sources { "--reinstall" } else { "--only-binary=:all:" });
            }
            Self::Pip(python) => {
                let script = scratch.join("pip_for_target.py");
                fs::write(&script, include_str!("pip_for_target.py"))?;
                command = Command::new(python);
                command.arg(script).arg(describe_markers(target)).env("PIP_ROOT_USER_ACTION", "ignore");
                command.args(["install", "--disable-pip-version-check", "--no-warn-conflicts", "--implementation=cp"]);
                command.args(["--only-binary=:all:", "--no-compile"]);
                command.args(c_library.to_pip_platforms(machine).iter().map(|name| format!("--platform={name}")));
            }
        }
        command.arg("--quiet").arg(format!("--python-version=3.{minor}.{patch}"));
        // An installer that is killed leaves its downloads there.
        command.env("TMPDIR", scratch);
        Ok(command)
    }

    /// The installer's own bytecode would contain its temporary path, which makes each installation a new version of
    /// the function. Missing bytecode only slows down starts.
    fn compile_bytecode(&self, project: &Path, minor: u8, installed: &Path) {
        let python = match self {
            Self::Pip(python) => Some(python.clone()),
            Self::Uv => read_path(Command::new("uv").args(["python", "find", &format!("3.{minor}")]), project),
        };
        if let Some(python) = python {
            let arguments = ["-I", "-m", "compileall", "-qq", "-j0", "-x", r"^\./bin/", "."];
            succeeds(Command::new(python).args(arguments).current_dir(installed));
        }
    }
}

/// The values of the markers of PEP 508 on the nodes, as JSON.
fn describe_markers(PythonTarget { minor, patch, machine, .. }: &PythonTarget) -> String {
    let version = format!("3.{minor}.{patch}");
    let markers = serde_json::json!({
        "implementation_name": "cpython",
        "implementation_version": version,
        "os_name": "posix",
        "platform_machine": machine,
        "platform_python_implementation": "CPython",
        "platform_release": "0",
        "platform_system": "Linux",
        "platform_version": "unknown",
        "python_full_version": version,
        "python_version": format!("3.{minor}"),
        "sys_platform": "linux",
    });
    markers.to_string()
}

fn add_step(command: &mut Command, step: &InstallStep, scratch: &Path) -> io::Result<()> {
    let write = |name: &str, text: &str| {
        let path = scratch.join(name);
        fs::write(&path, text).map(|()| path)
    };
    let list = match &step.list {
        RequirementList::File(name) => PathBuf::from(name),
        RequirementList::Pylock(text) => write("pylock.toml", text)?,
        RequirementList::Lines(lines) => {
            // In the file, the installer expands variables such as `${TOKEN}`.
            let index = step.index.iter().map(|index| format!("--index-url {index}"));
            write("requirements.txt", &index.chain(lines.iter().cloned()).collect::<Vec<_>>().join("\n"))?
        }
    };
    command.arg("--requirement").arg(list);

    if step.index.is_some() {
        // For uv, they would override the file.
        command.env_remove("UV_DEFAULT_INDEX").env_remove("UV_INDEX_URL");
    }
    if !step.constraints.is_empty() {
        command.arg("--constraint").arg(write("constraints.txt", &step.constraints.join("\n"))?);
    }
    if step.is_complete {
        command.arg("--no-deps");
    }
    Ok(())
}

/// Asks the tool of the lock, if it is installed. It also notices new extras and other revisions.
fn check_lock(project: &Path, plan: &InstallPlan) -> Result<(), ProjectError> {
    let Some(tool) = plan.lock_tool else { return Ok(()) };
    // Its exit code also stands for unrelated problems, such as a missing README.
    let (arguments, complaint) = match tool {
        LockTool::Poetry => (&["check", "--lock"][..], "changed significantly"),
        LockTool::Pipenv => (&["verify"][..], "out-of-date"),
        LockTool::Pdm => (&["lock", "--check"][..], "packages may be outdated"),
    };
    let result = Command::new(tool.program()).args(arguments).current_dir(project).stdin(Stdio::null()).output();
    let printed = result.map(|result| [result.stdout, result.stderr].concat()).unwrap_or_default();
    if String::from_utf8_lossy(&printed).contains(complaint) {
        return Err(plan.refuse_outdated(&format!("`{} {}` fails", tool.program(), arguments.join(" "))));
    }
    Ok(())
}

fn explain_failure(printed: &str, installer: &Installer, plan: &InstallPlan, target: &PythonTarget) -> ProjectError {
    let remedy = suggest_remedy(printed, installer, plan.lock_tool, target);
    ProjectError::bad_request(format!("the requirements of {} cannot be installed; {remedy}", plan.origin))
}

fn suggest_remedy(printed: &str, installer: &Installer, lock_tool: Option<LockTool>, target: &PythonTarget) -> String {
    if NETWORK_ERRORS.iter().any(|error| printed.contains(error)) {
        return "a download has failed, as the output above shows. Check the network, and the address and login of the \
                index"
            .to_owned();
    }
    let PythonTarget { minor, machine, c_library, .. } = target;
    // uv wraps its lines.
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    let wheel = format!("wheel for Python 3.{minor} on Linux ({machine}, {c_library})");
    let mut sentences = vec!["the output above names the package".to_owned()];
    if PYTHON_ERRORS.iter().any(|error| printed.contains(error)) {
        sentences.push(format!(
            "If it needs another Python than 3.{minor}, give the nodes a base image with that version ([tune.api] \
             base-images), and name the version in `runtime`"
        ));
    }
    sentences.push(match installer {
        // It reports such a release as missing, or as a conflict.
        Installer::Pip(_) => {
            format!("If a release has no {wheel}, install uv (`pip install uv`): unlike pip, it builds the source")
        }
        Installer::Uv => format!(
            "Each needs a {wheel}, or a source that uv can build for it here: choose such a release, or build an \
             image from a Dockerfile"
        ),
    });
    sentences
        .extend(lock_tool.map(|tool| format!("If versions conflict or a hash differs, run `{} lock`", tool.program())));
    sentences.join(". ")
}

/// Moves the content of a directory into another.
fn merge(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let destination = to.join(entry.file_name());
        if entry.file_type()?.is_dir() && destination.is_dir() {
            merge(&entry.path(), &destination)?;
        } else {
            fs::rename(entry.path(), destination)?;
        }
    }
    Ok(())
}
