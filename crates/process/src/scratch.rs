//! `scratch`: the paths whose files may vanish. The rest of a package is read-only, and data elsewhere is refused.

mod database_files; // finds embedded databases
pub(crate) mod lost_data; // refuses databases and volumes that `scratch` does not cover
mod read_only_hint; // names `scratch` when a write fails

use std::{
    fs,
    path::{Component, Path, PathBuf},
};

pub(crate) use self::read_only_hint::{READ_ONLY_HINT, ReadOnlyWatch};
use crate::confine::{TASK_ROOT, TEMPORARY_FOLDERS, WritablePath, WritablePaths};

/// What a program may change in the package that is unpacked in `root`. Blocks.
///
/// # Errors
/// A path cannot be made writable.
pub(crate) fn find_writable(scratch: &[String], root: &Path, has_image: bool) -> Result<WritablePaths, String> {
    if covers_all(scratch) {
        return Ok(WritablePaths::All);
    }
    let mut found = Vec::new();
    for text in scratch {
        let absolute = join_lexically(Path::new(TASK_ROOT), text);
        let Ok(relative) = absolute.strip_prefix(TASK_ROOT) else {
            if has_image || TEMPORARY_FOLDERS.iter().any(|folder| absolute.starts_with(folder)) {
                continue;
            }
            return Err(format!("scratch: {text:?} is outside of the package and of /tmp; use a relative path"));
        };
        let path = resolve_links(root, relative);
        if path.as_os_str().is_empty() {
            return Ok(WritablePaths::All);
        }
        if let Some(file) = path.ancestors().skip(1).find(|folder| root.join(folder).is_file()) {
            return Err(format!("scratch: {text:?} cannot be created, because {file:?} is a file"));
        }
        let looks_like_file = path.extension().is_some() && !text.ends_with('/');
        let is_file = fs::metadata(root.join(&path)).map_or(looks_like_file, |metadata| metadata.is_file());
        found.push(WritablePath { path, is_file });
    }

    // A folder includes the paths that follow it in this order.
    found.sort_by(|first, second| first.path.cmp(&second.path));
    found.dedup_by(|inner, outer| {
        let is_inside = inner.path.starts_with(&outer.path);
        outer.is_file &= !is_inside || inner.path == outer.path;
        is_inside
    });
    Ok(WritablePaths::Listed(found))
}

/// Whether the list has `.` or `/`.
fn covers_all(scratch: &[String]) -> bool {
    scratch.iter().any(|text| text.split('/').all(|name| matches!(name, "" | ".")))
}

/// The absolute path that `text` has in the folder `base`, without `.` and `..`.
fn join_lexically(base: &Path, text: &str) -> PathBuf {
    let mut path = PathBuf::from("/");
    for component in base.join(text).components() {
        match component {
            Component::ParentDir => drop(path.pop()),
            other => path.push(other),
        }
    }
    path
}

/// The path need not exist. The links of a package were checked: they stay inside of it, and have no cycles.
fn resolve_links(root: &Path, relative: &Path) -> PathBuf {
    let mut path = PathBuf::new();
    for component in relative.components() {
        match component {
            Component::ParentDir => drop(path.pop()),
            Component::Normal(name) => match fs::read_link(root.join(&path).join(name)) {
                Ok(target) => path = resolve_links(root, &path.join(target)),
                Err(_) => path.push(name),
            },
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn paths_are_resolved_in_the_package_or_refused() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("conf.d")).unwrap();
        fs::write(root.path().join("state"), "").unwrap();
        symlink("../var/cache", root.path().join("conf.d/link")).unwrap();
        let find = |scratch: &str, has_image| {
            let scratch: Vec<_> = scratch.split_whitespace().map(str::to_owned).collect();
            let WritablePaths::Listed(paths) = find_writable(&scratch, root.path(), has_image)? else {
                return Ok("all".to_owned());
            };
            let names = paths.iter().map(|it| format!("{}{}", it.path.display(), if it.is_file { "" } else { "/" }));
            Ok::<_, String>(names.collect::<Vec<_>>().join(" "))
        };

        for (scratch, expected) in [
            ("", ""),
            ("a ./", "all"),
            ("/var/task", "all"),
            ("/tmp/a.db /dev/shm", ""),
            ("./.cache/a .cache .cache2 /var/task/.cache/", ".cache/ .cache2/"),
            ("a.db a.db b.d/ c.d c.d/e conf.d state", "a.db b.d/ c.d/ conf.d/ state"),
            ("conf.d/link/views", "var/cache/views/"),
        ] {
            assert_eq!(find(scratch, false).unwrap(), expected, "{scratch}");
        }
        assert!(find("state/a", false).unwrap_err().contains("is a file"));
        assert!(find("/data", false).unwrap_err().contains("outside of the package"));
        assert_eq!(find("/data", true).unwrap(), "");
    }
}
