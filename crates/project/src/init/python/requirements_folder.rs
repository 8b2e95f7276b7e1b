//! Projects that keep their lists of dependencies in the folder `requirements`, which a deploy does not read.

use std::{fs, path::Path};

use crate::{ProjectError, init::project::is_word, package::python::PythonProject};

/// Names of the list for a server, the likeliest first.
const FOR_PRODUCTION: [&str; 6] = ["production", "prod", "requirements", "base", "common", "main"];

/// Beginnings of the names of other lists.
const FOR_DEVELOPMENT: [&str; 6] = ["ci", "dev", "doc", "lint", "local", "test"];

/// Writes a `requirements.txt` that includes the list for production, if the project has no other. Returns that list.
pub(in crate::init) fn link(directory: &Path) -> Result<Option<String>, ProjectError> {
    if PythonProject::read(directory)?.has_dependency_list()? {
        return Ok(None);
    }
    let Some(list) = choose_list(&directory.join("requirements")) else { return Ok(None) };
    fs::write(directory.join("requirements.txt"), format!("-r requirements/{list}\n"))?;
    Ok(Some(format!("requirements/{list}")))
}

/// One with a usual name, or else the only one that is not for development.
fn choose_list(folder: &Path) -> Option<String> {
    let mut lists = Vec::new();
    for entry in fs::read_dir(folder).ok()?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_list = entry.path().is_file() && is_word(&name) && !name.trim_end_matches(".txt").contains('.');
        if is_list && !FOR_DEVELOPMENT.iter().any(|start| name.starts_with(start)) {
            lists.push(name);
        }
    }
    for usual in FOR_PRODUCTION {
        if let Some(list) = lists.iter().find(|list| list.trim_end_matches(".txt") == usual) {
            return Some(list.clone());
        }
    }
    if lists.len() == 1 { lists.pop() } else { None }
}
