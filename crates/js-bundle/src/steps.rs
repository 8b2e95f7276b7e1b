//! The steps from the entry of a project to its artifact.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crate::{Bundle, BundleError, Handler, artifact, entry, graph, link, missing, problems, resolve};

/// Finding the line of each one scans the file.
const MAX_HANDLERS: usize = 64;

pub(crate) fn build(source: &Path, node_path: Vec<PathBuf>) -> Result<Bundle, BundleError> {
    let resolver = resolve::Resolver::new(node_path);
    let entry = entry::find_entry(source, &resolver).map_err(BundleError)?;
    let mut problems = problems::Problems::default();
    let mut graph = graph::follow_imports(entry, &resolver, &mut problems)?;
    link::link(&mut graph.modules, &mut problems);
    missing::report_missing(&graph.modules, &mut problems);
    for base in resolver.missing_tsconfigs() {
        problems.add_warning(|| {
            format!("tsconfig.json extends {base:?}, which is not installed, so its options do not apply; install it")
        });
    }

    let warnings = problems.into_warnings()?;
    graph.files.extend(resolver.config_files());
    let handlers = list_handlers(&graph.modules[graph::ENTRY]);
    let variables = list_variables(&graph.modules);
    let origin_fetch = find_origin_fetch(&graph.modules);
    let bytes = artifact::write(&graph.modules)?;
    Ok(Bundle { bytes, files: graph.files.into_iter().collect(), warnings, handlers, variables, origin_fetch })
}

fn list_variables(modules: &[graph::Module]) -> BTreeSet<String> {
    let has_globals = link::is_service_worker(modules);
    let own_code = modules.iter().filter(|module| !module.is_package).map(|module| &module.compiled.scan.features);
    let computes_names = own_code.clone().any(|features| features.computes_variable);

    let mut variables = BTreeSet::new();
    for features in own_code {
        if computes_names {
            variables.insert("*".to_owned());
            variables.extend(features.constant_prefixes.iter().map(|prefix| format!("{prefix}*")));
        }
        variables.extend(features.variables.iter().cloned());
        if has_globals {
            variables.extend(features.global_constants.iter().cloned());
        }
    }
    variables
}

fn find_origin_fetch(modules: &[graph::Module]) -> Option<String> {
    let mut own_code = modules.iter().filter(|module| !module.is_package);
    own_code.find_map(|module| Some(module.file().locate(module.compiled.scan.features.origin_fetch?)))
}

fn list_handlers(entry: &graph::Module) -> Vec<Handler> {
    let members = entry.compiled.scan.features.default_members.iter().take(MAX_HANDLERS);
    members.map(|member| Handler { name: member.name.clone(), place: entry.file().locate(member.offset) }).collect()
}
