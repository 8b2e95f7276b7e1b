//! The archive of a function's static files. Everything in it becomes public, so files that belong to tools stay out.

mod build_output; // files of a build that Git ignores
mod earlier_deploy; // what the last deploy of a folder has checked and packed
mod ignore_files; // .assetsignore, and .gitignore in a project's own folder
mod private_files; // credentials and backups

use std::{
    collections::{BTreeSet, HashSet},
    fs, io, mem,
    path::{Path, PathBuf},
};

use bytesize::ByteSize;
use ignore::DirEntry;
pub use onrush_assets::PackedSite;
use onrush_assets::{
    ContentHash, IgnoreFile, IgnoreList, MAX_FILES, MAX_SITE_BYTES, NotFound, SiteOptions, SitePlan, SiteSource,
    SourceFile,
    credentials::{self, CredentialPolicy},
    is_built_code,
};
use onrush_types::{ArtifactRef, Code, Pictures, decode_text};

pub use self::build_output::IgnoredWebFiles;
pub(super) use self::{build_output::is_for_browsers, ignore_files::rule_for};
use self::{earlier_deploy::EarlierDeploy, ignore_files::SiteWalk};
use crate::{Note, ProjectError, Report, join_names, local_cache::LocalCache, manifest::AssetFolder};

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

/// Fewer files are packed too quickly for a report of progress.
const REPORTED_FILES: usize = 5_000;

/// The checked files of a folder, before they are packed.
pub struct ListedSite {
    directory: PathBuf,
    earlier: EarlierDeploy,
    /// What is packed.
    pub source: SiteSource,
}

/// A site whose rules are checked too.
pub struct PlannedSite {
    directory: PathBuf,
    earlier: EarlierDeploy,
    /// Its archives.
    pub plan: SitePlan,
}

/// Lists a folder. `code` is the function's own source, which is never published.
///
/// # Errors
/// The folder is missing, empty or too large, or has a private file, or an invalid name or link. The message names it.
pub fn list(folder: &AssetFolder, code: Option<&Path>, report: Report<'_>) -> Result<ListedSite, ProjectError> {
    list_with_cache(folder, code, earlier_deploy::open_cache(), report)
}

fn list_with_cache(
    folder: &AssetFolder,
    code: Option<&Path>,
    cache: LocalCache,
    report: Report<'_>,
) -> Result<ListedSite, ProjectError> {
    let directory = &folder.directory;
    let mut earlier = EarlierDeploy::load(cache, directory);
    let listing = FolderListing::read(folder, code, mem::take(&mut earlier.harmless), report);
    let listing = listing.map_err(|refusal| refusal.into_error(directory))?;
    let invalid = |why: String| FolderRefusal::from(why).into_error(directory);
    listing.check_options(&folder.options, code.is_some()).map_err(invalid)?;
    listing.report_omissions(directory, report);

    let source = SiteSource {
        options: folder.options.clone(),
        headers: read_rule_file(directory, "_headers").map_err(invalid)?,
        redirects: read_rule_file(directory, "_redirects").map_err(invalid)?,
        ignored: listing.ignore_files,
        files: listing.files,
    };
    earlier.harmless = listing.harmless;
    Ok(ListedSite { directory: directory.clone(), earlier, source })
}

impl ListedSite {
    /// A site without files, for the project in this folder.
    pub fn empty(project: &Path) -> Self {
        let earlier = EarlierDeploy::load(earlier_deploy::open_cache(), project);
        Self { directory: project.to_owned(), earlier, source: SiteSource::default() }
    }

    /// Adds the fonts that are files of the project. They are never served.
    ///
    /// # Errors
    /// One cannot be read.
    pub fn add_private_fonts(&mut self, pictures: &Pictures, project: &Path) -> Result<(), ProjectError> {
        for font in pictures.private_fonts().collect::<BTreeSet<_>>() {
            let location = project.join(font);
            let file = SourceFile::read(Pictures::path_in_archive(font), location.clone()).map_err(|error| {
                let advice = "a path without a leading slash is a file of the project, and one with it a static file";
                ProjectError::new(
                    Code::BadRequest,
                    format!("pictures: fonts: {}: {error}; {advice}", location.display()),
                )
            })?;
            self.source.files.push(file);
        }
        Ok(())
    }

