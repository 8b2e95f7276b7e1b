//! `scratch`: the paths whose files may vanish. The rest of a package or image is read-only, and data elsewhere is
//! refused.

mod database_files; // finds embedded databases
pub(crate) mod lost_data; // refuses databases and volumes that `scratch` does not cover
mod read_only_hint; // names the path and the remedy when a write fails

use std::{
    fs,
    path::{Component, Path, PathBuf},
};

use onrush_sandbox::{
    DISPOSABLE_FOLDERS, TASK_ROOT, TEMPORARY_FOLDERS, WritableImagePaths, WritablePath, WritablePaths, find_disposable,
};
use onrush_types::FunctionSpec;

pub(crate) use self::read_only_hint::ReadOnlyWatch;
use crate::version_files::UnpackedImage;

/// Marks a path as a file, whatever its name is.
const FILE_PREFIX: &str = "file:";

/// How the names of hidden files end, as opposed to those of hidden folders.
const FILE_ENDINGS: [&str; 6] = ["key", "lock", "pid", "secret", "stamp", "token"];

/// One path of the list.
struct ScratchEntry<'a> {
    path: &'a str,
    /// What it becomes if it is missing.
    is_file: bool,
}

impl<'a> ScratchEntry<'a> {
    fn parse(text: &'a str) -> Self {
        if let Some(path) = text.strip_prefix(FILE_PREFIX) {
            return Self { path, is_file: true };
        }
        let name = text.rsplit('/').next().unwrap_or_default();
        let is_hidden_file = name.starts_with('.') && FILE_ENDINGS.iter().any(|ending| name.ends_with(ending));
        Self { path: text, is_file: is_hidden_file || Path::new(name).extension().is_some() }
    }
}

/// The setting with further paths, as a line of the manifest.
fn format_line(scratch: &[String], added: &[impl AsRef<Path>]) -> String {
    let paths = scratch.iter().map(Path::new).chain(added.iter().map(AsRef::as_ref));
    format!("scratch = [{}]", paths.map(|path| format!("{path:?}")).collect::<Vec<_>>().join(", "))
}

/// Where the relative paths of a version start.
fn find_directory(spec: &FunctionSpec, image: Option<&UnpackedImage>) -> PathBuf {
    let image = image.filter(|_| spec.is_image());
    join_lexically(Path::new("/"), image.map_or(TASK_ROOT, |image| image.config.working_directory.as_str()))
}

/// The version's list, if calls cannot write to the rest of its image.
pub(crate) fn list_for_image(spec: &FunctionSpec) -> Option<&[String]> {
    spec.process.scratch.as_deref().filter(|scratch| spec.process.read_only_image && !covers_all(scratch))
}

/// What calls may change in an image; none for everything. Blocks.
pub(crate) fn find_writable_in_image(spec: &FunctionSpec, image: &UnpackedImage) -> Option<WritableImagePaths> {
    let directory = find_directory(spec, Some(image));
    let entries = list_for_image(spec)?.iter().map(|text| ScratchEntry::parse(text));
    let scratch = entries.map(|it| WritablePath { path: join_lexically(&directory, it.path), is_file: it.is_file });
    let scratch = scratch.filter(|it| spec.is_image() || !it.path.starts_with(TASK_ROOT)).collect();

    let home = image.config.variable("HOME").unwrap_or(&image.account.home);
    let mut disposable = Vec::from(DISPOSABLE_FOLDERS.map(PathBuf::from));
    disposable.push(join_lexically(Path::new("/"), home).join(".cache"));
    disposable.extend(find_disposable(&image.root));
    disposable.sort();
    disposable.dedup();
    Some(WritableImagePaths { disposable, scratch })
}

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
        let entry = ScratchEntry::parse(text);
        let absolute = join_lexically(Path::new(TASK_ROOT), entry.path);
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
        let is_file = fs::metadata(root.join(&path)).map_or(entry.is_file, |metadata| metadata.is_file());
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
    fn a_path_is_judged_by_where_it_leads() {
        let is_disposable = |text| onrush_sandbox::is_disposable(&join_lexically(Path::new("/"), text));
        assert!(is_disposable("tmp/") && !is_disposable("/tmp/../data"));
    }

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
            (".sesskey .data .key/ file:counter", ".data/ .key/ .sesskey counter"),
            ("conf.d/link/views", "var/cache/views/"),
        ] {
            assert_eq!(find(scratch, false).unwrap(), expected, "{scratch}");
        }
        assert!(find("state/a", false).unwrap_err().contains("is a file"));
        assert!(find("/data", false).unwrap_err().contains("outside of the package"));
        assert_eq!(find("/data", true).unwrap(), "");
    }
}
