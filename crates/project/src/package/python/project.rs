//! The files of a Python project, and which of them decide what is installed.

use std::{
    fs,
    path::{Path, PathBuf},
};

use onrush_types::decode_text;
use toml::{Table, Value};

use super::{
    PythonTarget, pdm,
    pipenv::{self, PIPFILE},
    plan::InstallPlan,
    poetry,
    requirement::{Lookup as _, Requirement, normalize, to_url},
    requirements_file::{REQUIREMENTS, RequirementsFile},
    unused_lock, uv,
    version::{self, VersionPin},
};
use crate::{Note, ProjectError, Report};

pub(super) const PYPROJECT: &str = "pyproject.toml";
const PYTHON_VERSION: &str = ".python-version";

/// How far a range is searched for a newer Python that it allows.
const MINOR_VERSIONS_AHEAD: u8 = 20;

/// Locks that are not read, each with a way to get a `requirements.txt`.
const OTHER_LOCKS: [(&str, &str); 3] = [
    ("requirements.lock", "write one with the line `-r requirements.lock`"),
    ("pixi.lock", "write one, or build an image from a Dockerfile"),
    ("conda-lock.yml", "write one, or build an image from a Dockerfile"),
];

/// Lists of dependencies that are not read. They matter only if the project has no other list.
const OTHER_LISTS: [&str; 9] = [
    "Requirements.txt",
    "environment.yaml",
    "environment.yml",
    "requirements-prod.txt",
    "requirements.in",
    "requirements/base.txt",
    "requirements/prod.txt",
    "requirements/production.txt",
    "requirements/requirements.txt",
];

/// The directory of a function in Python. A zip counts as a project without files.
pub struct PythonProject {
    /// Canonical.
    pub(super) directory: PathBuf,
    /// Empty if the file is missing, and so is `pipfile`.
    pub(super) pyproject: Value,
    pub(super) pipfile: Value,
    /// The root of the uv workspace above it.
    workspace: Option<PathBuf>,
}

impl PythonProject {
    /// Reads the files that decide what is installed.
    ///
    /// # Errors
    /// A file that decides is invalid.
    pub fn read(directory: &Path) -> Result<Self, ProjectError> {
        let directory = directory.canonicalize()?;
        let read = |name: &str| match read_toml(&directory.join(name)) {
            Err(_) if directory.join(REQUIREMENTS).is_file() => Ok(Value::Table(Table::new())),
            document => document,
        };
        let workspace = if directory.join(PYPROJECT).is_file() { uv::find_workspace(&directory) } else { None };
        Ok(Self { pyproject: read(PYPROJECT)?, pipfile: read(PIPFILE)?, workspace, directory })
    }

    /// The version in `.python-version` or else in `Pipfile`.
    pub fn pinned_version(&self) -> Result<Option<VersionPin>, ProjectError> {
        for folder in [self.directory.as_path(), self.root()] {
            if let Some(text) = read_text(&folder.join(PYTHON_VERSION))? {
                return Ok(VersionPin::parse(PYTHON_VERSION, &text));
            }
        }
        let version =
            self.pipfile.text("requires.python_version").or(self.pipfile.text("requires.python_full_version"));
        Ok(version.filter(|_| !self.has(REQUIREMENTS)).and_then(|version| VersionPin::parse(PIPFILE, version)))
    }

    /// The direct dependencies, with at least their names and extras.
    pub(crate) fn list_dependencies(&self) -> Result<Vec<Requirement>, ProjectError> {
        let read =
            |lines: Vec<String>| lines.iter().map(|line| Requirement::read_known_parts(line)).collect::<Vec<_>>();
        if self.has(REQUIREMENTS) {
            return Ok(read(RequirementsFile::read(&self.directory)?.lines));
        }
        let mut requirements = read(self.pyproject.texts("project.dependencies"));
        for (name, entry) in poetry::list_entries(&self.pyproject).into_iter().chain(self.pipfile.entries("packages")) {
            let mut requirement = Requirement::read_known_parts(name);
            requirement.extras.extend(entry.texts("extras"));
            requirements.push(requirement);
        }
        Ok(requirements)
    }

