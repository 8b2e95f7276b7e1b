//! Gives `import * as` and `import()` of a CommonJS module all of its `module.exports`.
//!
//! The names of an ES module's namespace are fixed before anything runs, and CommonJS computes its own. So the importer
//! is edited to take the default export of a module that builds the namespace.

use crate::{
    compile::{Compiled, Format},
    graph::{Module, ModuleId, Target},
    scan::{Edit, NamespaceSyntax, Request},
};

/// The module that has the namespace of `target`, for the importer `importer`.
pub(crate) fn provide_namespace(importer: &Module, target: &Module, id: ModuleId) -> Module {
    // Node ignores `__esModule`, while compiled code expects its `default`.
    let (suffix, default) = if importer.compiled.is_declared_module {
        ("node-namespace", "all")
    } else {
        ("namespace", r#"all?.__esModule && "default" in all ? all.default : all"#)
    };
    let code = format!(
        r#"const all = require("module"), object = Object(all);
const namespace = Object.create(Object.getPrototypeOf(object), {{ default: {{ value: {default}, enumerable: true }} }});
for (const key of Object.getOwnPropertyNames(object === all ? all : {{}})) {{
  const {{ enumerable }} = Object.getOwnPropertyDescriptor(all, key);
  if (key !== "default") Object.defineProperty(namespace, key, {{ get: () => all[key], enumerable }});
}}
module.exports = {{ __esModule: true, default: namespace }};"#
    );
    let mut compiled = Compiled { code, ..Compiled::default() };
    compiled.scan.requests.push(Request::required("module"));
    Module {
        name: format!("{}?{suffix}", target.name),
        compiled,
        targets: vec![Target::Module(id)],
        ..Module::default()
    }
}

/// The requests of a module that take the namespace of CommonJS, by index, each with its target.
pub(crate) fn find_namespaces(module: &Module, modules: &[Module]) -> Vec<(usize, ModuleId)> {
    let found = module.requests().enumerate().filter_map(|(index, (request, target))| {
        let Target::Module(id) = target else { return None };
        let is_commonjs = modules[id].compiled.format == Format::CommonJs && !modules[id].is_broken;
        (request.namespace.is_some() && is_commonjs).then_some((index, id))
    });
    found.collect()
}

/// Notes the edits that make request `index` import `provider`, and adds that import after it.
pub(crate) fn redirect(module: &mut Module, index: usize, provider: Target) {
    let scan = &mut module.compiled.scan;
    let request = &scan.requests[index];
    let Some((syntax, source)) = &request.namespace else { return };
    let specifier = format!("{}?namespace", request.specifier);
    let quote = |text: &str| serde_json::Value::from(text).to_string();

    scan.edits.push(Edit::new(*source, quote(&specifier)));
    scan.edits.push(match syntax {
        NamespaceSyntax::Import { span, name } => {
            Edit::new(*span, format!("{{}} from {}; import {name}", quote(&request.specifier)))
        }
        NamespaceSyntax::Export { span, name } => {
            Edit::new(*span, format!("export {{ default as {} }} from ", quote(name)))
        }
        NamespaceSyntax::Call { end } => Edit::new(*end, ".then((module) => module.default)"),
    });
    let added = Request::new(&specifier, request.offset, request.kind);
    scan.requests.insert(index + 1, added);
    module.targets.insert(index + 1, provider);
}