    /// # Errors
    /// A rule is invalid.
    pub fn plan(self) -> Result<PlannedSite, ProjectError> {
        let Self { directory, earlier, source } = self;
        let plan = SitePlan::new(source).map_err(|why| FolderRefusal::from(why.to_string()).into_error(&directory))?;
        Ok(PlannedSite { directory, earlier, plan })
    }
}

impl PlannedSite {
    /// The archives that an earlier deploy from this machine has made of the same files.
    pub fn list_unchanged(&self) -> Vec<ArtifactRef> {
        self.plan.select_archives(&self.earlier.archives).into_values().collect()
    }

    /// Compresses the files that have changed, and those of the unchanged archives that are `missing` on the cluster.
    /// For many files, `on_progress` gets a line for each step.
    ///
    /// # Errors
    /// A file cannot be read, or the temporary folder is full.
    pub fn pack(
        self,
        missing: &[ArtifactRef],
        on_progress: &(dyn Fn(String) + Sync),
    ) -> Result<PackedSite, ProjectError> {
        let Self { directory, mut earlier, plan } = self;
        earlier.archives.retain(|_, archive| !missing.contains(archive));
        let packed = plan.pack(&earlier.archives, &|done, all| {
            if all >= REPORTED_FILES {
                on_progress(format!("{}: compressing, {done} of {all} files", directory.display()));
            }
        });
        let packed = packed.map_err(|error| FolderRefusal::from(error.to_string()).into_error(&directory))?;

        earlier.archives.clone_from(&packed.known);
        earlier.save();
        Ok(packed)
    }
}

/// Empty if the file does not exist.
fn read_rule_file(directory: &Path, name: &str) -> Result<String, String> {
    let path = directory.join(name);
    match fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Ok(metadata) if !metadata.is_file() || metadata.len() > MAX_RULE_FILE_BYTES => {
            Err(format!("{name} is not a file of at most {}", ByteSize(MAX_RULE_FILE_BYTES)))
        }
        _ => fs::read(&path).and_then(decode_text).map_err(|error| format!("{name}: {error}")),
    }
}

/// Why a folder cannot be published.
struct FolderRefusal {
    code: Code,
    reason: String,
}

impl FolderRefusal {
    fn into_error(self, directory: &Path) -> ProjectError {
        ProjectError::new(self.code, format!("assets: {}: {}", directory.display(), self.reason))
    }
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
    /// The contents among `files` in which nothing private was found.
    harmless: HashSet<ContentHash>,
    /// The same of the last deploy. These are not searched again.
    known_harmless: HashSet<ContentHash>,
    /// The depth of the link that the walk is at or below.
    link_depth: Option<usize>,
    /// The files that were reached through a link, as indices of `files`.
    linked: Vec<usize>,
    left_out: Vec<String>,
    ignored_by_git: Vec<String>,
    hidden: Vec<String>,
    ignore_files: Vec<IgnoreFile>,
}

