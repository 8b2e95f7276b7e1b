//! Writes the JSON that the engine's `runtime/bundle.js` reads.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, HashSet},
};

use serde::Serialize;

use crate::{
    BundleError, Engine,
    compile::Format,
    graph::{ENTRY, Module, ModuleId, Target},
    lines::LineMap,
    link::is_service_worker,
    missing::find_exclusive_need,
    scan::RequestKind,
};

const FORMAT_VERSION: u32 = 1;
const REQUIRE_SPECIFIER: &str = "onrush-bundle:/require";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Artifact<'a> {
    /// The engine recognises a bundle by this first key.
    #[serde(rename = "onrush-bundle")]
    version: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    only_on: Option<OnlyOn>,
    entry: Cow<'a, str>,
    /// Always set. Stored bundles without it keep the order in which their cycles have run so far.
    standard_order: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_service_worker: bool,
    modules: Vec<BundledModule<'a>>,
    /// In Base64, by their names. Only the engine `v8` has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<&'a BTreeMap<String, String>>,
}

/// Lets a node refuse the artifact for the other engine.
#[derive(Serialize)]
struct OnlyOn {
    engine: Engine,
    reason: String,
}

/// A specifier and the name of its module.
type Link<'a> = (&'a str, Cow<'a, str>);

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct BundledModule<'a> {
    name: Cow<'a, str>,
    format: &'static str,
    code: Cow<'a, str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    imports: Vec<Link<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dynamic_imports: Vec<Link<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    requires: Vec<Link<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    exports: Option<&'a BTreeSet<String>>,
    #[serde(flatten)]
    lines: Option<&'a LineMap>,
}

pub(crate) fn write(
    modules: &[Module],
    files: &BTreeMap<String, String>,
    engine: Engine,
) -> Result<Vec<u8>, BundleError> {
    let mut bundled = Vec::new();
    let mut node_views = BTreeSet::new();
    for module in modules {
        let mut converted = convert(module, modules, &mut node_views);
        let require_module = needs_require(module).then(|| provide_require(&mut converted));
        bundled.push(converted);
        bundled.extend(require_module);
    }
    bundled.extend(node_views.into_iter().flat_map(|id| provide_node_view(&modules[id])));
    let entry = engine_name(&modules[ENTRY]);
    let artifact = Artifact {
        version: FORMAT_VERSION,
        only_on: find_exclusive_need(modules, engine).map(|reason| OnlyOn { engine, reason }),
        entry,
        standard_order: true,
        is_service_worker: is_service_worker(modules),
        modules: bundled,
        files: Some(files).filter(|files| !files.is_empty()),
    };
    serde_json::to_vec(&artifact).map_err(|error| BundleError(format!("cannot write the bundle: {error}")))
}

/// Adds the modules that need [`provide_node_view`] to `node_views`.
fn convert<'a>(module: &'a Module, modules: &'a [Module], node_views: &mut BTreeSet<ModuleId>) -> BundledModule<'a> {
    let viewed: BTreeSet<_> = find_node_views(module, modules).collect();
    node_views.extend(&viewed);
    let links = |is_wanted: fn(RequestKind) -> bool| {
        let mut seen = HashSet::new();
        let wanted = module.requests().filter(|(request, _)| is_wanted(request.kind));
        let links = wanted.filter_map(|(request, target)| {
            let Target::Module(id) = target else { return None };
            let is_viewed = viewed.contains(&id) && !matches!(request.kind, RequestKind::Require(_));
            let name = if is_viewed { node_view_name(&modules[id]) } else { engine_name(&modules[id]) };
            Some((request.specifier.as_str(), name))
        });
        links.filter(|(specifier, _)| seen.insert(*specifier)).collect()
    };
    BundledModule {
        name: engine_name(module),
        format: if module.compiled.format == Format::EsModule { "esm" } else { "cjs" },
        code: Cow::from(&module.compiled.code),
        imports: links(|kind| kind == RequestKind::Import),
        dynamic_imports: links(|kind| kind == RequestKind::DynamicImport),
        requires: links(|kind| matches!(kind, RequestKind::Require(_))),
        exports: Some(&module.linked_exports).filter(|names| !names.is_empty()),
        lines: module.compiled.lines.as_ref(),
    }
}

/// The engine imports modules by name, and would resolve a leading `../` against its own library.
fn engine_name(module: &Module) -> Cow<'_, str> {
    if module.name.starts_with("../") { format!("project/{}", module.name).into() } else { Cow::from(&module.name) }
}

/// If nothing can be required, `require` stays undefined, so that `typeof require` still detects the environment.
fn needs_require(module: &Module) -> bool {
    let mut requires = module.requests().filter(|(request, _)| matches!(request.kind, RequestKind::Require(_)));
    module.compiled.format == Format::EsModule && requires.any(|(_, target)| target != Target::Unresolved)
}

/// Lets an ES module import the `require` of a CommonJS module, which is returned. The import is appended, so no line
/// moves.
fn provide_require<'a>(module: &mut BundledModule<'a>) -> BundledModule<'a> {
    let name = Cow::from(format!("{}?require", module.name));
    module.code.to_mut().push_str(&format!("\nimport require from \"{REQUIRE_SPECIFIER}\";"));
    module.imports.insert(0, (REQUIRE_SPECIFIER, name.clone()));
    let requires = std::mem::take(&mut module.requires);
    BundledModule { name, format: "cjs", code: "module.exports = require;".into(), requires, ..Default::default() }
}

/// The CommonJS modules whose default export this module must see as Node does: `module.exports`, even if that has
/// `__esModule`. Other importers get `exports.default` then, as compiled code expects.
fn find_node_views<'a>(module: &'a Module, modules: &'a [Module]) -> impl Iterator<Item = ModuleId> {
    module.requests().filter_map(move |(request, target)| {
        let Target::Module(id) = target else { return None };
        let sees_default = (request.members.is_some() && request.namespace.is_none())
            || request.names.iter().any(|it| it.name == "default");
        let is_commonjs_file = modules[id].compiled.format == Format::CommonJs && !modules[id].text.is_empty();
        (module.compiled.is_declared_module && sees_default && is_commonjs_file).then_some(id)
    })
}

fn node_view_name(module: &Module) -> Cow<'static, str> {
    format!("{}?node", engine_name(module)).into()
}

/// An ES module with the names of a CommonJS module, and `module.exports` as its default. As ordinary modules, these
/// also work on nodes of earlier versions.
fn provide_node_view(module: &Module) -> [BundledModule<'_>; 2] {
    let whole = BundledModule {
        name: format!("{}?exports", engine_name(module)).into(),
        format: "cjs",
        code: r#"module.exports = { __esModule: true, default: require("module") };"#.into(),
        requires: vec![("module", engine_name(module))],
        ..Default::default()
    };
    let view = BundledModule {
        name: node_view_name(module),
        format: "esm",
        code: r#"export * from "names"; export { default } from "whole";"#.into(),
        imports: vec![("names", engine_name(module)), ("whole", whole.name.clone())],
        ..Default::default()
    };
    [view, whole]
}
