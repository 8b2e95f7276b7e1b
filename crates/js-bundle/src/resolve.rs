//! Resolves a specifier to a file, as bundlers for Workers do.
//!
//! This is not `oxc_resolver`, because that crate switches on `preserve_order` of `serde_json` for the whole binary,
//! which changes the order of keys in every JSON value that a node writes.

mod builtins; // modules that only other runtimes have
mod exports; // `exports` and `imports` of package.json
mod files; // extensions and letter case
pub(crate) mod json; // JSON with ordered keys and comments
mod package; // package.json
mod tsconfig; // tsconfig.json

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    rc::Rc,
};

pub(crate) use self::{
    builtins::{ENGINE_MODULES, NATIVE_PACKAGES, SERVER_MODULES, is_engine_module, is_v8_module},
    files::{find_file, find_other_case},
    tsconfig::TsConfig,
};
use self::{
    json::Json,
    package::{Package, Packages},
    tsconfig::TsConfigs,
};
use crate::{
    Engine,
    paths::{directory_of, is_in_node_modules, normalize},
};

/// Selects the conditions of `exports`, and the order of the main fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Syntax {
    Import,
    Require,
}

pub(crate) enum Resolution {
    /// The path may contain symbolic links.
    File(PathBuf),
    /// A file that was found through `node_modules` or `NODE_PATH`.
    PackageFile(PathBuf),
    /// The specifier of a module that the engine has. It differs from the importer's if package.json maps that.
    Engine(String),
    /// Switched off by `false` in a `browser` map.
    Empty,
}

pub(crate) enum ResolveError {
    MissingFile(PathBuf),
    MissingPackage(String),
    /// A module of Node or another runtime.
    Builtin,
    Url,
    /// A file for the engine `v8` only.
    WebAssembly,
    /// The reason why the specifier has no usable target.
    Refused(String),
    /// The complete description of a broken package.json or tsconfig.json.
    Config(String),
}

impl From<String> for ResolveError {
    fn from(description: String) -> Self {
        Self::Config(description)
    }
}

type Resolved = Result<Resolution, ResolveError>;

pub(crate) struct Resolver {
    pub(crate) packages: Packages,
    tsconfigs: TsConfigs,
    node_path: Vec<PathBuf>,
    engine: Engine,
}

impl Resolver {
    pub(crate) fn new(node_path: Vec<PathBuf>, engine: Engine) -> Self {
        Self { packages: Packages::default(), tsconfigs: TsConfigs::default(), node_path, engine }
    }

    /// `directory` is the importer's, and canonical.
    pub(crate) fn resolve(&self, directory: &Path, specifier: &str, syntax: Syntax) -> Resolved {
        if is_path(specifier) {
            let path = normalize(&directory.join(specifier));
            let is_directory = matches!(specifier.rsplit('/').next(), Some("" | "." | ".."));
            return if is_directory { self.resolve_directory(&path, syntax) } else { self.resolve_path(&path, syntax) };
        }
        let owner = self.packages.find_owner(directory)?;
        match owner.as_ref().and_then(|owner| Some((owner, owner.browser_module(specifier)?))) {
            Some((owner, replacement)) => self.resolve_replacement(owner, replacement, syntax),
            None => self.resolve_bare(directory, specifier, syntax),
        }
    }

    /// The settings for the files of a directory. Installed packages have none.
    pub(crate) fn tsconfig(&self, directory: &Path) -> Result<Rc<TsConfig>, String> {
        let is_installed =
            is_in_node_modules(directory) || self.node_path.iter().any(|path| directory.starts_with(path));
        if is_installed { Ok(Rc::default()) } else { self.tsconfigs.find(directory) }
    }

    /// Each package.json and tsconfig.json that has been read.
    pub(crate) fn config_files(&self) -> Vec<PathBuf> {
        [self.packages.files(), self.tsconfigs.files()].concat()
    }

    /// The packages that a tsconfig.json extends, but that are not installed.
    pub(crate) fn missing_tsconfigs(&self) -> BTreeSet<String> {
        self.tsconfigs.missing_bases()
    }

    fn resolve_bare(&self, directory: &Path, specifier: &str, syntax: Syntax) -> Resolved {
        // A finished build imports only these, and may lack what the project's tsconfig.json extends.
        let is_of_node = self.engine == Engine::V8 && specifier.starts_with("node:") && is_v8_module(specifier);
        if is_engine_module(specifier) || is_of_node {
            return Ok(Resolution::Engine(specifier.to_owned()));
        }
        for candidate in self.tsconfig(directory)?.candidates(specifier) {
            match self.resolve_path(&candidate, syntax) {
                Err(ResolveError::MissingFile(_)) => {}
                outcome => return outcome,
            }
        }

        if self.engine == Engine::V8 && is_v8_module(specifier) {
            return Ok(Resolution::Engine(specifier.to_owned()));
        }
        if specifier.starts_with('#') {
            return self.resolve_private(directory, specifier, syntax);
        }
        match specifier.split_once(':') {
            Some(("node" | "cloudflare" | "bun" | "workerd", _)) => Err(ResolveError::Builtin),
            Some(_) => Err(ResolveError::Url),
            None if self.engine == Engine::Snapshot && NATIVE_PACKAGES.contains(&specifier) => {
                Ok(Resolution::Engine(specifier.to_owned()))
            }
            None if NATIVE_PACKAGES.contains(&specifier) && specifier != "bcryptjs" => Err(ResolveError::Refused(
                "it is a native addon, which only the snapshot engine replaces; use bcryptjs, or scrypt of node:crypto"
                    .into(),
            )),
            None => self.resolve_package(directory, specifier, syntax),
        }
    }

