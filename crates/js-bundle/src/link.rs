//! Checks each imported name against its module, and collects the names that CommonJS modules must export.
//!
//! The engine needs those names before it evaluates anything, and CommonJS can compute them. So a CommonJS module
//! exports whatever is asked of it.

use std::collections::{BTreeSet, HashMap, HashSet};

use crate::{
    compile::Format,
    entry::EXAMPLE,
    graph::{ENTRY, Module, ModuleId, Target},
    problems::Problems,
    scan::{Request, RequestKind},
    unresolved::describe_importers,
};

pub(crate) fn link(modules: &mut [Module], problems: &mut Problems) {
    if !is_service_worker(modules) {
        check_entry(&modules[ENTRY], problems);
    }
    let exports = vec![BTreeSet::new(); modules.len()];
    let mut linker = Linker { modules, problems, exports, star_indexes: HashMap::new() };
    for (id, module) in modules.iter().enumerate() {
        for (request, target) in module.requests() {
            if let (Target::Module(target), RequestKind::Import | RequestKind::DynamicImport) = (target, request.kind) {
                linker.link_request(id, request, target);
            }
        }
    }

    let exports = linker.exports;
    for (module, mut names) in modules.iter_mut().zip(exports) {
        if module.compiled.format == Format::EsModule {
            export_placeholders(&mut module.compiled.code, &names);
        } else {
            names.remove("default");
            module.linked_exports = names;
        }
    }
}

/// `export { T } from "./types"` does not show that `T` is a type, so it survives, and the engine looks for a value.
fn export_placeholders(code: &mut String, types: &BTreeSet<String>) {
    for name in types {
        code.push_str(&format!("\nvar __onrushType; export {{ __onrushType as {} }};", serde_json::json!(name)));
    }
}

/// What marks a handler of another platform, and what to do with it.
const OTHER_STYLES: [(&str, &str); 3] = [
    ("Deno.serve(", "\n    Export the function that you pass to Deno.serve as `fetch`."),
    ("export const handler", LAMBDA_ADVICE),
    ("export async function handler", LAMBDA_ADVICE),
];

const LAMBDA_ADVICE: &str = "\n    A handler for AWS Lambda runs with runtime = \"nodejs\" and `handler`.";

fn has_default_export(module: &Module) -> bool {
    let scan = &module.compiled.scan;
    if module.compiled.format == Format::EsModule {
        scan.exports.contains("default")
    } else {
        scan.uses_commonjs_exports
    }
}

/// Whether the program calls `addEventListener` instead of exporting handlers. A package may do that for it.
pub(crate) fn is_service_worker(modules: &[Module]) -> bool {
    !has_default_export(&modules[ENTRY])
        && modules.iter().any(|it| it.compiled.scan.features.mentions("addEventListener"))
}

fn check_entry(entry: &Module, problems: &mut Problems) {
    if !has_default_export(entry) && !entry.is_broken {
        let advice = OTHER_STYLES.iter().find(|(sign, _)| entry.text.contains(sign)).map_or("", |(_, advice)| advice);
        problems.add_error(|| format!("{}:1: no default export; expected: {EXAMPLE}{advice}", entry.name));
    }
}

struct Linker<'a> {
    modules: &'a [Module],
    problems: &'a mut Problems,
    /// For each module, the names that it must export in addition to those that its `export` declarations have.
    exports: Vec<BTreeSet<String>>,
    star_indexes: HashMap<ModuleId, StarIndex<'a>>,
}

impl Linker<'_> {
    fn link_request(&mut self, importer: ModuleId, request: &Request, target: ModuleId) {
        let modules = self.modules;
        for imported in &request.names {
            if !self.provide(target, &imported.name) {
                self.problems.add_error(|| {
                    let message = explain_missing(&modules[target], &imported.name);
                    modules[importer].file().describe(imported.offset, &message)
                        + &describe_importers(modules, importer)
                });
            }
        }

        let Some(members) = &request.members else { return };
        for member in members {
            self.provide(target, member);
        }
        if modules[target].compiled.format != Format::EsModule {
            let sources = star_closure(modules, target).into_iter();
            self.exports[target].extend(sources.flat_map(|source| &modules[source].compiled.scan.exports).cloned());
        }
    }

    /// Returns false if the module certainly lacks the name.
    fn provide(&mut self, id: ModuleId, name: &str) -> bool {
        let module = &self.modules[id];
        let is_known = module.compiled.scan.exports.contains(name);
        match module.compiled.format {
            Format::EsModule if is_known => true,
            Format::EsModule if !module.compiled.scan.type_exports.contains(name) => {
                name != "default" && self.provide_through_stars(id, name)
            }
            Format::Data if !is_known && name != "default" => false,
            Format::EsModule | Format::Data | Format::CommonJs => {
                self.exports[id].insert(name.to_owned());
                true
            }
        }
    }

    fn provide_through_stars(&mut self, id: ModuleId, name: &str) -> bool {
        let modules = self.modules;
        let index = self.star_indexes.entry(id).or_insert_with(|| StarIndex::new(modules, id));
        if index.values.contains(name) {
            return true;
        }

        // Only one module may get the name: the engine refuses a name that two stars provide.
        match index.types.get(name).copied().or(index.first_commonjs) {
            Some(source) => self.provide(source, name),
            None => index.is_open,
        }
    }
}

/// The names of a module and of all that it re-exports as a whole.
#[derive(Default)]
struct StarIndex<'a> {
    values: HashSet<&'a str>,
    /// With the nearest module that has the type.
    types: HashMap<&'a str, ModuleId>,
    first_commonjs: Option<ModuleId>,
    /// Whether there may be further names, which are not known.
    is_open: bool,
}

impl<'a> StarIndex<'a> {
    fn new(modules: &'a [Module], id: ModuleId) -> Self {
        let mut index = Self::default();
        for source in star_closure(modules, id) {
            let module = &modules[source];
            index.values.extend(module.compiled.scan.exports.iter().map(String::as_str));
            for name in &module.compiled.scan.type_exports {
                index.types.entry(name.as_str()).or_insert(source);
            }
            if module.compiled.format == Format::CommonJs {
                index.first_commonjs.get_or_insert(source);
            }
            let mut stars = module.requests().filter(|(request, _)| request.is_star_export);
            index.is_open |= module.is_broken || stars.any(|(_, target)| !matches!(target, Target::Module(_)));
        }
        index
    }
}

/// The module and all that it re-exports as a whole, nearest first.
fn star_closure(modules: &[Module], id: ModuleId) -> Vec<ModuleId> {
    let mut closure = vec![id];
    let mut seen = HashSet::from([id]);
    let mut next = 0;
    while let Some(&source) = closure.get(next) {
        for (_, target) in modules[source].requests().filter(|(request, _)| request.is_star_export) {
            if let Target::Module(target) = target
                && seen.insert(target)
            {
                closure.push(target);
            }
        }
        next += 1;
    }
    closure
}

fn explain_missing(target: &Module, name: &str) -> String {
    let exports = &target.compiled.scan.exports;
    if name == "default" {
        return format!("{} has no default export; import its names in braces, or use `import * as`", target.name);
    }
    let advice = match exports.iter().find(|other| other.eq_ignore_ascii_case(name)) {
        Some(other) => format!("did you mean {other:?}?"),
        None if exports.iter().all(|other| other == "default") && !exports.is_empty() => {
            "import its default export, without braces".into()
        }
        None => "check the name".into(),
    };
    format!("{} does not export {name:?}; {advice}", target.name)
}
