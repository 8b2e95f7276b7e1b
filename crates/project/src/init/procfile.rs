//! Reads a `Procfile`.

use std::path::Path;

use super::project::read_text;

/// The process types of a Procfile that has `web`.
pub(super) struct Procfile {
    pub(super) web: String,
    /// Such as `worker` and `release`.
    others: Vec<String>,
}

impl Procfile {
    pub(super) fn read(directory: &Path) -> Option<Self> {
        let text = read_text(&directory.join("Procfile"));
        let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        let types = lines.filter_map(|line| line.split_once(':')).map(|(name, command)| (name.trim(), command.trim()));
        let (web, others): (Vec<_>, Vec<_>) = types.partition(|(name, _)| name.eq_ignore_ascii_case("web"));
        let (_, web) = web.last().filter(|(_, command)| !command.is_empty())?;
        Some(Self { web: (*web).to_owned(), others: others.into_iter().map(|(name, _)| name.to_owned()).collect() })
    }

    /// The name of the program that `web` ends with, without its folder.
    pub(super) fn program(&self) -> &str {
        let last = self.web.rsplit("&&").next().unwrap_or_default();
        let word = last.split_whitespace().find(|word| !word.contains('=') && !matches!(*word, "env" | "exec"));
        word.and_then(|word| word.rsplit('/').next()).unwrap_or_default()
    }

    pub(super) fn note_others(&self) -> Option<String> {
        (!self.others.is_empty()).then(|| format!("only `web` of the Procfile runs, not: {}", self.others.join(", ")))
    }
}
