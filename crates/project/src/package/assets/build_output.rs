//! Refuses a site that would lack a file which its build has written, because Git ignores that file.

use std::{
    collections::{BTreeMap, HashSet},
    fs,
    path::{Path, PathBuf},
};

use super::{
    FolderRefusal, IGNORE_FILE,
    ignore_files::{SiteWalk, rule_for},
};
use crate::{ProjectError, join_names, manifest::AssetFolder, package::file_stamp::FileStamp};

/// What browsers load.
const WEB_EXTENSIONS: [&str; 19] = [
    "avif",
    "css",
    "gif",
    "htm",
    "html",
    "ico",
    "jpeg",
    "jpg",
    "js",
    "mjs",
    "otf",
    "png",
    "svg",
    "ttf",
    "wasm",
    "webmanifest",
    "webp",
    "woff",
    "woff2",
];

/// The files for browsers that only Git's rules leave out of a site. All paths are relative to its folder.
#[derive(Default)]
pub struct IgnoredWebFiles {
    files: BTreeMap<PathBuf, FileStamp>,
    published: HashSet<PathBuf>,
}

impl IgnoredWebFiles {
    /// Empty if the folder cannot be read, which the deploy reports. `code` is the function's own source.
    pub fn list(folder: &AssetFolder, code: Option<&Path>) -> Self {
        let Ok(root) = folder.directory.canonicalize() else { return Self::default() };
        let Some(walk) = SiteWalk::new(&root, &folder.project).ok().filter(SiteWalk::uses_git_rules) else {
            return Self::default();
        };
        let relative = |entry: &ignore::DirEntry| entry.path().strip_prefix(&root).ok().map(Path::to_owned);
        let published: HashSet<_> = walk.entries().flatten().filter_map(|entry| relative(&entry)).collect();

        let code = code.and_then(|code| code.canonicalize().ok());
        let files = walk.entries_without_git_rules().filter_map(|entry| {
            let path = relative(&entry).filter(|path| is_for_browsers(path) && !published.contains(path))?;
            let metadata = entry.metadata().ok().filter(fs::Metadata::is_file)?;
            (!code.as_ref().is_some_and(|code| entry.path().starts_with(code)))
                .then(|| (path, FileStamp::of(&metadata)))
        });
        Self { files: files.collect(), published }
    }

    /// Compares the folder after a build with this list from before it.
    ///
    /// # Errors
    /// The build has written such a file. A build may skip a file that is up to date, so one that a published page
    /// names counts too.
    pub fn check_build(&self, folder: &AssetFolder, code: Option<&Path>) -> Result<(), ProjectError> {
        let Self { files, published } = Self::list(folder, code);
        let (mut missing, mut unchanged): (Vec<_>, Vec<_>) =
            files.keys().partition(|path| self.files.get(*path) != files.get(*path));
        for page in published.iter().filter(|path| path.extension().is_some_and(|extension| extension == "html")) {
            if unchanged.is_empty() {
                break;
            }
            let text = fs::read_to_string(folder.directory.join(page)).unwrap_or_default();
            missing.extend(unchanged.extract_if(.., |path| is_named_in(&text, path)));
        }

        let Some(first) = missing.first() else { return Ok(()) };
        // A rule cannot include a file below a folder that is left out.
        let hidden = first.ancestors().filter(|path| !path.as_os_str().is_empty() && !published.contains(*path));
        let rule = rule_for(&format!("/{}", hidden.last().unwrap_or(first).display()));
        let names: Vec<_> = missing.iter().map(|path| path.display().to_string()).collect();
        let why = format!(
            "the site would lack files of its build, because Git ignores them: {}. Add the line !{rule} to \
             {IGNORE_FILE} in this folder to publish one, or {rule} to leave it out",
            join_names(&names)
        );
        Err(FolderRefusal::from(why).into_error(&folder.directory))
    }
}

pub(in crate::package) fn is_for_browsers(path: &Path) -> bool {
    path.extension().is_some_and(|extension| WEB_EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)))
}

/// Whether an attribute of the page starts with the path.
fn is_named_in(page: &str, path: &Path) -> bool {
    let path = path.to_string_lossy();
    page.match_indices(&*path).any(|(at, _)| page[..at].trim_end_matches(['.', '/']).ends_with(['"', '\'', '=']))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_files::write_file;

    #[test]
    fn a_web_file_of_the_build_must_be_published_or_left_out_on_purpose() {
        let home = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| write_file(home.path(), name, text);
        write("onrush.toml", "");
        write(".gitignore", "dist/\ncoverage\n*.log\nnode_modules");
        write("coverage/index.html", "");
        write("index.html", "<link href=\"/dist/a.css\">");
        let folder = AssetFolder::new(home.path().to_owned());
        let build = |written: &[&str]| {
            let before = IgnoredWebFiles::list(&folder, None);
            written.iter().for_each(|name| write(name, ""));
            before.check_build(&folder, None).map_err(|error| error.to_string())
        };

        build(&["build.log", "a.css", "tools/node_modules/a/b.js"]).unwrap();
        for written in [&["dist/a.css"][..], &[]] {
            let refusal = build(written).unwrap_err();
            assert!(
                refusal.contains(": dist/a.css. Add the line !/dist to") && refusal.contains("or /dist"),
                "{refusal}"
            );
        }
        for (line, written) in [("!/dist", "dist/b.css"), ("/dist", "dist/c.css")] {
            write(IGNORE_FILE, line);
            build(&[written]).unwrap();
        }
    }
}
