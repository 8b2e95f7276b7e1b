//! Follows the imports from the entry, and compiles each file once.

use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
};

use crate::{
    BundleError, Engine,
    compile::{
        Compiled, Script, compile_data, compile_json, compile_script, compile_text, compile_wasm, edit_script,
        find_helper,
    },
    entry::{EXAMPLE, Entry},
    file_kind::{FileKind, is_jsx, is_typescript},
    file_urls::IncludedFiles,
    names::{FoundFile, Names},
    namespaces,
    options::Build,
    paths::{directory_of, file_name, relative, with_slashes},
    patterns::expand_templates,
    problems::{NODE_ADVICE, Problems, SourceFile},
    resolve::{Resolution, ResolveError, Resolver, SERVER_MODULES, Syntax},
    scan::{Request, RequestKind},
    source_map,
    text::{InvalidBytes, read_text},
    unresolved::{self, Reach},
};

/// The engine keeps every module's bytecode in the memory of each call, so larger programs cannot run.
const MAX_SOURCE_BYTES: u64 = 32 << 20;
const MAX_MODULES: usize = 10_000;
/// Starts the names of modules that have no file.
const PROVIDED_PREFIX: &str = "onrush-bundle:/";

/// Folders that builds write to, apart from hidden ones such as `.svelte-kit`.
const BUILD_FOLDERS: [&str; 3] = ["_worker.js", "build", "dist"];

/// An index into [`Graph::modules`].
pub(crate) type ModuleId = usize;
pub(crate) const ENTRY: ModuleId = 0;

pub(crate) struct Graph {
    pub(crate) modules: Vec<Module>,
    pub(crate) files: BTreeSet<PathBuf>,
    pub(crate) included: IncludedFiles,
}

#[derive(Default)]
pub(crate) struct Module {
    pub(crate) name: String,
    /// Canonical, and empty for a module that the bundler provides.
    pub(crate) path: PathBuf,
    pub(crate) is_package: bool,
    pub(crate) importer: Option<ImportSite>,
    pub(crate) reach: Reach,
    pub(crate) text: String,
    pub(crate) compiled: Compiled,
    /// Its errors have been reported, and its exports are unknown.
    pub(crate) is_broken: bool,
    /// One for each of the scan's requests.
    pub(crate) targets: Vec<Target>,
    /// The names that the engine must provide to ES modules, if this is not one.
    pub(crate) linked_exports: BTreeSet<String>,
}

impl Module {
    /// Whether it is in the project, but written by a build, which copies packages into it.
    pub(crate) fn is_generated(&self) -> bool {
        let mut folders = self.name.rsplit('/').skip(1);
        !self.is_package && folders.any(|it| BUILD_FOLDERS.contains(&it) || (it.starts_with('.') && it != ".."))
    }

    /// Whether the user can act on a remark about its code.
    pub(crate) fn is_authored(&self) -> bool {
        !self.is_package && !self.is_generated()
    }

    pub(crate) fn file(&self) -> SourceFile<'_> {
        SourceFile { name: &self.name, text: &self.text }
    }

    pub(crate) fn requests(&self) -> impl Iterator<Item = (&Request, Target)> {
        self.compiled.scan.requests.iter().zip(self.targets.iter().copied())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ImportSite {
    pub(crate) module: ModuleId,
    pub(crate) offset: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Module(ModuleId),
    Engine,
    Unresolved,
}

/// Only exceeding a bound is an error here. Everything else goes to `problems`.
pub(crate) fn follow_imports(
    entry: Entry,
    build: Build<'_>,
    resolver: &Resolver,
    problems: &mut Problems,
) -> Result<Graph, BundleError> {
    let name = with_slashes(&relative(&entry.root, &entry.file));
    let mut walk = Walk {
        build,
        resolver,
        problems,
        names: Names::new(entry.root),
        graph: Graph { modules: Vec::new(), files: BTreeSet::new(), included: IncludedFiles::default() },
        by_path: HashMap::new(),
        source_bytes: 0,
    };
    walk.add_module(entry.file.clone(), Module { name, path: entry.file, ..Module::default() });

    // Ordered by reach, so a module is visited on the most certain way to it.
    let mut queue = BTreeSet::from([(Reach::Always, ENTRY, None)]);
    let mut visited = BTreeSet::new();
    while let Some((reach, id, importer)) = queue.pop_first() {
        if !visited.insert(id) {
            continue;
        }
        walk.graph.modules[id].importer = importer;
        walk.graph.modules[id].reach = reach;
        walk.visit(id, reach)?;

        let module = &walk.graph.modules[id];
        for (request, target) in module.requests() {
            if let Target::Module(target) = target {
                let site = ImportSite { module: id, offset: request.offset };
                queue.insert((reach.through(request, module), target, Some(site)));
            }
        }
    }
    walk.graph.included.free_bytes = MAX_SOURCE_BYTES.saturating_sub(walk.source_bytes);
    for id in 0..walk.graph.modules.len() {
        walk.include_files(id);
        walk.provide_namespaces(id);
    }
    Ok(walk.graph)
}

struct Walk<'a> {
    build: Build<'a>,
    resolver: &'a Resolver,
    problems: &'a mut Problems,
    names: Names,
    graph: Graph,
    by_path: HashMap<PathBuf, ModuleId>,
    source_bytes: u64,
}