impl FolderListing {
    fn read(
        folder: &AssetFolder,
        code: Option<&Path>,
        known_harmless: HashSet<ContentHash>,
        report: Report<'_>,
    ) -> Result<Self, FolderRefusal> {
        let root = folder.directory.canonicalize().ok().filter(|root| root.is_dir()).ok_or_else(|| {
            "there is no such folder. Check the path; if a command creates it, set `build` and run `onrush up`"
                .to_owned()
        })?;
        let code = code.and_then(|code| code.canonicalize().ok());
        if code.as_ref() == Some(&root) {
            let why = "it contains the function's code, which would become public; name a folder such as public";
            return Err(why.to_owned().into());
        }

        let walk = SiteWalk::new(&root, &folder.project)?;
        let mut listing = Self { root, code, known_harmless, ..Self::default() };
        let mut folders = vec![listing.root.clone()];
        let mut visited = HashSet::from([listing.root.clone().into_os_string()]);
        for entry in walk.entries() {
            let entry = entry.map_err(|error| format!("{error}; remove it, or list it in {IGNORE_FILE}"))?;
            listing.add(&entry, &walk)?;
            if entry.file_type().is_some_and(|kind| kind.is_dir()) {
                folders.push(entry.path().to_owned());
            }
            visited.insert(entry.into_path().into_os_string());
        }
        let own_rules = walk.read_own_rules(&folders)?;
        listing.refuse_private_files(&IgnoreList::new(&own_rules)?)?;
        listing.ignore_files = [walk.read_git_rules(&folders)?, own_rules].concat();
        listing.hidden = walk.list_hidden(&folders, &visited);
        listing.ignored_by_git = walk.list_ignored_by_git(folders, &visited);

        if listing.files.is_empty() {
            listing.report_omissions(&folder.directory, report);
            return Err("the folder has no files to serve. Has the build run?".to_owned().into());
        }
        listing.check_links()?;
        Ok(listing)
    }

    /// `rules` are those of [`IGNORE_FILE`].
    fn refuse_private_files(&self, rules: &IgnoreList) -> Result<(), String> {
        let unconfirmed = self.files.iter().filter(|file| !rules.includes_by_name(&file.path));
        let classify = |file: &SourceFile| private_files::classify(file, self.harmless.contains(&file.hash));
        let found: Vec<_> = unconfirmed.filter_map(|file| Some((&file.path, classify(file)?))).collect();
        let Some((first, _)) = found.first() else { return Ok(()) };
        let names: Vec<_> = found.iter().map(|(path, kind)| format!("{} ({kind})", &path[1..])).collect();
        let rule = ignore_files::rule_for(first);
        Err(format!(
            "these files would become public: {}. Add the line {rule} to {IGNORE_FILE} in this folder to leave one \
             out, or !{rule} to publish it",
            join_names(&names)
        ))
    }

    /// Refuses a link to a file that is not published under its own name.
    fn check_links(&self) -> Result<(), String> {
        if self.linked.is_empty() {
            return Ok(());
        }
        let own_locations: HashSet<_> = self.files.iter().map(|file| self.root.join(&file.path[1..])).collect();
        match self.linked.iter().map(|index| &self.files[*index]).find(|file| !own_locations.contains(&file.location)) {
            Some(link) => Err(format!("{} is a link to a file that is left out; remove it", link.path)),
            None => Ok(()),
        }
    }

    fn add(&mut self, entry: &DirEntry, walk: &SiteWalk) -> Result<(), FolderRefusal> {
        let relative = entry.path().trim_prefix(&self.root);
        let refuse =
            |why: &str| FolderRefusal::from(format!("{relative:?} {why}; remove it, or list it in {IGNORE_FILE}"));
        let name = relative.to_str().filter(|name| !name.contains(|sign: char| sign.is_control() || sign == '\\'));
        let name = name.ok_or_else(|| refuse("has a backslash, a control character or invalid UTF-8 in its name"))?;
        let unreadable = |error: io::Error| refuse(&format!("cannot be read: {error}"));

        let outer_link = self.link_depth.filter(|depth| *depth < entry.depth());
        self.link_depth = outer_link.or(entry.path_is_symlink().then_some(entry.depth()));
        let is_linked = self.link_depth.is_some();
        let location = if is_linked { entry.path().canonicalize().map_err(unreadable)? } else { entry.path().into() };
        let target = if is_linked {
            let target = location.strip_prefix(&self.root).ok().filter(|target| walk.is_published(target));
            target.ok_or_else(|| refuse("is a link that leaves the published files"))?
        } else {
            relative
        };
        let metadata = fs::metadata(&location).map_err(unreadable)?;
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

        if credentials::classify_name(target) == Some(CredentialPolicy::LeaveOut) {
            self.left_out.push(name.to_owned());
            return Ok(());
        }
        self.bytes += metadata.len();
        self.check_size(name)?;
        self.add_file(SourceFile::read(format!("/{name}"), location.clone()).map_err(unreadable)?, target);
        Ok(())
    }

