//! The archive of a function's static files. Everything in it becomes public, so files that belong to tools stay out.

use std::{
    collections::HashSet,
    fs, io,
    path::{Component, Path, PathBuf},
};

use ignore::{DirEntry, WalkBuilder};
use onrush_assets::{MAX_FILES, MAX_SITE_BYTES, NotFound, SiteOptions, SiteSource, SourceFile};
use onrush_types::{Code, decode_text};

use super::credentials::{self, CredentialPolicy};
use crate::{artifact::LocalArtifact, error::CliError, manifest::AssetFolder, output, progress::ProgressReporter};

/// Lists further files that are left out, in the syntax of `.gitignore`.
const IGNORE_FILE: &str = ".assetsignore";

/// Settings of platforms, which are left out in every folder.
const MANIFESTS: [&str; 5] = ["onrush.toml", "spin.toml", "wrangler.json", "wrangler.jsonc", "wrangler.toml"];

/// What is left out at the top of the folder: the rules, and what belongs to a project that publishes its own folder.
const UNPUBLISHED: [&str; 5] = ["_headers", "_redirects", "_routes.json", "_worker.js", "node_modules"];

/// Code that a server would run. As a file, it would be published with its passwords.
const SERVER_EXTENSIONS: [&str; 6] = ["asp", "aspx", "cgi", "jsp", "php", "phtml"];

/// Maximum size of `_headers` and of `_redirects`.
const MAX_RULE_FILE_BYTES: u64 = 1 << 20;

/// How many files a message names.
const NAMED_FILES: usize = 10;

/// Sites with fewer files are packed too quickly for a report of progress.
const REPORTED_FILES: usize = 5_000;

/// An archive, with the paths of its files.
#[derive(Debug, Clone)]
pub(crate) struct LocalSite {
    pub(crate) archive: LocalArtifact,
    pub(crate) paths: Vec<String>,
}

/// Packs a folder. `code` is the function's own source, which is never published.
///
/// # Errors
/// The folder is missing, empty or too large, or has an invalid name, link or rule. The message names it.
pub(crate) fn read(
    folder: &AssetFolder,
    code: Option<&Path>,
    progress: &ProgressReporter,
) -> Result<LocalSite, CliError> {
    let shown = folder.directory.display();
    let in_folder = |code, why: String| CliError::new(code, format!("assets: {shown}: {why}"));
    let listing =
        FolderListing::read(&folder.directory, code).map_err(|refusal| in_folder(refusal.code, refusal.reason))?;
    listing.check_options(&folder.options, code.is_some()).map_err(|why| in_folder(Code::BadRequest, why))?;
    listing.print_notes(&folder.directory);

    let read_rules = |name| read_rule_file(&folder.directory, name).map_err(|why| in_folder(Code::BadRequest, why));
    let paths: Vec<_> = listing.files.iter().map(|file| file.path.clone()).collect();
    let source = SiteSource {
        options: folder.options.clone(),
        headers: read_rules("_headers")?,
        redirects: read_rules("_redirects")?,
        files: listing.files,
    };
    let packed = onrush_assets::pack(source, |done| {
        if paths.len() >= REPORTED_FILES {
            progress.start_part(format!("{shown}: compressing, {done} of {} files", paths.len()));
        }
    });
    let bytes = packed.map_err(|error| in_folder(Code::BadRequest, error.to_string()))?;
    Ok(LocalSite { archive: LocalArtifact::new(&folder.directory, bytes)?, paths })
}

/// Empty if the file does not exist.
fn read_rule_file(directory: &Path, name: &str) -> Result<String, String> {
    let path = directory.join(name);
    match fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Ok(metadata) if !metadata.is_file() || metadata.len() > MAX_RULE_FILE_BYTES => {
            Err(format!("{name} is not a file of at most {}", output::format_bytes(MAX_RULE_FILE_BYTES)))
        }
        _ => fs::read(&path).and_then(decode_text).map_err(|error| format!("{name}: {error}")),
    }
}

/// Why a folder cannot be published.
struct FolderRefusal {
    code: Code,
    reason: String,
}

impl From<String> for FolderRefusal {
    fn from(reason: String) -> Self {
        Self { code: Code::BadRequest, reason }
    }
}

/// The files of a folder that are published.
#[derive(Default)]
struct FolderListing {
    /// Without links.
    root: PathBuf,
    /// The function's source, without links.
    code: Option<PathBuf>,
    files: Vec<SourceFile>,
    bytes: u64,
    left_out: Vec<String>,
    suspicious: Vec<String>,
}

