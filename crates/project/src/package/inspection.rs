//! Looks into code whose files the deploy does not choose: zips, the imports of scripts, and build contexts.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use onrush_assets::credentials::{self, DEPENDENCIES};
use onrush_types::decode_text;
use zip::ZipArchive;

use crate::{
    Note, Report,
    artifact::{ArtifactContent, LocalArtifact},
};

/// Warns of packaged files that may hold credentials. Every one is named.
pub(super) fn warn_of_credentials(subject: impl std::fmt::Display, names: &[String], remedy: &str, report: Report<'_>) {
    if !names.is_empty() {
        report(Note::Warning(format!("{subject}: {}: {}. {remedy}", credentials::WARNING, names.join(", "))));
    }
}

/// The files of a zip that may hold credentials. Nodes report a damaged zip.
pub(super) fn find_credentials_in_zip(artifact: &LocalArtifact) -> Vec<String> {
    artifact.open().map(credentials::find_in_zip).unwrap_or_default()
}

/// Warns of credentials among the files of a bundle.
pub(crate) fn check_imports(script: &Path, files: &[PathBuf], report: Report<'_>) {
    let names = files.iter().map(|file| (relative_to_current(file), file));
    let found = names.filter(|(name, file)| credentials::classify_file(name, file).is_some());
    let found: Vec<_> = found.map(|(name, _)| name.display().to_string()).collect();
    warn_of_credentials(script.display(), &found, "Use `secrets` instead of importing them", report);
}

/// Warns of credentials that a Dockerfile can copy into its image.
pub fn check_build_context(dockerfile: &Path, context: &Path, report: Report<'_>) {
    let remedy = "The Dockerfile can copy them into the image, unless .dockerignore lists them";
    warn_of_credentials(context.display(), &find_credentials_in_context(dockerfile, context), remedy, report);
}

fn find_credentials_in_context(dockerfile: &Path, context: &Path) -> Vec<String> {
    let rules = read_dockerignore(dockerfile, context);
    let mut walk = ignore::WalkBuilder::new(context);
    walk.standard_filters(false).sort_by_file_name(Ord::cmp).filter_entry(|entry| entry.file_name() != ".git");
    let mut found = Vec::new();
    for entry in walk.build().flatten() {
        let Ok(name) = entry.path().strip_prefix(context) else { continue };
        if entry.file_type().is_some_and(|kind| kind.is_file())
            && !rules.matched_path_or_any_parents(name, false).is_ignore()
            && credentials::classify_file(name, entry.path()).is_some()
        {
            found.push(name.display().to_string());
        }
    }
    found
}

/// Unlike those of `.gitignore`, its patterns all start at the root.
fn read_dockerignore(dockerfile: &Path, context: &Path) -> Gitignore {
    let own = PathBuf::from(format!("{}.dockerignore", dockerfile.display()));
    let candidates = [own, context.join(".dockerignore"), context.join(".containerignore")];
    let text = candidates.iter().find_map(|path| fs::read(path).and_then(decode_text).ok()).unwrap_or_default();
    let mut builder = GitignoreBuilder::new(".");
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (negation, pattern) = line.strip_prefix('!').map_or(("", line), |pattern| ("!", pattern));
        // The engine reports invalid lines.
        builder.add_line(None, &format!("{negation}/{}", pattern.trim_start_matches("./").trim_matches('/'))).ok();
    }
    builder.build().unwrap_or_else(|_| Gitignore::empty())
}

fn relative_to_current(path: &Path) -> &Path {
    std::env::current_dir().ok().and_then(|current| path.strip_prefix(current).ok()).unwrap_or(path)
}

/// The files of a package or a bundle. Installed dependencies are counted by folder.
pub fn list_files(artifact: &LocalArtifact) -> Vec<String> {
    let mut names = read_names(artifact);
    names.extend(artifact.sources.iter().map(|path| relative_to_current(path).display().to_string()));

    let mut listed = Vec::new();
    let mut counts = BTreeMap::<String, usize>::new();
    for name in names {
        let is_dependencies = |folder: &&Path| DEPENDENCIES.iter().any(|known| folder.ends_with(known));
        match Path::new(&name).ancestors().skip(1).filter(is_dependencies).last() {
            Some(folder) => *counts.entry(folder.display().to_string()).or_default() += 1,
            None => listed.push(name),
        }
    }
    listed.extend(counts.iter().map(|(folder, count)| format!("{folder}/ (files: {count})")));
    listed
}

/// The Python packages in a zip of dependencies, as `NAME VERSION`.
pub fn list_distributions(artifact: &LocalArtifact) -> Vec<String> {
    let names = read_names(artifact);
    let folders =
        names.iter().filter_map(|name| name.strip_prefix("site-packages/")?.strip_suffix(".dist-info/METADATA"));
    folders.filter(|folder| !folder.contains('/')).map(|folder| folder.replacen('-', " ", 1)).collect()
}

/// Empty for code that is not a zip.
fn read_names(artifact: &LocalArtifact) -> Vec<String> {
    match &artifact.content {
        ArtifactContent::Memory(_) => return artifact.parts.iter().flat_map(read_names).collect(),
        ArtifactContent::Package(zip) => return zip.names().map(str::to_owned).collect(),
        ArtifactContent::File(_) => {}
    }
    let Some(mut zip) = artifact.open().ok().and_then(|bytes| ZipArchive::new(bytes).ok()) else { return Vec::new() };
    let names = (0..zip.len()).filter_map(|index| Some(zip.by_index_raw(index).ok()?.name().ok()?.into_owned()));
    names.filter(|name| !name.ends_with('/')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_in_a_build_context_are_found_unless_dockerignore_lists_them() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path();
        for folder in ["config", "private"] {
            fs::create_dir(root.join(folder)).unwrap();
        }
        for name in ["a.env", "b.env", "config/c.env", "private/.npmrc", "app.py"] {
            fs::write(root.join(name), "").unwrap();
        }
        fs::write(root.join(".dockerignore"), "*.env\r\n\r\n!b.env\r\n./private/\r\n").unwrap();
        assert_eq!(find_credentials_in_context(&root.join("Dockerfile"), root), ["b.env", "config/c.env"]);
    }
}