    /// Whether the project says what it depends on, also if that is nothing or needs its build backend.
    pub(crate) fn has_dependency_list(&self) -> Result<bool, ProjectError> {
        let has_file = self.has(REQUIREMENTS) || self.has(uv::PYLOCK) || self.find_computed_list().is_some();
        Ok(has_file || !self.list_dependencies()?.is_empty())
    }

    /// The patch version of Python 3.`minor` that the nodes report, or else the lowest that the project allows.
    pub(super) fn choose_patch(&self, minor: u8, reported: Option<u8>, report: Report<'_>) -> Result<u8, ProjectError> {
        let keys = ["project.requires-python", "tool.poetry.dependencies.python"];
        let specifier = keys.into_iter().find_map(|key| self.pyproject.text(key)).unwrap_or_default();
        let error = match (version::find_lowest_patch(specifier, minor), reported) {
            (Err(error), _) => error,
            (Ok(None), _) => version::refuse_range(PYPROJECT, specifier, minor),
            (Ok(Some(lowest)), Some(patch)) if patch < lowest => ProjectError::bad_request(format!(
                "{PYPROJECT} requires Python {specifier}, but the nodes have 3.{minor}.{patch}. Give them a newer one \
                 ([tune.api] base-images), or allow theirs in {PYPROJECT}"
            )),
            (Ok(Some(lowest)), _) => return Ok(reported.unwrap_or(lowest)),
        };
        let allows = |minor| version::find_lowest_patch(specifier, minor).is_ok_and(|lowest| lowest.is_some());
        let is_too_old = (minor..minor.saturating_add(MINOR_VERSIONS_AHEAD)).any(allows);
        if is_too_old || !self.has(REQUIREMENTS) {
            return Err(error);
        }
        // Upper bounds are rarely needed, and `pip install -r` does not mind them either.
        report(Note::Warning(error.to_string()));
        Ok(reported.unwrap_or(0))
    }

    pub(super) fn plan(&self, target: &PythonTarget, report: Report<'_>) -> Result<InstallPlan, ProjectError> {
        let mut locks: Vec<_> = [poetry::LOCK, pipenv::LOCK].into_iter().filter(|lock| self.has(lock)).collect();
        locks.extend(self.root().join(uv::LOCK).is_file().then_some(uv::LOCK));
        // Beside another lock, it is an export of that.
        locks.extend((locks.is_empty() && self.has(uv::PYLOCK)).then_some(uv::PYLOCK));
        // Projects that have moved to another tool often keep it.
        locks.extend((locks.is_empty() && self.has(pdm::LOCK)).then_some(pdm::LOCK));

        let mut plan = match locks[..] {
            _ if self.has(REQUIREMENTS) => self.plan_requirements(&locks, report)?,
            [] => self.plan_unlocked(target, report)?,
            [poetry::LOCK] => poetry::plan_locked(self, target)?,
            [pipenv::LOCK] => pipenv::plan_locked(self)?,
            [pdm::LOCK] => pdm::plan_locked(self)?,
            // These two name the source of each package.
            [uv::LOCK] => return uv::plan_locked(self, target, report),
            [uv::PYLOCK] => {
                let lock = read_toml(&self.directory.join(uv::PYLOCK))?;
                return uv::plan_pylock(uv::PYLOCK, lock, &self.directory, target);
            }
            _ => {
                let locks = locks.join(" and ");
                return Err(ProjectError::bad_request(format!(
                    "the project has {locks}; delete all but the one in use"
                )));
            }
        };
        self.add_own_sources(&mut plan);
        if plan.origin != REQUIREMENTS {
            plan.inputs.extend([
                self.root().join(PYPROJECT),
                self.directory.join(PYPROJECT),
                self.directory.join(PIPFILE),
            ]);
        }
        Ok(plan)
    }