impl Walk<'_> {
    fn visit(&mut self, id: ModuleId, reach: Reach) -> Result<(), BundleError> {
        if self.graph.modules[id].path.as_os_str().is_empty() {
            return Ok(());
        }
        self.check_bounds(id)?;
        if let Err(errors) = self.load(id) {
            self.graph.modules[id].is_broken = true;
            errors.into_iter().for_each(|error| self.problems.add_error(|| error));
        }

        let module = &mut self.graph.modules[id];
        if !module.is_package {
            expand_templates(&mut module.compiled.scan, directory_of(&module.path), &self.build.options.rules);
        }
        let requests = std::mem::take(&mut self.graph.modules[id].compiled.scan.requests);
        for request in &requests {
            let target = self.find_target(id, request).unwrap_or_else(|error| {
                let failure = unresolved::Failure { modules: &self.graph.modules, importer: id, request, error };
                failure.report(reach, self.problems);
                Target::Unresolved
            });
            self.graph.modules[id].targets.push(target);
        }
        self.graph.modules[id].compiled.scan.requests = requests;
        unresolved::report_computed_requests(&self.graph.modules[id], self.problems);
        Ok(())
    }

    fn include_files(&mut self, id: ModuleId) {
        let edits = self.graph.included.include(&self.graph.modules[id], self.build, self.problems);
        if !edits.is_empty() {
            self.graph.modules[id].compiled.scan.edits.extend(edits);
            self.apply_edits(id);
        }
    }

    /// Needs the format of each module that this one imports.
    fn provide_namespaces(&mut self, id: ModuleId) {
        let found = namespaces::find_namespaces(&self.graph.modules[id], &self.graph.modules);
        for &(index, target) in found.iter().rev() {
            let provider = namespaces::provide_namespace(&self.graph.modules[id], &self.graph.modules[target], target);
            let key = PathBuf::from(&provider.name);
            let known = self.by_path.get(&key).copied();
            let provider = known.map_or_else(|| self.add_module(key, provider), Target::Module);
            namespaces::redirect(&mut self.graph.modules[id], index, provider);
        }
        if !found.is_empty() {
            self.apply_edits(id);
        }
    }

    fn apply_edits(&mut self, id: ModuleId) {
        let mut compiled = std::mem::take(&mut self.graph.modules[id].compiled);
        let edited =
            with_script(&self.graph.modules[id], self.build, self.resolver, |it| edit_script(it, &mut compiled));
        self.graph.modules[id].compiled = compiled;
        edited.err().into_iter().flatten().for_each(|error| self.problems.add_error(|| error));
    }

    fn check_bounds(&mut self, id: ModuleId) -> Result<(), BundleError> {
        let module = &self.graph.modules[id];
        self.source_bytes += module.path.metadata().map_or(0, |metadata| metadata.len());
        let exceeded = if self.source_bytes > MAX_SOURCE_BYTES {
            format!("{} MiB of source", MAX_SOURCE_BYTES >> 20)
        } else if self.graph.modules.len() > MAX_MODULES {
            format!("{MAX_MODULES} modules")
        } else {
            return Ok(());
        };
        Err(BundleError(format!(
            "{}: the function has more than {exceeded}; import less, or {NODE_ADVICE}",
            module.name
        )))
    }

    fn load(&mut self, id: ModuleId) -> Result<(), Vec<String>> {
        let module = &mut self.graph.modules[id];
        self.graph.files.insert(module.path.clone());
        let kind = FileKind::by_rules(&module.path, &self.build.options.rules).map_err(|error| vec![error])?;
        if matches!(kind, FileKind::Data | FileKind::WebAssembly) {
            module.compiled = compile_binary(module, kind).map_err(|error| vec![error])?;
            return Ok(());
        }
        let invalid = if module.is_package { InvalidBytes::Replace } else { InvalidBytes::Refuse };
        module.text = read_text(&module.path, &module.name, invalid).map_err(|error| vec![error])?;
        if id == ENTRY && module.text.trim().is_empty() {
            return Err(vec![format!("{}:1: the file is empty; expected: {EXAMPLE}", module.name)]);
        }

        module.compiled = match kind {
            FileKind::Json => compile_json(module.file()).map_err(|error| vec![error])?,
            FileKind::Script => with_script(module, self.build, self.resolver, compile_script)?,
            _ => compile_text(&module.text),
        };
        if module.compiled.lines.is_none() && !module.is_package && kind == FileKind::Script {
            module.compiled.lines =
                source_map::find_lines(module.file(), &module.path, &self.names.root, &mut self.graph.files);
        }
        Ok(())
    }

    fn find_target(&mut self, importer: ModuleId, request: &Request) -> Result<Target, ResolveError> {
        let specifier = request.specifier.as_str();
        if let Some(code) = find_helper(specifier) {
            return Ok(self.add_provided(specifier, code));
        }
        let syntax = if matches!(request.kind, RequestKind::Require(_)) { Syntax::Require } else { Syntax::Import };
        let options = self.build.options;
        let (directory, name) = match options.rules.alias.get(specifier) {
            Some(alias) => (options.directory.as_path(), alias.as_str()),
            None => (directory_of(&self.graph.modules[importer].path), specifier),
        };
        // Builds for Workers mark files of WebAssembly with this suffix.
        let resolved = self.resolver.resolve(directory, name.trim_end_matches("?module"), syntax);
        let is_server = matches!(request.kind, RequestKind::Import) && SERVER_MODULES.contains(&specifier);
        if is_server && matches!(resolved, Err(ResolveError::Builtin)) {
            return Ok(Target::Engine);
        }
        let (found, is_installed) = match resolved? {
            Resolution::Engine(name) if name == specifier => return Ok(Target::Engine),
            Resolution::Engine(name) => {
                let code = format!("module.exports = require({name:?});");
                return Ok(self.add_provided(&format!("{PROVIDED_PREFIX}{name}"), &code));
            }
            Resolution::Empty => return Ok(self.add_provided(&format!("{PROVIDED_PREFIX}empty"), "")),
            Resolution::File(found) => (found, false),
            Resolution::PackageFile(found) => (found, true),
        };

        let path = found.canonicalize().map_err(|error| ResolveError::Refused(error.to_string()))?;
        let kind = FileKind::by_rules(&path, &options.rules);
        let kind = kind.map_err(|reason| ResolveError::Refused(format!("{} {reason}", file_name(&path))))?;
        if kind == FileKind::WebAssembly && self.build.engine == Engine::Snapshot {
            return Err(ResolveError::WebAssembly);
        }
        let is_relative = path == found && name == specifier && !Path::new(specifier).is_absolute();
        Ok(self.add_file(FoundFile { path, is_installed, is_relative }, importer))
    }

    fn add_file(&mut self, file: FoundFile, importer: ModuleId) -> Target {
        if let Some(&known) = self.by_path.get(&file.path) {
            return Target::Module(known);
        }
        let importer = &self.graph.modules[importer];
        let name = self.names.propose(&file, importer, self.resolver);
        let is_package = self.names.is_package(&file, importer);
        self.add_module(file.path.clone(), Module { name, path: file.path, is_package, ..Module::default() })
    }

    fn add_provided(&mut self, name: &str, code: &str) -> Target {
        if let Some(&known) = self.by_path.get(Path::new(name)) {
            return Target::Module(known);
        }
        let compiled = Compiled { code: code.to_owned(), ..Compiled::default() };
        self.add_module(name.into(), Module { name: name.to_owned(), compiled, ..Module::default() })
    }

    fn add_module(&mut self, key: PathBuf, module: Module) -> Target {
        let id = self.graph.modules.len();
        self.graph.modules.push(Module { name: self.names.claim(&module.name), ..module });
        self.by_path.insert(key, id);
        Target::Module(id)
    }
}

fn compile_binary(module: &Module, kind: FileKind) -> Result<Compiled, String> {
    let bytes =
        std::fs::read(&module.path).map_err(|error| format!("{}: cannot read the file: {error}", module.name))?;
    if kind == FileKind::Data { Ok(compile_data(&bytes)) } else { compile_wasm(&module.name, &bytes) }
}

/// Calls `compile` with the module and the settings of its folder.
fn with_script<T>(
    module: &Module,
    build: Build<'_>,
    resolver: &Resolver,
    compile: impl FnOnce(Script<'_>) -> Result<T, Vec<String>>,
) -> Result<T, Vec<String>> {
    let Module { path, is_package, .. } = module;
    let single = |error| vec![error];
    let directory = directory_of(path);
    let needs_tsconfig = is_typescript(path) || is_jsx(path);
    let tsconfig = needs_tsconfig.then(|| resolver.tsconfig(directory)).transpose().map_err(single)?;
    let package = resolver.packages.find_nearest(directory).map_err(single)?;
    compile(Script {
        file: module.file(),
        path,
        tsconfig: &tsconfig.unwrap_or_default(),
        is_type_module: package.is_some_and(|package| package.is_type_module()),
        is_package: *is_package,
        build,
    })
}
