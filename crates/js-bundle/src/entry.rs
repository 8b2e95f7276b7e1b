//! Finds the first module of a project, and the directory that module names are relative to.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::{
    file_kind::{FileKind, is_declaration, is_script},
    paths::directory_of,
    resolve::{Resolver, find_file, find_other_case},
};

pub(crate) const EXAMPLE: &str = r#"export default { fetch: (request) => new Response("hello") }"#;
const DEFAULT_ENTRIES: [&str; 4] = ["index", "src/index", "main", "src/main"];

/// It has a package.json, but is not a project.
const NITRO_OUTPUT: &str = ".output";

/// Both paths are canonical.
pub(crate) struct Entry {
    pub(crate) file: PathBuf,
    pub(crate) root: PathBuf,
}

pub(crate) fn find_entry(source: &Path, resolver: &Resolver) -> Result<Entry, String> {
    let file = if source.is_dir() { find_in_directory(source, resolver)? } else { source.to_owned() };
    let shown = file.display();
    let canonical = file.canonicalize().map_err(|error| match (error.kind(), find_other_case(&file)) {
        (io::ErrorKind::NotFound, Some(other)) => format!("{shown} does not exist; did you mean {}?", other.display()),
        (io::ErrorKind::NotFound, None) => format!("{shown} does not exist; check the path"),
        _ => format!("{shown}: {error}"),
    })?;
    if is_declaration(&canonical) {
        return Err(format!("{shown} only declares types; deploy the file that has the handler"));
    }
    if !canonical.is_file() || FileKind::of(&canonical) != Ok(FileKind::Script) {
        return Err(format!("{shown} is not a JavaScript or TypeScript file; expected a name such as index.ts"));
    }

    let directory = directory_of(&canonical);
    let directory = directory.ancestors().find(|it| it.ends_with(NITRO_OUTPUT)).map_or(directory, directory_of);
    let root = directory.ancestors().find(|ancestor| ancestor.join("package.json").is_file()).unwrap_or(directory);
    Ok(Entry { root: root.to_owned(), file: canonical })
}

fn find_in_directory(directory: &Path, resolver: &Resolver) -> Result<PathBuf, String> {
    let canonical = directory.canonicalize().map_err(|error| format!("{}: {error}", directory.display()))?;
    let package = resolver.packages.read(&canonical)?;
    let declared: Vec<&str> = package.iter().flat_map(|package| package.fields(&["module", "main"])).collect();

    // `npm init` writes "main": "index.js" whether or not that file exists, so the defaults still apply.
    let candidates = declared.iter().flat_map(|name| [canonical.join(name), canonical.join(name).join("index")]);
    let candidates = candidates.chain(DEFAULT_ENTRIES.iter().map(|name| canonical.join(name)));
    candidates.filter_map(|path| find_file(&path)).find(|file| is_script(file)).ok_or_else(|| {
        let shown = directory.display();
        match declared.first() {
            Some(name) => format!("{shown}: package.json names the entry {name}, which does not exist; build it first"),
            None => format!(
                "{shown} has no entry; expected \"module\" or \"main\" in package.json, or one of {} with an \
                 extension such as .ts or .js",
                DEFAULT_ENTRIES.join(", ")
            ),
        }
    })
}
