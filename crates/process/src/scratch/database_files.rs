//! Finds files below a folder: all of them, or those of embedded databases, by their names and first bytes.

use std::{
    ffi::{CStr, OsStr},
    fs::File,
    io::Read as _,
    os::{
        fd::{AsFd, BorrowedFd},
        unix::ffi::OsStrExt as _,
    },
    path::{Path, PathBuf},
};

use rustix::fs::{Dir, FileType, Mode, OFlags, fstat, openat};

const EXTENSIONS: [&str; 8] = ["aof", "db", "db3", "duckdb", "mdb", "rdb", "sqlite", "sqlite3"];

/// Files in the data directories of PostgreSQL, MySQL and MongoDB.
const SERVER_FILES: [&str; 3] = ["PG_VERSION", "ibdata1", "WiredTiger"];

/// How files end that only look like an application's database: those of Windows, coverage.py and Mono.
const OTHER_ENDINGS: [&str; 4] = ["Thumbs.db", ".coverage", ".dll.mdb", ".exe.mdb"];

const SQLITE_HEADER: &[u8; 16] = b"SQLite format 3\0";

/// How much of a file shows what it is.
const HEAD_BYTES: u64 = 256;

/// Maximum number of entries that one search reads.
const MAX_ENTRIES: usize = 100_000;

/// Maximum depth of the folders that it reads.
const MAX_DEPTH: usize = 32;

/// The program controls the content, and may replace an entry with a link or a pipe meanwhile.
const FLAGS: OFlags = OFlags::RDONLY.union(OFlags::NOFOLLOW).union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

/// The databases below `folder`, with paths that start with `shown_as`. It follows no link, and enters no other file
/// system. Blocks.
pub(super) fn find(folder: BorrowedFd<'_>, shown_as: &Path, is_skipped: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    FileSearch { is_wanted: is_database, is_skipped, found: Vec::new(), entries: 0 }.run(folder, shown_as)
}

/// The same for all regular files.
pub(super) fn find_all(folder: BorrowedFd<'_>, shown_as: &Path, is_skipped: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    FileSearch { is_wanted: |_, _| true, is_skipped, found: Vec::new(), entries: 0 }.run(folder, shown_as)
}

struct FileSearch<'a> {
    is_wanted: fn(BorrowedFd<'_>, &CStr) -> bool,
    is_skipped: &'a dyn Fn(&Path) -> bool,
    found: Vec<PathBuf>,
    entries: usize,
}

impl FileSearch<'_> {
    fn run(mut self, folder: BorrowedFd<'_>, shown_as: &Path) -> Vec<PathBuf> {
        self.read_folder(folder, c".", shown_as, 0);
        self.found.sort();
        self.found
    }

    fn read_folder(&mut self, parent: BorrowedFd<'_>, name: &CStr, path: &Path, depth: usize) {
        let Ok(folder) = openat(parent, name, FLAGS | OFlags::DIRECTORY, Mode::empty()) else { return };
        let [outer_device, device] = [parent, folder.as_fd()].map(|it| fstat(it).ok().map(|status| status.st_dev));
        let Some(entries) = Dir::read_from(&folder).ok().filter(|_| device == outer_device) else { return };

        for entry in entries.map_while(Result::ok).filter(|entry| ![c".", c".."].contains(&entry.file_name())) {
            self.entries += 1;
            if self.entries > MAX_ENTRIES {
                return;
            }
            let name = entry.file_name();
            let path = path.join(OsStr::from_bytes(name.to_bytes()));
            match entry.file_type() {
                _ if (self.is_skipped)(&path) => {}
                FileType::Directory if depth < MAX_DEPTH => self.read_folder(folder.as_fd(), name, &path, depth + 1),
                FileType::RegularFile if (self.is_wanted)(folder.as_fd(), name) => self.found.push(path),
                _ => {}
            }
        }
    }
}

fn is_database(folder: BorrowedFd<'_>, name: &CStr) -> bool {
    let text = name.to_string_lossy();
    if OTHER_ENDINGS.iter().any(|ending| text.ends_with(ending)) {
        return false;
    }
    let extension = text.rsplit_once('.').map_or("", |(_, extension)| extension);
    if SERVER_FILES.contains(&&*text) {
        return true;
    }

    let mut head = Vec::new();
    if let Ok(file) = openat(folder, name, FLAGS, Mode::empty()) {
        // An unreadable file is judged by its name.
        File::from(file).take(HEAD_BYTES).read_to_end(&mut head).ok();
    }
    // Stores of JSON documents and the log of Redis are text too.
    let is_prose = head.first().is_some_and(|first| !b"{[*".contains(first))
        && !head.starts_with(b"REDIS")
        && head.iter().all(|byte| !byte.is_ascii_control() || byte.is_ascii_whitespace());
    head.starts_with(SQLITE_HEADER)
        || (!is_prose && EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn databases_are_found_by_name_or_content_but_not_through_links() {
        let root = tempfile::tempdir().unwrap();
        for (name, content) in [
            ("app/data/Shop.SQLite", &b""[..]),
            ("app/data/PG_VERSION", b"16"),
            ("app/orders", SQLITE_HEADER),
            ("app/notes.txt", b"SQLite format 3 is a file format"),
            ("app/Thumbs.db", b""),
            ("app/Dockerfile.db", b"FROM postgres\n"),
            ("app/users.db", b"{\"_id\": 1}\n"),
            ("app/skipped/a.db", b""),
            ("other/b.db", b""),
        ] {
            fs::create_dir_all(root.path().join(name).parent().unwrap()).unwrap();
            fs::write(root.path().join(name), content).unwrap();
        }
        std::os::unix::fs::symlink("../other", root.path().join("app/link")).unwrap();

        let folder = File::open(root.path().join("app")).unwrap();
        let found = find(folder.as_fd(), Path::new("/tmp"), &|path| path == "/tmp/skipped");
        assert_eq!(
            found,
            ["/tmp/data/PG_VERSION", "/tmp/data/Shop.SQLite", "/tmp/orders", "/tmp/users.db"].map(PathBuf::from)
        );
    }
}