impl FolderListing {
    fn read(directory: &Path, code: Option<&Path>) -> Result<Self, FolderRefusal> {
        let root = directory.canonicalize().ok().filter(|root| root.is_dir()).ok_or_else(|| {
            "there is no such folder. Check the path; if a command creates it, set `build` and run `onrush up`"
                .to_owned()
        })?;
        let code = code.and_then(|code| code.canonicalize().ok());
        if code.as_ref() == Some(&root) {
            let why = "it contains the function's code, which would become public; name a folder such as public";
            return Err(why.to_owned().into());
        }

        let mut walk = WalkBuilder::new(&root);
        walk.standard_filters(false).add_custom_ignore_filename(IGNORE_FILE).follow_links(true);
        let top = root.clone();
        walk.sort_by_file_name(Ord::cmp)
            .filter_entry(move |entry| entry.path().strip_prefix(&top).is_ok_and(is_published));
        let mut listing = Self { root, code, ..Self::default() };
        for entry in walk.build().skip(1) {
            listing.add(&entry.map_err(|error| format!("{error}; remove it, or list it in {IGNORE_FILE}"))?)?;
        }
        if listing.files.is_empty() {
            return Err("the folder has no files to serve. Has the build run?".to_owned().into());
        }
        listing.check_links()?;
        Ok(listing)
    }

    /// Refuses a link to a file that is not published under its own name.
    fn check_links(&self) -> Result<(), String> {
        let own_locations: HashSet<_> = self.files.iter().map(|file| self.root.join(&file.path[1..])).collect();
        match self.files.iter().find(|file| !own_locations.contains(&file.location)) {
            Some(link) => Err(format!("{} is a link to a file that {IGNORE_FILE} lists; remove it", link.path)),
            None => Ok(()),
        }
    }

    fn add(&mut self, entry: &DirEntry) -> Result<(), FolderRefusal> {
        let relative = entry.path().strip_prefix(&self.root).unwrap_or(entry.path());
        let refuse = |why: &str| format!("{relative:?} {why}; remove it, or list it in {IGNORE_FILE}").into();
        let name = relative.to_str().filter(|name| !name.contains(|sign: char| sign.is_control() || sign == '\\'));
        let name = name.ok_or_else(|| refuse("has a backslash, a control character or invalid UTF-8 in its name"))?;
        let location = entry.path().canonicalize().map_err(|error| refuse(&format!("cannot be read: {error}")))?;
        let Some(target) = location.strip_prefix(&self.root).ok().filter(|target| is_published(target)) else {
            return Err(refuse("is a link that leaves the published files"));
        };
        let metadata = fs::metadata(&location).map_err(|error| refuse(&format!("cannot be read: {error}")))?;
        let is_code = self.code.as_ref() == Some(&location);
        if is_code && (metadata.is_dir() || entry.depth() > 1) {
            let why =
                format!("{name} is the function's code, which would become public: list its folder in {IGNORE_FILE}");
            return Err(why.into());
        }
        if is_code || metadata.is_dir() {
            return Ok(());
        }
        if !metadata.is_file() {
            return Err(refuse("is not a regular file"));
        }
        if ["_headers", "_redirects"].contains(&name.to_ascii_lowercase().trim_end_matches(".txt")) {
            return Err(format!("{name} would be published, not applied: name it `_headers` or `_redirects`").into());
        }
        let extension = target.extension().unwrap_or_default().to_ascii_lowercase();
        if SERVER_EXTENSIONS.iter().any(|known| extension == *known) {
            return Err(refuse("is code for a server, and would be published as text"));
        }

        match credentials::classify_file(target, &location) {
            Some(CredentialPolicy::LeaveOut) => {
                self.left_out.push(name.to_owned());
                return Ok(());
            }
            Some(CredentialPolicy::Warn) => self.suspicious.push(name.to_owned()),
            None => {}
        }
        self.bytes += metadata.len();
        self.files.push(SourceFile { path: format!("/{name}"), location });
        self.check_size(name)
    }

    fn check_size(&self, last_file: &str) -> Result<(), FolderRefusal> {
        let excess = if self.bytes > MAX_SITE_BYTES {
            format!("with {last_file}, the files have more than {}", output::format_bytes(MAX_SITE_BYTES))
        } else if self.files.len() > MAX_FILES {
            format!("it has more than {MAX_FILES} files")
        } else {
            return Ok(());
        };
        let why = format!("{excess}, which is the limit. Store large collections as objects: `onrush object put`");
        Err(FolderRefusal { code: Code::TooLarge, reason: why })
    }

    fn check_options(&self, options: &SiteOptions, has_code: bool) -> Result<(), String> {
        let paths = || self.files.iter().map(|file| file.path.as_str());
        let missing = match options.not_found {
            Some(NotFound::SinglePageApplication) if !paths().any(|path| path == "/index.html") => "index.html",
            Some(NotFound::Page) if !paths().any(|path| path.ends_with("/404.html")) => "404.html",
            _ if !has_code && !options.function_first.is_empty() => {
                return Err("`function-first` needs a function with code: add `source`".to_owned());
            }
            _ => return Ok(()),
        };
        Err(format!("`not-found` needs the file {missing}"))
    }