    fn plan_requirements(&self, locks: &[&str], report: Report<'_>) -> Result<InstallPlan, ProjectError> {
        let file = RequirementsFile::read(&self.directory)?;
        for lock in locks {
            let folder = if *lock == uv::LOCK { self.root() } else { self.directory.as_path() };
            unused_lock::check_versions(&file, &folder.join(lock))?;
        }
        for (lock, _) in OTHER_LOCKS.iter().filter(|(lock, _)| self.has(lock)) {
            warn_of_unused(lock, REQUIREMENTS, report);
        }
        Ok(file.into_plan())
    }

    fn plan_unlocked(&self, target: &PythonTarget, report: Report<'_>) -> Result<InstallPlan, ProjectError> {
        if let Some((lock, remedy)) = OTHER_LOCKS.iter().find(|(lock, _)| self.has(lock)) {
            return Err(refuse_unread(lock, remedy));
        }
        pdm::refuse_own_indexes(self)?;

        let is_poetry =
            !poetry::list_entries(&self.pyproject).is_empty() || self.pyproject.at("tool.poetry.source").is_some();
        let plan = if is_poetry { poetry::plan_unlocked(self, target)? } else { uv::plan_unlocked(self)? };
        let has_pipfile = !self.pipfile.entries("packages").is_empty();
        if !plan.steps.is_empty() {
            if has_pipfile {
                warn_of_unused(PIPFILE, PYPROJECT, report);
            }
            return Ok(plan);
        }
        if has_pipfile {
            return pipenv::plan_unlocked(self);
        }

        if let Some(name) = self.find_computed_list().filter(|name| !is_poetry || *name != PYPROJECT) {
            return Ok(uv::plan_dynamic(self, name));
        }
        match OTHER_LISTS.iter().find(|list| self.has(list)) {
            Some(list) if list.starts_with("environment") => Err(refuse_unread(list, OTHER_LOCKS[1].1)),
            Some(list) => Err(refuse_unread(list, &format!("write one with a line such as `-r {list}`"))),
            None => Ok(plan),
        }
    }

    /// The file from which the build backend computes the dependencies.
    fn find_computed_list(&self) -> Option<&'static str> {
        if self.pyproject.texts("project.dynamic").iter().any(|key| key == "dependencies") {
            return Some(PYPROJECT);
        }
        ["setup.py", "setup.cfg"].into_iter().find(|name| {
            let text = read_text(&self.directory.join(name)).ok().flatten();
            text.is_some_and(|text| text.contains("install_requires"))
        })
    }

    /// Records the packages for which the project, or one of its local dependencies, has a source other than an index.
    fn add_own_sources(&self, plan: &mut InstallPlan) {
        let mut add = |entries: Vec<(&str, &Value)>, setting: &'static str| {
            for (name, entry) in entries {
                let has = |keys: &[&str]| keys.iter().any(|key| entry.at(key).is_some());
                let is_conditional = has(&["marker", "markers", "python", "platform", "extra", "group"]);
                if has(&["path", "file", "git", "url", "workspace"]) && !is_conditional {
                    plan.own_sources.insert(normalize(name), setting);
                }
            }
        };
        add(self.pipfile.entries("packages"), PIPFILE);
        let folders = plan.inputs.iter().map(PathBuf::as_path).chain([self.root(), self.directory.as_path()]);
        for pyproject in folders.filter_map(|folder| read_toml(&folder.join(PYPROJECT)).ok()) {
            add(pyproject.entries("tool.uv.sources"), "[tool.uv.sources]");
            add(poetry::list_entries(&pyproject), "[tool.poetry.dependencies]");
        }
    }

    /// `[project] dependencies`, with absolute URLs.
    pub(super) fn read_standard_dependencies(&self) -> Result<Vec<Requirement>, ProjectError> {
        let key = "project.dependencies";
        let is_list = |value: &Value| value.as_array().is_some_and(|items| items.iter().all(Value::is_str));
        if !self.pyproject.at(key).is_none_or(is_list) {
            return Err(ProjectError::bad_request(format!("{PYPROJECT}: {key} must be a list such as [\"flask>=3\"]")));
        }
        let lines = self.pyproject.texts(key);
        let mut requirements = lines.iter().map(|line| Requirement::parse(line)).collect::<Result<Vec<_>, _>>()?;
        for url in requirements.iter_mut().filter_map(|requirement| requirement.url.as_mut()) {
            // The placeholders of PDM, uv and Hatch.
            let relative = ["file:///${PROJECT_ROOT}", "file://${PROJECT_ROOT}", "${PROJECT_ROOT}", "{root:uri}"]
                .into_iter()
                .find_map(|root| Some(format!(".{}", url.strip_prefix(root)?)));
            *url = to_url(&self.directory, relative.as_deref().unwrap_or(url.as_str()))?;
        }
        Ok(requirements)
    }

    /// The root of the workspace, or else the project itself.
    pub(super) fn root(&self) -> &Path {
        self.workspace.as_deref().unwrap_or(&self.directory)
    }

    fn has(&self, name: &str) -> bool {
        self.directory.join(name).is_file()
    }
}

