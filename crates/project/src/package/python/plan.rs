//! What is to be installed for a project, in terms that uv and pip share.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use url::Url;

use super::requirement::Requirement;
use crate::ProjectError;

/// The runs of an installer, and what their result depends on.
#[derive(Debug, Default)]
pub(super) struct InstallPlan {
    /// The file that decides.
    pub(super) origin: &'static str,
    pub(super) steps: Vec<InstallStep>,
    /// The files and directories that the installer reads.
    pub(super) inputs: Vec<PathBuf>,
    /// Whether it also reads variables or remote lists, so that the result cannot be cached.
    pub(super) has_unknown_inputs: bool,
    /// Whether a wheel has to be built from a directory, a repository or an archive.
    pub(super) builds_sources: bool,
    /// What pip cannot read, if anything.
    pub(super) needs_uv: Option<String>,
    pub(super) lock_tool: Option<LockTool>,
    /// If the installer chooses from a lock: the packages that have exactly one version there.
    pub(super) locked_names: Option<BTreeSet<String>>,
    /// Packages that must not come from an index, each with the setting that says so.
    pub(super) own_sources: BTreeMap<String, &'static str>,
}

/// One run of the installer.
#[derive(Debug)]
pub(super) struct InstallStep {
    pub(super) list: RequirementList,
    pub(super) constraints: Vec<String>,
    /// Whether the list has the indirect dependencies too, so that nothing may be added.
    pub(super) is_complete: bool,
    /// Replaces the installer's default.
    pub(super) index: Option<String>,
}

#[derive(Debug)]
pub(super) enum RequirementList {
    /// A file of the project, which the installer reads itself.
    File(&'static str),
    Lines(Vec<String>),
    /// A lock in the format of PEP 751, with absolute paths.
    Pylock(String),
}

/// A tool whose lock is read without it.
#[derive(Debug, Clone, Copy)]
pub(super) enum LockTool {
    Poetry,
    Pipenv,
    Pdm,
}

impl LockTool {
    pub(super) const fn program(self) -> &'static str {
        match self {
            Self::Poetry => "poetry",
            Self::Pipenv => "pipenv",
            Self::Pdm => "pdm",
        }
    }
}

impl InstallStep {
    pub(super) const fn new(list: RequirementList) -> Self {
        Self { list, constraints: Vec::new(), is_complete: false, index: None }
    }
}

impl InstallPlan {
    pub(super) fn new(origin: &'static str) -> Self {
        Self { origin, ..Self::default() }
    }

    /// Lets the installer resolve these requirements.
    pub(super) fn add_unlocked(
        &mut self,
        requirements: &[Requirement],
        constraints: &[Requirement],
        index: Option<String>,
    ) {
        if requirements.is_empty() {
            return;
        }
        let list = RequirementList::Lines(self.record_lines(requirements));
        let constraints = self.record_lines(constraints);
        self.steps.push(InstallStep { constraints, index, ..InstallStep::new(list) });
    }

    /// Lets the installer find out which packages of a lock are needed. Only those with one version may be among them.
    pub(super) fn add_constrained(&mut self, declared: &[Requirement], locked: &[Requirement], index: Option<String>) {
        let mut constraints = Vec::new();
        for entry in locked {
            let is_ambiguous =
                locked.iter().any(|other| other.name == entry.name && other.to_line() != entry.to_line());
            if !is_ambiguous {
                constraints.push(entry.clone());
            }
        }
        // The lock has the commit, where the project may name a branch.
        let mut declared = declared.to_vec();
        for requirement in &mut declared {
            if constraints.iter().any(|entry| entry.name == requirement.name && entry.url.is_some()) {
                requirement.url = None;
            }
        }
        self.locked_names = Some(constraints.iter().map(|entry| entry.name.clone()).collect());
        self.add_unlocked(&declared, &constraints, index);
    }

    /// Installs exactly `locked`. What the project declares becomes constraints, so that an outdated lock fails.
    pub(super) fn add_locked(
        &mut self,
        declared: &[Requirement],
        locked: Vec<Requirement>,
    ) -> Result<(), ProjectError> {
        self.refuse_unlocked(declared, &locked)?;
        let versioned = declared.iter().filter(|it| it.url.is_none() && !it.specifier.is_empty());
        let constraints: Vec<_> =
            versioned.map(|it| Requirement { extras: Vec::new(), ..it.clone() }.to_line()).collect();

        // An installer has one index for all packages of a run, and pip wants hashes for all of them or for none.
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for requirement in locked {
            let has_hash = requirement.to_line().contains(" --hash=");
            groups.entry((requirement.index.clone(), has_hash)).or_default().push(requirement);
        }
        for ((index, _), group) in groups {
            let list = RequirementList::Lines(self.record_lines(&group));
            self.steps.push(InstallStep { list, constraints: constraints.clone(), is_complete: true, index });
        }
        Ok(())
    }

    /// Fails if the lock lacks a package that the project needs on every platform.
    pub(super) fn refuse_unlocked(&self, declared: &[Requirement], locked: &[Requirement]) -> Result<(), ProjectError> {
        let is_locked = |name: &str| locked.iter().any(|entry| entry.name == name);
        if let Some(missing) = declared.iter().find(|it| it.markers.is_empty() && !is_locked(&it.name)) {
            return Err(self.refuse_outdated(&format!("it lacks {}", missing.name)));
        }
        Ok(())
    }

    pub(super) fn refuse_outdated(&self, reason: &str) -> ProjectError {
        let program = self.lock_tool.map_or("uv", LockTool::program);
        ProjectError::bad_request(format!("{} is out of date: {reason}. Run `{program} lock`", self.origin))
    }

    /// Records a path or URL from which a package is installed.
    pub(super) fn add_source(&mut self, directory: &Path, location: &str) {
        let location = location.split(['#', '[']).next().unwrap_or_default().trim();
        self.builds_sources |= !location.ends_with(".whl");
        self.inputs.extend(find_local_path(directory, location));
    }

    /// Returns the lines, and records their sources.
    fn record_lines(&mut self, requirements: &[Requirement]) -> Vec<String> {
        for url in requirements.iter().filter_map(|requirement| requirement.url.as_deref()) {
            self.add_source(Path::new("/"), url);
        }
        requirements.iter().map(Requirement::to_line).collect()
    }
}

/// The canonical path for a path or a `file:` URL, if it exists.
pub(super) fn find_local_path(directory: &Path, location: &str) -> Option<PathBuf> {
    let path = match Url::parse(location) {
        Ok(url) if url.scheme() == "file" => url.to_file_path().ok()?,
        Ok(_) => return None,
        Err(_) => directory.join(location),
    };
    path.canonicalize().ok()
}
