//! Reads a `Procfile`.

use std::path::Path;

use super::project::{Project, contains_any, read_text};

/// Commands that change a database's tables.
const MIGRATIONS: [&str; 3] = ["manage.py migrate", "flask db upgrade", "alembic upgrade"];

const COLLECT: &str = "manage.py collectstatic";

/// The process types of a Procfile that has `web`.
pub(super) struct Procfile {
    pub(super) web: String,
    release: Option<String>,
    /// The names of the other types, such as `worker`.
    others: Vec<String>,
}

impl Procfile {
    pub(super) fn read(directory: &Path) -> Option<Self> {
        let mut procfile = Self { web: String::new(), release: None, others: Vec::new() };
        let text = read_text(&directory.join("Procfile"));
        let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        for (name, command) in lines.filter_map(|line| line.split_once(':')) {
            let command = command.trim().to_owned();
            match &*name.trim().to_ascii_lowercase() {
                "web" => procfile.web = command,
                "release" => procfile.release = Some(command).filter(|command| !command.is_empty()),
                other => procfile.others.push(other.to_owned()),
            }
        }
        (!procfile.web.is_empty()).then_some(procfile)
    }

    /// The name of the program that `web` ends with, without its folder.
    pub(super) fn program(&self) -> &str {
        let last = self.web.rsplit("&&").next().unwrap_or_default();
        let word = last.split_whitespace().find(|word| !word.contains('=') && !matches!(*word, "env" | "exec"));
        word.and_then(|word| word.rsplit('/').next()).unwrap_or_default()
    }

    /// Adds `release` to a project that runs `web`, and names the types that do not run.
    pub(super) fn add_other_types(&self, project: Project) -> Project {
        let is_program = project.find_text("runtime").is_some_and(|runtime| !matches!(runtime, "js" | "static"));
        let project = if is_program { self.add_release(project) } else { project.with_note(self.note_release()) };
        project.with_note(self.note_others())
    }

    /// For a project that does not run `web`.
    pub(super) fn note_other_types(&self, project: Project) -> Project {
        project.with_note(self.note_release()).with_note(self.note_others())
    }

    /// `web` runs at each start of each process, so migrations at its beginning become a part of the release. Static
    /// files are not collected again if the build does that.
    fn add_release(&self, mut project: Project) -> Project {
        let is_collected = project.find_text("build").is_some_and(|build| build.contains(COLLECT));
        let is_built = |step: &str| is_collected && step.contains(COLLECT);
        let release = self.release.as_deref().map(|release| match split_steps(release) {
            steps if steps.iter().any(|step| is_built(step)) => steps,
            _ => vec![release],
        });
        let mut steps: Vec<&str> = release.into_iter().flatten().filter(|step| !is_built(step)).collect();

        let mut command = self.web.as_str();
        while let Some((step, rest)) = split_first_step(command).filter(|_| project.is_python()) {
            if contains_any(step, &MIGRATIONS) {
                steps.push(step);
            } else if !is_built(step) {
                break;
            }
            command = rest;
        }
        if command != self.web {
            let note = "`command` is the Procfile's `web` without the steps that each deploy needs only once";
            project = project.with_new("command", command).with_note(note.to_owned());
        }
        project.with_optional("before-release", (!steps.is_empty()).then(|| steps.join(" && ")))
    }

    fn note_release(&self) -> Option<String> {
        let release = self.release.as_ref()?;
        Some(format!("`release` of the Procfile does not run; a program can have it as `before-release`: {release}"))
    }

    fn note_others(&self) -> Option<String> {
        let why = "processes that serve no calls are not supported. Make such work a function, and start it from a \
                   queue (asynchronous calls) or a [[schedule]]";
        (!self.others.is_empty()).then(|| format!("`{}` of the Procfile does not run: {why}", self.others.join("`, `")))
    }
}

/// The first command of a list with `&&` or `;`, and the others. None unless that command has only plain words.
fn split_first_step(list: &str) -> Option<(&str, &str)> {
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || " ._-/=:".contains(sign);
    let (step, rest) = list.split_at(list.find(|sign| !is_plain(sign))?);
    let rest = rest.strip_prefix("&&").or_else(|| rest.strip_prefix(';'))?.trim();
    (!rest.is_empty()).then(|| (step.trim(), rest))
}

fn split_steps(mut list: &str) -> Vec<&str> {
    let mut steps = Vec::new();
    while let Some((step, rest)) = split_first_step(list) {
        steps.push(step);
        list = rest;
    }
    steps.push(list);
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_and_no_break_spaces_do_not_change_the_commands() {
        let directory = tempfile::tempdir().unwrap();
        for end in ["\n", "\r\n", "\r"] {
            std::fs::write(directory.path().join("Procfile"), format!("web: serve\u{a0}app{end}release: migrate{end}"))
                .unwrap();
            let procfile = Procfile::read(directory.path()).unwrap();
            assert_eq!((procfile.web.as_str(), procfile.release.as_deref()), ("serve app", Some("migrate")));
        }
    }
}