fn warn_of_unused(unused: &str, used: &str, report: Report<'_>) {
    report(Note::Warning(format!(
        "{unused} is not used, because {used} comes first; keep them in step, or remove one of them"
    )));
}

pub(super) fn refuse_unread(found: &str, remedy: &str) -> ProjectError {
    ProjectError::bad_request(format!(
        "the deploy cannot install from {found}, and the project has no {REQUIREMENTS}; {remedy}. An empty one \
         installs nothing"
    ))
}

/// None if the file does not exist.
pub(super) fn read_text(path: &Path) -> Result<Option<String>, ProjectError> {
    let text = path.is_file().then(|| fs::read(path).and_then(decode_text)).transpose();
    text.map_err(|error| ProjectError::bad_request(format!("{}: {error}", path.display())))
}

/// Empty if the file does not exist.
pub(super) fn read_toml(path: &Path) -> Result<Value, ProjectError> {
    let table = toml::from_str(&read_text(path)?.unwrap_or_default()).map(Value::Table);
    table.map_err(|error| ProjectError::bad_request(format!("{} is invalid: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_files::write_file;

    /// The plan for Python 3.11 as text, or the error.
    fn plan(files: &[(&str, &str)]) -> String {
        let home = tempfile::tempdir().unwrap();
        for (name, text) in files {
            write_file(home.path(), name, text);
        }
        let plan = PythonProject::read(home.path()).and_then(|project| {
            let c_library = crate::package::python::CLibrary::ASSUMED;
            let patch = project.choose_patch(11, None, &drop)?;
            project.plan(&PythonTarget { minor: 11, patch, machine: "x86_64", c_library }, &drop)
        });
        plan.map_or_else(|error| format!("refused: {error}"), |plan| format!("{plan:?}"))
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_with_a_remedy() {
        let poetry = (PYPROJECT, "[tool.poetry.dependencies]\na = '^1'");
        let explicit = "[[tool.poetry.source]]\nname = 'a'\nurl = 'https://a.test'\npriority = 'explicit'";
        let indexes = "source = [{name = 'a', url = 'https://a.test'}, {name = 'b', url = 'https://b.test'}]\n\
                       packages = {c = {index = 'b'}}";
        for (files, remedy) in [
            (&[(poetry::LOCK, ""), (uv::LOCK, "")][..], "delete all but"),
            (&[(pdm::LOCK, ""), (PYPROJECT, "project.dependencies = ['a']")], "it lacks a. Run `pdm lock`"),
            (&[(pdm::LOCK, "package = [{name = 'a', version = '1', path = 'a'}]")], "pdm export"),
            (&[(pdm::LOCK, ""), (PYPROJECT, "tool.pdm.source = [{url = 'https://a.test'}]")], "pdm export"),
            (&[("requirements/base.txt", "a")], "`-r requirements/base.txt`"),
            (&[("environment.yml", "")], "Dockerfile"),
            (&[(PYPROJECT, "project.requires-python = '>=3.12'")], "Set `runtime`"),
            (&[(PYPROJECT, "project.dependencies = 'a'")], "must be a list"),
            (&[(PYPROJECT, "project.dependencies = ['a=1']")], "invalid dependency"),
            (&[(uv::PYLOCK, "requires-python = '>=3.12'")], "Set `runtime`"),
            (&[(PYPROJECT, "[tool.poetry.dependencies]\na = '1 || 3'")], "poetry lock"),
            (&[(PYPROJECT, "[tool.poetry.dependencies]\na = {path = 'absent'}")], "does not exist"),
            (&[(PYPROJECT, explicit)], "poetry lock"),
            (&[poetry, (poetry::LOCK, "metadata.lock-version = '2.1'")], "it lacks a. Run `poetry lock`"),
            (&[poetry, (poetry::LOCK, "metadata.lock-version = '3.0'")], "unknown format"),
            (&[(PIPFILE, indexes)], "pipenv lock"),
            (&[(PIPFILE, "packages.a = '*'"), (pipenv::LOCK, "{}")], "it lacks a. Run `pipenv lock`"),
        ] {
            let result = plan(files);
            assert!(result.starts_with("refused") && result.contains(remedy), "{files:?}: {result}");
        }
    }

    #[test]
    fn requirements_beside_a_lock_need_its_versions() {
        let packages = "package = [{name = 'a-a', version = '1.0'}, {name = 'a-a', version = '2.0'}]";
        for lock in [
            (uv::LOCK, packages),
            (poetry::LOCK, packages),
            (pdm::LOCK, packages),
            (uv::PYLOCK, "packages = [{name = 'a-a', version = '2.0'}]"),
            (pipenv::LOCK, r#"{"default": {"A_a": {"version": "==2.0"}}}"#),
        ] {
            for lines in ["a-a", "A_a>=2", "b\na.a[x]==3.0", "a-a==20", "a-a==2.*", "a-a==${VERSION}"] {
                let result = plan(&[(REQUIREMENTS, lines), lock]);
                assert!(result.contains("Export requirements.txt from the lock"), "{lock:?}, {lines}: {result}");
            }
            for lines in
                ["A_a[x] == 2.0.0 ; os_name == 'posix'", "a-a==v02.0", "--no-index\na-a==2.0 \\\n --hash=sha256:0\nb"]
            {
                let result = plan(&[(REQUIREMENTS, lines), lock]);
                assert!(result.contains(r#"File("requirements.txt")"#), "{lock:?}, {lines}: {result}");
            }
        }
    }

    #[test]
    fn tables_become_requirements() {
        let poetry = "[tool.poetry.dependencies]\npython = '^3.9'\nA_a = {version = '^1.2', extras = ['x']}\n\
                      b = [{version = '1', python = '<3.10'}, {version = '2', python = '>=3.10'}]\n\
                      c = {version = '*', optional = true}\nd = {git = 'https://a.test/d', tag = 'v1'}";
        let pipfile = "[packages]\na = '*'\nb = {version = '>=1', os_name = \"== 'nt'\"}\n[dev-packages]\nc = '*'";
        let for_development = "project.dependencies = ['a']\ntool.uv.sources.b.path = 'b'\ntool.uv.package = false";
        for (files, expected) in [
            (&[(PYPROJECT, poetry)][..], r#"["a-a[x]>=1.2,<2", "b==2", "d @ git+https://a.test/d@v1"]"#),
            (&[(PIPFILE, pipfile)], r#"["a", "b>=1 ; (os_name == 'nt')"]"#),
            (&[(PYPROJECT, for_development)], "needs_uv: None"),
            (&[("setup.py", "setup(install_requires=['a'])")], r#"File("setup.py")"#),
            (&[(REQUIREMENTS, "a"), (PYPROJECT, "["), (uv::LOCK, "")], r#"File("requirements.txt")"#),
            (&[(REQUIREMENTS, "# none"), ("pdm.lock", "")], "steps: []"),
        ] {
            let result = plan(files);
            assert!(result.contains(expected), "{files:?}: {result}");
        }
    }
}