    fn print_notes(&self, directory: &Path) {
        let shown = directory.display();
        if self.code.is_none() && fs::metadata(directory.join("_worker.js")).is_ok() {
            output::print_note(format_args!("warning: {shown}: _worker.js does not run unless `source` names it"));
        }
        if !self.left_out.is_empty() {
            let names = name_some(&self.left_out);
            output::print_note(format_args!("note: {shown}: not published, as they may have credentials: {names}"));
        }
        if !self.suspicious.is_empty() {
            output::print_note(format_args!(
                "warning: {shown}: may have credentials, and become public: {}. List them in {IGNORE_FILE}",
                self.suspicious.join(", ")
            ));
        }
    }
}

/// Whether a path within the folder may be published, by its names alone.
fn is_published(path: &Path) -> bool {
    path.components().map(Component::as_os_str).enumerate().all(|(depth, name)| {
        let name = name.to_string_lossy();
        let is_hidden = name.starts_with('.') && name != ".well-known";
        let is_manifest = MANIFESTS.iter().any(|manifest| manifest.eq_ignore_ascii_case(&name));
        !(is_hidden || is_manifest || (depth == 0 && UNPUBLISHED.contains(&&*name)))
    })
}

fn name_some(names: &[String]) -> String {
    let listed = names[..names.len().min(NAMED_FILES)].join(", ");
    if names.len() > NAMED_FILES { format!("{listed} and {} more", names.len() - NAMED_FILES) } else { listed }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::args::OutputFormat;

    fn folder_with(files: &[&str]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for file in files {
            let path = folder.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "text").unwrap();
        }
        folder
    }

    fn publish(folder: &Path, code: Option<&Path>) -> Result<Vec<String>, String> {
        let site = read(&AssetFolder::new(folder.to_owned()), code, &ProgressReporter::new(OutputFormat::Json));
        site.map(|site| site.paths).map_err(|error| format!("{error:?}"))
    }

    #[test]
    fn files_of_tools_and_the_functions_source_are_not_published() {
        let hidden = [".dev.vars", ".git/config", "a/.b", "a/onrush.toml", "node_modules/x.js", "production.env"];
        let folder = folder_with(&[&hidden[..], &["draft.md", "worker.ts", ".well-known/x", "a/ü ?.txt"]].concat());
        fs::write(folder.path().join(IGNORE_FILE), "*.md\r\n").unwrap();
        symlink(".well-known/x", folder.path().join("link")).unwrap();
        let paths = publish(folder.path(), Some(&folder.path().join("worker.ts"))).unwrap();
        assert_eq!(paths, ["/.well-known/x", "/a/ü ?.txt", "/link"]);
    }

    #[test]
    fn what_cannot_be_published_is_named() {
        let refusal = |change: &dyn Fn(&Path)| {
            let folder = folder_with(&["index.html", ".env"]);
            change(folder.path());
            publish(folder.path(), None).unwrap_err()
        };
        for target in ["..", ".env"] {
            assert!(refusal(&|root| symlink(target, root.join("link")).unwrap()).contains("link"), "{target}");
        }
        assert!(refusal(&|root| fs::remove_file(root.join("index.html")).unwrap()).contains("no files"));
        assert!(refusal(&|root| fs::write(root.join("a\nb"), "").unwrap()).contains("control character"));
        assert!(refusal(&|root| fs::write(root.join("mail.PHP"), "").unwrap()).contains("code for a server"));
        for name in ["_REDIRECTS", "_headers.txt"] {
            assert!(refusal(&|root| fs::write(root.join(name), "").unwrap()).contains("not applied"), "{name}");
        }
        let rules = |root: &Path| fs::write(root.join("_redirects"), "\u{feff}/a /b\r\n\r\n/c").unwrap();
        assert!(refusal(&rules).contains("_redirects, line 3"));
        let huge = |root: &Path| fs::File::create(root.join("film.mp4")).unwrap().set_len(2 << 30).unwrap();
        assert!(refusal(&huge).contains("with film.mp4"));

        let project = folder_with(&["index.html", "src/index.ts"]);
        let source = project.path().join("src/index.ts");
        for code in [project.path(), &source] {
            assert!(publish(project.path(), Some(code)).unwrap_err().contains("function's code"));
        }
        fs::write(project.path().join(IGNORE_FILE), "src/").unwrap();
        assert_eq!(publish(project.path(), Some(&source)).unwrap(), ["/index.html"]);
        symlink("src", project.path().join("link")).unwrap();
        assert!(publish(project.path(), None).unwrap_err().contains("/link/index.ts is a link"));
    }
}
