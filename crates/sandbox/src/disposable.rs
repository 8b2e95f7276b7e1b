//! The usual places for temporary files, caches and logs. Their files may vanish without being listed in `scratch`.

use std::{
    collections::VecDeque,
    fs,
    path::{Path, PathBuf},
};

/// Such places of the operating system.
pub const DISPOSABLE_FOLDERS: [&str; 8] =
    ["/dev/shm", "/run", "/tmp", "/var/cache", "/var/lock", "/var/log", "/var/run", "/var/tmp"];

/// Where Debian's nginx buffers bodies, and where Tomcat compiles pages.
const SERVER_FOLDERS: [&str; 2] = ["/var/lib/nginx", "/usr/local/tomcat/work"];

/// The names of such folders elsewhere. Those of a self-built nginx end with `_temp`.
const DISPOSABLE_NAMES: [&str; 6] = [".cache", "cache", "log", "logs", "temp", "tmp"];

/// Folders with libraries, whose databases are lookup tables or test data, and whose `cache` is code.
const LIBRARY_FOLDERS: [&str; 9] =
    [".cargo", ".gradle", ".m2", ".pki", "dist-packages", "gems", "node_modules", "site-packages", "vendor"];

/// Where an image has only installed software.
const SOFTWARE_FOLDERS: [&str; 10] = [
    "/go/pkg",
    "/lib",
    "/nix",
    "/opt/conda",
    "/usr/include",
    "/usr/lib",
    "/usr/local/go",
    "/usr/local/include",
    "/usr/local/lib",
    "/usr/share",
];

/// Maximum number of folders that a search finds. Each costs a mount at each start.
const MAX_FOUND: usize = 64;

/// Maximum number of entries that it reads.
const MAX_ENTRIES: usize = 100_000;

/// Whether a folder is usually for temporary files, caches or logs. Its path is absolute and has no `..`.
pub fn is_disposable(folder: &Path) -> bool {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    DISPOSABLE_FOLDERS.iter().chain(&SERVER_FOLDERS).any(|usual| folder.starts_with(usual))
        || DISPOSABLE_NAMES.contains(&&*name)
        || name.ends_with("_temp")
}

/// Whether it is a folder of libraries, or a cache such as `.mypy_cache`.
pub fn is_of_tools(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    LIBRARY_FOLDERS.contains(&&*name) || (name.starts_with('.') && name.ends_with("cache"))
}

/// The disposable folders of the file system in `root`, with absolute paths, the highest first. Follows no link.
/// Blocks.
pub fn find_disposable(root: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut pending = VecDeque::from([PathBuf::new()]);
    let mut entries_left = MAX_ENTRIES;
    while let Some(folder) = pending.pop_front() {
        for entry in fs::read_dir(root.join(&folder)).into_iter().flatten().flatten().take(entries_left) {
            entries_left -= 1;
            if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                continue;
            }
            let relative = folder.join(entry.file_name());
            let path = Path::new("/").join(&relative);
            if is_disposable(&path) {
                found.push(path);
            } else if !is_of_tools(&path) && !SOFTWARE_FOLDERS.iter().any(|software| path == Path::new(software)) {
                pending.push_back(relative);
            }
        }
    }
    found.truncate(MAX_FOUND);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_folders_for_temporary_files_caches_and_logs_are_disposable() {
        let is_accepted = |folder| is_disposable(Path::new(folder));
        for folder in ["/tmp", "/tmp/", "/var/cache/nginx", "/var/log", "/run/php", "/app/logs/", "/opt/a/proxy_temp"] {
            assert!(is_accepted(folder), "{folder}");
        }
        for folder in ["/data", "/", "/var", "/var/lib/mysql", "/tmpfiles", "/app/blog"] {
            assert!(!is_accepted(folder), "{folder}");
        }
    }

    #[test]
    fn a_search_skips_libraries_and_links() {
        let root = tempfile::tempdir().unwrap();
        for folder in ["app/logs/tmp", "app/uploads", "app/node_modules/a/cache", "usr/lib/cache", "var/lib/nginx"] {
            fs::create_dir_all(root.path().join(folder)).unwrap();
        }
        std::os::unix::fs::symlink("uploads", root.path().join("app/tmp")).unwrap();
        assert_eq!(find_disposable(root.path()), ["/app/logs", "/var/lib/nginx"].map(PathBuf::from));
    }
}
