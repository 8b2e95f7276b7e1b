//! What a deploy says about a program that has started: where it will behave differently than its author may expect.

use std::path::{Path, PathBuf};

use crate::{
    confine::{ProgramHandle, Sandbox},
    instance::ProcessTemplate,
    stop_signal,
};

/// How the files of embedded databases end.
const DATABASE_EXTENSIONS: [&str; 7] = ["db", "db3", "duckdb", "mdb", "rdb", "sqlite", "sqlite3"];

/// Folders with libraries and their caches, which are not the application's data.
const IGNORED_FOLDERS: [&str; 5] = ["__pycache__", ".cache", "node_modules", "site-packages", "vendor"];

/// Maximum number of files of one kind that a warning names.
const MAX_NAMES: usize = 5;

/// The warnings about a program that is ready. Blocks.
pub(crate) fn list(template: &ProcessTemplate, program: &ProgramHandle) -> Vec<String> {
    let mut warnings = Vec::new();
    if template.spec.process.container && matches!(template.sandbox, Sandbox::Unconfined) {
        let warning = "this machine cannot isolate the program (see `onrush doctor`), so unlike in production it has \
                       the machine's files, network and ports";
        warnings.push(warning.to_owned());
    }

    let image = template.files.image.as_ref().filter(|_| template.spec.is_image()).map(|image| &image.config);
    if let Some(image) = image.filter(|image| stop_signal::parse(&image.stop_signal).is_none()) {
        warnings.push(format!("STOPSIGNAL {:?} is not supported, so the program gets SIGTERM", image.stop_signal));
    }

    let mut files = Vec::new();
    if let Some(layer) = program.writable_layer() {
        files = layer.list_package_changes();
        // Images write many files that need not last, such as their configuration.
        files.extend(layer.list_image_changes().into_iter().filter(|path| is_database(path)));
        let package = template.files.package.iter().filter(|package| package.is_writable);
        files.extend(package.flat_map(|package| package.databases.iter().cloned()));
    }
    warnings.extend(describe_lost_files(files, image.map_or(&[], |image| &image.volumes)));
    warnings
}

/// Whether the name belongs to an application's embedded database.
pub(crate) fn is_database(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    DATABASE_EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
        && !path.ends_with("Thumbs.db")
        && !is_ignored(path)
}

fn is_ignored(path: &Path) -> bool {
    path.iter().any(|name| IGNORED_FOLDERS.iter().any(|folder| name == *folder))
}

fn describe_lost_files(mut files: Vec<PathBuf>, volumes: &[String]) -> Option<String> {
    files.retain(|path| !is_ignored(path));
    files.sort();
    files.dedup();
    let (databases, others): (Vec<_>, Vec<_>) = files.into_iter().partition(|path| is_database(path));
    let volumes = volumes.iter().map(PathBuf::from).collect();

    let mut parts = Vec::new();
    for (kind, paths) in [("database", databases), ("VOLUME", volumes), ("written at the start", others)] {
        let names: Vec<_> = paths.iter().take(MAX_NAMES).map(|path| format!("{path:?}")).collect();
        let more = if paths.len() > MAX_NAMES { " and more" } else { "" };
        if !names.is_empty() {
            parts.push(format!("{kind}: {}{more}", names.join(", ")));
        }
    }
    (!parts.is_empty()).then(|| {
        format!(
            "written files are not kept: each process has its own, in memory, until it ends ({}). Keep data in a \
             store or a database server",
            parts.join("; ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_are_named_first_and_caches_not_at_all() {
        let describe = |files: &[&str]| describe_lost_files(files.iter().map(PathBuf::from).collect(), &[]);
        assert_eq!(describe(&["app/__pycache__/a.pyc", "node_modules/a/b.db"]), None);
        let warning = describe(&["a.key", "data/Shop.SQLite", "data/Shop.SQLite"]).unwrap();
        assert!(warning.contains(r#"(database: "data/Shop.SQLite"; written at the start: "a.key")"#), "{warning}");
    }
}