    /// `target` is the file's own path in the folder.
    fn add_file(&mut self, file: SourceFile, target: &Path) {
        if self.known_harmless.contains(&file.hash) || private_files::has_harmless_content(&file.location) {
            self.harmless.insert(file.hash);
        } else if credentials::classify_file(target, &file.location) == Some(CredentialPolicy::LeaveOut) {
            self.left_out.push(file.path[1..].to_owned());
            return;
        }
        if self.link_depth.is_some() {
            self.linked.push(self.files.len());
        }
        self.files.push(file);
    }

    /// Before `last_file` is read.
    fn check_size(&self, last_file: &str) -> Result<(), FolderRefusal> {
        let excess = if self.bytes > MAX_SITE_BYTES {
            format!("with {last_file}, the files have more than {}", ByteSize(MAX_SITE_BYTES))
        } else if self.files.len() >= MAX_FILES {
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

    fn report_omissions(&self, directory: &Path, report: Report<'_>) {
        let shown = directory.display();
        if self.code.is_none() && fs::metadata(directory.join("_worker.js")).is_ok() {
            report(Note::Warning(format!("{shown}: _worker.js does not run unless `source` names it")));
        }
        if !self.left_out.is_empty() {
            let names = join_names(&self.left_out);
            report(Note::Info(format!("{shown}: not published, as they may have credentials: {names}")));
        }
        if let Some(first) = self.hidden.first() {
            report(Note::Info(format!(
                "{shown}: not published, as their names start with a dot: {}. To publish one, add a line such as \
                 !/{first} to {IGNORE_FILE}",
                join_names(&self.hidden)
            )));
        }
        if let Some(first) = self.ignored_by_git.first() {
            report(Note::Info(format!(
                "{shown}: not published, as Git ignores them: {}. To publish one, add a line such as !/{first} \
                 to {IGNORE_FILE}",
                join_names(&self.ignored_by_git)
            )));
        }
    }
}

/// Whether a path within the folder may be published, by its names alone. `rules` are those of the folder's own
/// [`IGNORE_FILE`]. Bundlers name chunks after folders such as `.pnpm`, so such a file is not hidden.
fn is_published(path: &Path, rules: &IgnoreList) -> bool {
    path.ancestors().all(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_wanted =
            || name == ".well-known" || is_built_code(&name) || rules.includes_by_name(&format!("/{}", path.display()));
        let is_hidden = name.starts_with('.') && !is_wanted();
        let is_manifest = MANIFESTS.iter().any(|manifest| manifest.eq_ignore_ascii_case(&name));
        !(is_hidden || is_manifest || UNPUBLISHED.iter().any(|top| path == Path::new(top)))
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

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
        let site = list_with_cache(&AssetFolder::new(folder.to_owned()), code, LocalCache::new(None, 0), &drop);
        let site = site.and_then(|site| site.plan()?.pack(&[], &drop));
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
    fn a_hidden_file_is_published_if_a_bundler_or_a_rule_has_named_it() {
        let folder =
            folder_with(&["a/.pnpm-BxK3_a9Z.js", "a/.b.js", ".c/d.woff2", ".e/f", ".vite/manifest.json", ".env"]);
        fs::write(folder.path().join(IGNORE_FILE), "!.*").unwrap();
        let listing =
            FolderListing::read(&AssetFolder::new(folder.path().to_owned()), None, HashSet::new(), &drop).ok().unwrap();
        assert_eq!(listing.hidden, [".c", ".e", "a/.b.js"]);
        assert_eq!(publish(folder.path(), None).unwrap(), ["/a/.pnpm-BxK3_a9Z.js"]);
        fs::write(folder.path().join(IGNORE_FILE), "!/.c\n!.b.js").unwrap();
        assert_eq!(publish(folder.path(), None).unwrap(), ["/.c/d.woff2", "/a/.b.js", "/a/.pnpm-BxK3_a9Z.js"]);
    }

    #[test]
    fn credentials_and_backups_are_refused_unless_a_rule_has_their_name() {
        let key = format!("-----BEGIN PRIVATE KEY-----\n{}", "A".repeat(64));
        let zip = |name: &str| {
            let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
            zip.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
            zip.finish().unwrap().into_inner()
        };
        let tar = |name: &str| {
            let mut header = tar::Header::new_gnu();
            header.set_size(0);
            let mut tar = tar::Builder::new(Vec::new());
            tar.append_data(&mut header, name, io::empty()).unwrap();
            tar.into_inner().unwrap()
        };
        let gzip = |bytes: &[u8]| {
            let mut packed = Vec::new();
            io::copy(&mut flate2::read::GzEncoder::new(bytes, flate2::Compression::fast()), &mut packed).unwrap();
            packed
        };
        for (name, content) in [
            ("site.tar", tar("site/.env")),
            ("site.tgz", gzip(&tar(".env"))),
            ("app.js.gz", gzip(key.as_bytes())),
            ("config.json", br#"{"db":"postgres://u:hunter2@db/x"}"#.to_vec()),
            ("deploy.pem", key.clone().into_bytes()),
            ("app.js", format!("{}{key}", "f();\n".repeat(20_000)).into_bytes()),
            ("Credentials.JSON", b"{}".to_vec()),
            ("monday", zip("catalog")),
            ("site.zip", zip("site/.env")),
            ("shop.txt", b"--\r\n-- PostgreSQL database dump\r\n".to_vec()),
            ("shop", b"SQLite format 3\0".to_vec()),
            ("shop.sql.gz", Vec::new()),
            ("Backup_2026.tar.gz", Vec::new()),
            ("config.php.bak", Vec::new()),
        ] {
            let folder = folder_with(&["index.html", "a/backup.html", "a/example.sql"]);
            fs::write(folder.path().join("a").join(name), content).unwrap();
            fs::write(folder.path().join("index.html"), gzip(&tar("README"))).unwrap();
            let with_rule = |rule: &str| {
                fs::write(folder.path().join(IGNORE_FILE), rule).unwrap();
                publish(folder.path(), None).map(|paths| paths.len())
            };
            for rule in ["", "!*"] {
                assert!(with_rule(rule).unwrap_err().contains(&format!("!/a/{name} to publish")), "{name}");
            }
            assert_eq!([with_rule(&format!("/a/{name}")), with_rule(&format!("!/a/{name}\r\n"))], [Ok(3), Ok(4)]);
        }
    }

    #[test]
    fn what_git_ignores_stays_out_of_the_projects_own_folder_only() {
        let project = folder_with(&["index.html", "customers.csv", "a/b.txt", "dist/app.js", "logs/a.txt"]);
        fs::write(project.path().join(".gitignore"), "# private\r\n*.csv\r\ndist/\r\nlogs\r\n").unwrap();
        for folder in ["a", "dist"] {
            fs::write(project.path().join(folder).join(".gitignore"), "*").unwrap();
        }
        let folder = |directory: &str| AssetFolder::new(directory.into()).below(project.path());
        let listing = |directory| FolderListing::read(&folder(directory), None, HashSet::new(), &drop).ok().unwrap();
        let paths = |directory| listing(directory).files.into_iter().map(|file| file.path).collect::<Vec<_>>();

        assert_eq!(paths("."), ["/index.html"]);
        assert_eq!(listing("./").ignored_by_git, ["a/b.txt", "customers.csv", "dist", "logs"]);
        assert_eq!(listing(".").ignore_files[0].rules, ["*.csv", "dist/", "logs"]);
        assert_eq!(paths("dist"), ["/app.js"]);
        fs::write(project.path().join(IGNORE_FILE), "!/customers.csv").unwrap();
        assert_eq!(paths("."), ["/customers.csv", "/index.html"]);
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