    fn resolve_private(&self, directory: &Path, specifier: &str, syntax: Syntax) -> Resolved {
        let missing = || ResolveError::Refused("\"imports\" of package.json has no entry for it".into());
        let package = self.packages.find_nearest(directory)?.ok_or_else(missing)?;
        let target = package.imports().and_then(|map| exports::find_target(map, specifier, syntax));
        match target.ok_or_else(missing)? {
            target if is_path(&target) => self.resolve_path(&normalize(&package.directory.join(target)), syntax),
            target if target.starts_with('#') => Err(missing()),
            target => self.resolve_bare(&package.directory, &target, syntax),
        }
    }

    fn resolve_package(&self, directory: &Path, specifier: &str, syntax: Syntax) -> Resolved {
        let (name, subpath) = split_package_name(specifier);
        if name.is_empty() || name.starts_with("@/") || name == "~" {
            return Err(ResolveError::Refused("no entry in \"paths\" of tsconfig.json leads to a file".into()));
        }
        let owner = self.packages.find_owner(directory)?;
        if let Some(owner) = owner.filter(|owner| owner.name() == Some(name) && owner.exports().is_some()) {
            return resolve_export(&owner, subpath, syntax).map(Resolution::File);
        }

        let mut error = ResolveError::MissingPackage(name.to_owned());
        for modules in package_directories(directory).chain(self.node_path.iter().cloned()) {
            let root = modules.join(name);
            if let Some(package) = self.packages.read(&root)?.filter(|package| package.exports().is_some()) {
                return resolve_export(&package, subpath, syntax).map(Resolution::PackageFile);
            }
            match self.resolve_path(&normalize(&modules.join(specifier)), syntax) {
                Ok(Resolution::File(file)) => return Ok(Resolution::PackageFile(file)),
                Err(missing @ ResolveError::MissingFile(_)) if root.is_dir() => error = missing,
                Err(ResolveError::MissingFile(_)) => {}
                outcome => return outcome,
            }
        }
        Err(if builtins::is_node_module(name) { ResolveError::Builtin } else { error })
    }

    fn resolve_path(&self, path: &Path, syntax: Syntax) -> Resolved {
        match find_file(path) {
            Some(file) => self.apply_browser_map(file, syntax),
            None => self.resolve_directory(path, syntax),
        }
    }

    fn resolve_directory(&self, directory: &Path, syntax: Syntax) -> Resolved {
        // `require` expects what `module.exports` is set to, which an ES module cannot provide.
        let fields = match syntax {
            Syntax::Import => ["browser", "module", "main"],
            Syntax::Require => ["browser", "main", "module"],
        };
        let package = self.packages.read(directory)?;
        let mains = package.iter().flat_map(|package| package.fields(&fields)).chain(["index"]);
        match mains.filter_map(|main| find_file_or_index(&normalize(&directory.join(main)))).next() {
            Some(file) => self.apply_browser_map(file, syntax),
            None => Err(ResolveError::MissingFile(directory.to_owned())),
        }
    }

    fn apply_browser_map(&self, file: PathBuf, syntax: Syntax) -> Resolved {
        let owner = self.packages.find_owner(directory_of(&file))?;
        match owner.as_ref().and_then(|owner| Some((owner, owner.browser_file(&file)?))) {
            Some((owner, replacement)) => self.resolve_replacement(owner, replacement, syntax),
            None => Ok(Resolution::File(file)),
        }
    }

    /// Files that a replacement names are not replaced again, so a map with a cycle ends.
    fn resolve_replacement(&self, package: &Package, replacement: &Json, syntax: Syntax) -> Resolved {
        let Some(target) = replacement.as_str() else { return Ok(Resolution::Empty) };
        let path = normalize(&package.directory.join(target));
        match find_file_or_index(&path) {
            Some(file) => Ok(Resolution::File(file)),
            None if is_path(target) || package.name() == Some(split_package_name(target).0) => {
                Err(ResolveError::MissingFile(path))
            }
            None => self.resolve_bare(&package.directory, target, syntax),
        }
    }
}

fn resolve_export(package: &Package, subpath: &str, syntax: Syntax) -> Result<PathBuf, ResolveError> {
    let key = format!(".{subpath}");
    let target = package.exports().and_then(|map| exports::find_export(map, &key, syntax)).ok_or_else(|| {
        let conditions = exports::conditions(syntax).join(", ");
        ResolveError::Refused(format!("the package does not export \"{key}\" for the conditions {conditions}"))
    })?;
    let path = normalize(&package.directory.join(target));
    find_file(&path).ok_or(ResolveError::MissingFile(path))
}

fn find_file_or_index(path: &Path) -> Option<PathBuf> {
    find_file(path).or_else(|| find_file(&path.join("index")))
}

/// Debian's packages find each other as siblings in `/usr/share/nodejs`.
fn package_directories(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let candidates = directory.ancestors().map(|ancestor| {
        let holds_packages = ancestor.ends_with("node_modules") || ancestor.ends_with("share/nodejs");
        if holds_packages { ancestor.to_owned() } else { ancestor.join("node_modules") }
    });
    candidates.filter(|candidate| candidate.is_dir())
}

/// The subpath is empty or starts with a slash.
fn split_package_name(specifier: &str) -> (&str, &str) {
    let end = specifier.match_indices('/').nth(usize::from(specifier.starts_with('@')));
    specifier.split_at(end.map_or(specifier.len(), |(index, _)| index))
}

fn is_path(specifier: &str) -> bool {
    matches!(specifier.split('/').next(), Some("." | "..")) || Path::new(specifier).is_absolute()
}
