//! Reads `requirements.txt` and the files that it includes, to learn what the installer will read.

use std::path::Path;

use super::{
    cache::list_archives,
    plan::{InstallPlan, InstallStep, RequirementList, find_local_path},
    project::read_text,
    requirement::{Requirement, to_url},
};
use crate::ProjectError;

pub(super) const REQUIREMENTS: &str = "requirements.txt";

/// Ends a cycle of files that include each other.
const MAX_DEPTH: usize = 16;

const ARCHIVE_ENDINGS: [&str; 3] = [".whl", ".tar.gz", ".zip"];

/// The content of a requirements file, with the included ones.
pub(super) struct RequirementsFile {
    /// Valid in any directory, as long as the installer runs in the project's.
    pub(super) lines: Vec<String>,
    has_editable: bool,
    plan: InstallPlan,
}

impl RequirementsFile {
    pub(super) fn read(project: &Path) -> Result<Self, ProjectError> {
        let mut file = Self { lines: Vec::new(), has_editable: false, plan: InstallPlan::new(REQUIREMENTS) };
        file.include(project, &project.join(REQUIREMENTS), 0)?;
        Ok(file)
    }

    pub(super) fn into_plan(mut self) -> InstallPlan {
        if self.has_editable {
            self.plan.steps.push(InstallStep::new(RequirementList::Lines(self.lines)));
        } else if !self.lines.is_empty() {
            self.plan.steps.push(InstallStep::new(RequirementList::File(REQUIREMENTS)));
        }
        self.plan
    }

    fn include(&mut self, project: &Path, path: &Path, depth: usize) -> Result<(), ProjectError> {
        if depth > MAX_DEPTH {
            return Err(ProjectError::bad_request(format!("{} includes itself; remove that line", path.display())));
        }
        let folder = path.parent().unwrap_or(project);
        self.plan.inputs.push(path.to_owned());
        for line in logical_lines(&read_text(path)?.unwrap_or_default()) {
            let local = |short, long| find_local_path(folder, option_value(&line, short, long)?);
            if let Some(included) = local("-r", "--requirement") {
                self.include(project, &included, depth + 1)?;
            } else if let Some(constraints) = local("-c", "--constraint") {
                let count = self.lines.len();
                self.include(project, &constraints, depth + 1)?;
                self.lines.truncate(count);
                self.lines.push(format!("--constraint {}", to_url(folder, &constraints.to_string_lossy())?));
            } else if let Some(links) = local("-f", "--find-links") {
                self.plan.inputs.extend(list_archives(&links));
                self.lines.push(format!("--find-links {}", to_url(folder, &links.to_string_lossy())?));
            } else {
                self.add_line(project, &line);
            }
        }
        Ok(())
    }

    fn add_line(&mut self, project: &Path, line: &str) {
        let editable = option_value(line, "-e", "--editable");
        // An editable package is only a link to this machine. Without `./`, a folder would name a package of the index.
        let line = match editable {
            Some(location) if location.starts_with(['.', '/']) || location.contains([':', '@']) => location.to_owned(),
            Some(folder) => format!("./{folder}"),
            None => line.to_owned(),
        };
        self.has_editable |= editable.is_some();

        let location = line.split(';').next().and_then(|rest| rest.split(" --").next()).unwrap_or_default().trim();
        let is_path = location.starts_with('.')
            || location.contains('/')
            || ARCHIVE_ENDINGS.iter().any(|ending| location.ends_with(ending));
        let is_remote_list = ["-r", "--requirement", "-c", "--constraint"].iter().any(|flag| line.starts_with(flag));
        if is_remote_list || line.contains("${") {
            self.plan.has_unknown_inputs = true;
        }
        if let Some(url) = Requirement::read_known_parts(location).url {
            self.plan.add_source(project, &url);
        } else if is_path && !line.starts_with('-') {
            self.plan.add_source(project, location);
        }
        self.lines.push(line);
    }
}

/// Without comments and empty lines, and with continued lines joined.
fn logical_lines(text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut current = String::new();
    for line in text.lines().chain([""]) {
        let starts_comment = |at: &usize| *at == 0 || line[..*at].ends_with(char::is_whitespace);
        let line = &line[..line.match_indices('#').map(|(at, _)| at).find(starts_comment).unwrap_or(line.len())];
        current += line.trim_end_matches('\\');
        if !line.ends_with('\\') {
            lines.push(std::mem::take(&mut current).trim().to_owned());
        }
    }
    lines.retain(|line| !line.is_empty());
    lines
}

/// The value in `-r FILE`, `-rFILE`, `--requirement FILE` or `--requirement=FILE`.
fn option_value<'a>(line: &'a str, short: &str, long: &str) -> Option<&'a str> {
    let value = line.strip_prefix(long).or_else(|| line.strip_prefix(short))?;
    Some(value.trim_start_matches('=').trim().trim_matches(['"', '\'']))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn included_files_and_local_sources_are_inputs_and_nothing_stays_editable() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path().canonicalize().unwrap();
        for folder in ["lists", "shared", "libs/other"] {
            fs::create_dir_all(root.join(folder)).unwrap();
        }
        fs::write(root.join(REQUIREMENTS), "# all\r\n\r\n-rlists/base.txt # comment\r\n--editable=shared\r\n").unwrap();
        fs::write(root.join("lists/base.txt"), "-c pins.txt\na==1 \\\n --hash=sha256:0\nlibs/other[x]").unwrap();
        fs::write(root.join("lists/pins.txt"), "b==2").unwrap();

        let file = RequirementsFile::read(&root).unwrap();
        assert_eq!(file.lines[1..], ["a==1  --hash=sha256:0", "libs/other[x]", "./shared"]);
        let inputs = [REQUIREMENTS, "lists/base.txt", "lists/pins.txt", "libs/other", "shared"];
        assert_eq!(file.plan.inputs, inputs.map(|name| root.join(name)));

        fs::write(root.join("lists/base.txt"), "-r ../requirements.txt").unwrap();
        assert!(RequirementsFile::read(&root).err().unwrap().to_string().contains("includes itself"));
    }
}
