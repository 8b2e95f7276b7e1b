//! Recognises PHP applications without dependencies.

use std::path::Path;

use super::project::{Project, contains_any, read_text};

const DOCUMENT_ROOTS: [&str; 9] = ["public", "htdocs", "web", "www", "public_html", "html", ".", "app", "src"];

/// What Apache's rules that protect files contain, in lower case.
const ACCESS_RULES: [&str; 6] = ["deny", "require ", "[f", ",f", "403", "404"];

/// Files that an application reads itself, and that its server would send to any client.
const PRIVATE_EXTENSIONS: [&str; 13] =
    ["bak", "conf", "db", "inc", "ini", "key", "log", "pem", "sql", "sqlite", "sqlite3", "yaml", "yml"];

/// Bounds the search for such rules and files.
const MAX_FILES: usize = 100_000;

const NOTE: &str = "the nodes must have `php`, and this is its server for development; for production, build an image \
                    from a Dockerfile";

pub(super) fn recognize(directory: &Path) -> Option<Project> {
    let root = DOCUMENT_ROOTS.into_iter().find(|root| directory.join(root).join("index.php").is_file())?;
    let serves_directory = root == ".";
    let has_sources = matches!(root, "." | "app" | "src");
    if directory.join("composer.json").is_file() || (has_sources && has_private_files(&directory.join(root))) {
        return None;
    }

    let project = Project { serves_directory, ..Project::new("a PHP application") }.with("runtime", "process");
    let project = project.with_note(has_sources.then(|| format!("the files of the directory `{root}` will be public")));
    let has_rules = directory.join(root).join(".htaccess").is_file();
    let project = project.with_note(has_rules.then(|| "PHP's server ignores the rules in .htaccess".to_owned()));
    // The sandbox lacks the folder for sessions that Debian's php.ini names.
    let command = format!("php -d session.save_path=/tmp -S 127.0.0.1:$PORT -t {root}");
    let project = project.with("command", command).with("http", true);
    Some(project.with_memory().in_container().with_note(NOTE.to_owned()))
}

/// PHP's server publishes all files, and ignores `.htaccess`. The nodes refuse only hidden paths.
fn has_private_files(directory: &Path) -> bool {
    let mut walk = ignore::WalkBuilder::new(directory);
    walk.standard_filters(false).filter_entry(|entry| {
        let name = entry.file_name().to_string_lossy();
        name == ".htaccess" || !name.starts_with('.')
    });
    walk.build().flatten().take(MAX_FILES).any(|entry| {
        if entry.file_name() == ".htaccess" {
            return contains_any(&read_text(entry.path()).to_lowercase(), &ACCESS_RULES);
        }
        let extension = entry.path().extension().unwrap_or_default();
        PRIVATE_EXTENSIONS.iter().any(|private| extension.eq_ignore_ascii_case(private))
    })
}
