//! Refuses a package that would lack a web file which its build has written, because Git ignores that file.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use onrush_assets::credentials::DEPENDENCIES;

use super::{
    Exclusion, IgnoreRules,
    assets::{is_for_browsers, rule_for},
    file_stamp::FileStamp,
};
use crate::{ProjectError, join_names};

/// A folder with one of these is a virtual environment or a cache, such as Cargo's `target`.
const TOOL_MARKERS: [&str; 2] = ["pyvenv.cfg", "CACHEDIR.TAG"];

/// The scripts, pages, styles and pictures that only Git's rules leave out of a package.
pub struct IgnoredOutput {
    root: PathBuf,
    deployed_apart: Vec<PathBuf>,
    /// Each with the entry that Git's rule matches: the file itself, or a folder above it.
    files: BTreeMap<PathBuf, (FileStamp, PathBuf)>,
}

impl IgnoredOutput {
    /// Incomplete if `source` cannot be read, which the deploy reports. `deployed_apart` are the other sources and the
    /// static files of the project.
    pub fn list(source: &Path, deployed_apart: Vec<PathBuf>) -> Self {
        let root = source.canonicalize().unwrap_or_default();
        let mut listing = Self { root: root.clone(), deployed_apart, files: BTreeMap::new() };
        listing.add_folder(&root, &mut IgnoreRules::default(), None).ok();
        let apart = listing.deployed_apart.iter().filter_map(|path| path.canonicalize().ok());
        let apart: Vec<_> = apart.filter(|path| !root.starts_with(path)).collect();
        listing.files.retain(|file, _| !apart.iter().any(|path| file.starts_with(path)));
        listing
    }

    fn add_folder(&mut self, folder: &Path, rules: &mut IgnoreRules, ignored: Option<&Path>) -> io::Result<()> {
        rules.enter(folder)?;
        for entry in fs::read_dir(folder)?.flatten() {
            let (path, name) = (entry.path(), entry.file_name());
            if name.as_encoded_bytes().starts_with(b".") || DEPENDENCIES.iter().any(|folder| name == *folder) {
                continue;
            }
            let Ok(metadata) = entry.metadata() else { continue };
            let ignored = match rules.exclusion(&path, metadata.is_dir()) {
                Some(Exclusion::Intended | Exclusion::Credentials) => continue,
                Some(Exclusion::Gitignore) => ignored.or(Some(&path)),
                None => ignored,
            };
            if metadata.is_dir() && !TOOL_MARKERS.iter().any(|marker| path.join(marker).is_file()) {
                self.add_folder(&path, rules, ignored)?;
            } else if let Some(ignored) = ignored.filter(|_| metadata.is_file() && is_for_browsers(&path)) {
                self.files.insert(path.clone(), (FileStamp::of(&metadata), ignored.to_owned()));
            }
        }
        rules.leave();
        Ok(())
    }

    /// Compares the source after a build with this list from before it.
    ///
    /// # Errors
    /// The build has written such a file.
    pub fn check_build(self) -> Result<(), ProjectError> {
        let Self { root, files, .. } = Self::list(&self.root, self.deployed_apart);
        let written: Vec<_> = files.iter().filter(|(path, now)| self.files.get(*path) != Some(*now)).collect();
        let Some((_, (_, ignored))) = written.first() else { return Ok(()) };
        let name = |path: &Path| path.strip_prefix(&root).unwrap_or(path).display().to_string();
        let rule = rule_for(&format!("/{}", name(ignored)));
        let names: Vec<_> = written.iter().map(|(path, _)| name(path)).collect();
        Err(ProjectError::bad_request(format!(
            "{}: the package would lack files of its build, because Git ignores them: {}. Add the line !{rule} to \
             .onrushignore in this folder to include one, or {rule} to leave it out",
            root.display(),
            join_names(&names)
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_files::write_file;

    #[test]
    fn a_web_file_of_the_build_must_be_packaged_or_left_out_on_purpose() {
        let home = tempfile::tempdir().unwrap();
        let write = |name: &str| write_file(home.path(), name, "");
        write_file(home.path(), ".gitignore", "dist/\ncoverage\n*.log\n.cache\ntarget\nsite\nnode_modules");
        write("coverage/index.html");
        let build = |written: &[&str]| {
            let before = IgnoredOutput::list(home.path(), vec![home.path().join("site"), home.path().join(".")]);
            written.iter().for_each(|name| write(name));
            before.check_build().map_err(|error| error.to_string())
        };

        build(&["a.log", "a.js", ".cache/a.js", "target/CACHEDIR.TAG", "target/a.wasm", "site/a.css"]).unwrap();
        let refusal = build(&["web/dist/pages/a.js"]).unwrap_err();
        assert!(refusal.contains(": web/dist/pages/a.js. Add the line !/web/dist to"), "{refusal}");
        for (line, written) in [("!/web/dist", "web/dist/b.css"), ("/web/dist", "web/dist/c.css")] {
            write_file(home.path(), ".onrushignore", line);
            build(&[written]).unwrap();
        }
    }
}
