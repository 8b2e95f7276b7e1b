//! The `compilerOptions` of tsconfig.json (or jsconfig.json), merged along `extends`.

use std::{
    cell::RefCell,
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
    rc::Rc,
};

use super::{Syntax, exports, is_path, json::Json, package_directories, split_package_name};
use crate::{
    file_kind::is_declaration,
    paths::{directory_of, normalize},
};

const FILE_NAMES: [&str; 2] = ["tsconfig.json", "jsconfig.json"];

#[derive(Default)]
pub(crate) struct TsConfig {
    /// Of the file that extends the others. `${configDir}` stands for it.
    directory: PathBuf,
    options: HashMap<String, CompilerOption>,
    files: Vec<PathBuf>,
    /// The packages in `extends` that are not installed.
    missing_bases: Vec<String>,
}

struct CompilerOption {
    value: Json,
    /// Of the file that sets the option. Paths are relative to it.
    directory: PathBuf,
}

impl TsConfig {
    pub(crate) fn string(&self, key: &str) -> Option<&str> {
        self.options.get(key)?.value.as_str()
    }

    pub(crate) fn flag(&self, key: &str) -> Option<bool> {
        if let Json::Bool(flag) = self.options.get(key)?.value { Some(flag) } else { None }
    }

    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.flag(key) == Some(true)
    }

    /// TypeScript ignores the case of such values.
    pub(crate) fn is_one_of(&self, key: &str, values: &[&str]) -> bool {
        self.string(key).is_some_and(|value| values.iter().any(|other| other.eq_ignore_ascii_case(value)))
    }

    /// Where `paths` and `baseUrl` say that a bare specifier may be.
    pub(super) fn candidates(&self, specifier: &str) -> Vec<PathBuf> {
        let base = self.options.get("baseUrl").and_then(|base| Some(self.join(&base.directory, base.value.as_str()?)));
        let mut candidates = Vec::new();
        if let Some(paths) = self.options.get("paths")
            && let Some((targets, wildcard)) = exports::match_key(&paths.value, specifier)
        {
            let directory = base.as_ref().unwrap_or(&paths.directory);
            candidates.extend(targets.strings().map(|target| self.join(directory, &target.replace('*', wildcard))));
        }
        candidates.extend(base.map(|base| normalize(&base.join(specifier))));
        candidates.retain(|candidate| !is_declaration(candidate));
        candidates
    }

    fn join(&self, directory: &Path, path: &str) -> PathBuf {
        normalize(&match path.strip_prefix("${configDir}") {
            Some(rest) => self.directory.join(rest.trim_start_matches('/')),
            None => directory.join(path),
        })
    }

    /// `extending` holds the files that lead to this one.
    fn merge(&mut self, file: &Path, extending: &[&Path]) -> Result<(), String> {
        if extending.contains(&file) {
            return Err(format!("{}: \"extends\" leads back to this file", file.display()));
        }
        let json = Json::read(file)?;
        let directory = directory_of(file);
        self.files.push(file.to_owned());

        for base in json.get("extends").into_iter().flat_map(Json::strings) {
            match find_base(directory, base).and_then(|base| base.canonicalize().ok()) {
                Some(base) => self.merge(&base, &[extending, &[file]].concat())?,
                None if is_path(base) => {
                    return Err(format!("{}: \"extends\" names {base}, which does not exist", file.display()));
                }
                // Shared configurations are development dependencies, which a production install leaves out.
                None => self.missing_bases.push(base.to_owned()),
            }
        }
        for (key, value) in json.get("compilerOptions").map(Json::entries).unwrap_or_default() {
            self.options.insert(key.clone(), CompilerOption { value: value.clone(), directory: directory.to_owned() });
        }
        Ok(())
    }
}

fn find_base(directory: &Path, specifier: &str) -> Option<PathBuf> {
    let find = |path: PathBuf| {
        let candidates = [path.clone(), path.with_added_extension("json"), path.join("tsconfig.json")];
        candidates.into_iter().find(|candidate| candidate.is_file())
    };
    if is_path(specifier) {
        return find(directory.join(specifier));
    }

    let (name, subpath) = split_package_name(specifier);
    let find_exported = |root: PathBuf| {
        let package = Json::read(&root.join("package.json")).ok()?;
        let target = exports::find_export(package.get("exports")?, &format!(".{subpath}"), Syntax::Require)?;
        target.ends_with(".json").then(|| root.join(target))
    };
    package_directories(directory)
        .find_map(|modules| find_exported(modules.join(name)).or_else(|| find(modules.join(specifier))))
}

#[derive(Default)]
pub(super) struct TsConfigs {
    by_directory: RefCell<HashMap<PathBuf, Result<Rc<TsConfig>, String>>>,
}

impl TsConfigs {
    /// The nearest configuration, or an empty one.
    pub(super) fn find(&self, directory: &Path) -> Result<Rc<TsConfig>, String> {
        if let Some(known) = self.by_directory.borrow().get(directory) {
            return known.clone();
        }
        let found = match FILE_NAMES.iter().map(|name| directory.join(name)).find(|file| file.is_file()) {
            Some(file) => {
                let mut config = TsConfig { directory: directory.to_owned(), ..TsConfig::default() };
                config.merge(&file, &[]).map(|()| Rc::new(config))
            }
            None => directory.parent().map_or_else(|| Ok(Rc::default()), |parent| self.find(parent)),
        };
        self.by_directory.borrow_mut().insert(directory.to_owned(), found.clone());
        found
    }

    pub(super) fn missing_bases(&self) -> BTreeSet<String> {
        self.by_directory.borrow().values().flatten().flat_map(|config| config.missing_bases.clone()).collect()
    }

    pub(super) fn files(&self) -> Vec<PathBuf> {
        self.by_directory.borrow().values().flatten().flat_map(|config| config.files.clone()).collect()
    }
}
